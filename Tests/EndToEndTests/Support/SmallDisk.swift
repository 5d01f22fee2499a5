import Foundation
import Synchronization
import Testing

/// A small tmpfs file system, unmounted on deinit.
final class SmallDisk: Sendable {
    /// Flags with which writes reach the end of the disk, instead of racing with the NOSPACE alarm.
    static let withoutQuota = ["--quota-backend-bytes=-1"]

    let path: String

    /// Returns nil if the tests are not allowed to mount file systems.
    init?(_ path: String, megabytes: Int) throws {
        self.path = path
        try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
        guard geteuid() == 0, Program.isInstalled("mount") else { return nil }
        let mount = try Run("mount", ["-t", "tmpfs", "-o", "size=\(megabytes)m", "tmpfs", path])
        guard mount.succeeded else { return nil }
    }

    /// Skips the test if it is not allowed to mount file systems.
    static func mount(_ path: String, megabytes: Int) throws -> SmallDisk {
        guard let disk = try SmallDisk(path, megabytes: megabytes) else { try Test.cancel("needs permission to mount") }
        return disk
    }

    deinit { _ = try? Run("umount", ["-l", path]) }

    /// Refills the disk until `isDone`, because a member reclaims its own space before it rejects a write.
    func fill(_ name: String, within seconds: Double, until isDone: () throws -> Bool) throws -> Bool {
        try eventually(within: seconds) {
            try fill(name)
            return try isDone()
        }
    }

    /// Runs `body` while another thread refills the disk, so that a member cannot keep going on the space that it
    /// reclaims.
    func whileFull(_ name: String, _ body: () throws -> Void) throws {
        try fill(name)
        let isDone = Mutex(false)
        let stopped = DispatchSemaphore(value: 0)
        Thread.detachNewThread {
            while !isDone.withLock({ $0 }), (try? self.fill(name)) != nil { usleep(50_000) }
            stopped.signal()
        }
        defer {
            isDone.withLock { $0 = true }
            stopped.wait()
        }
        try body()
    }

    /// Writes until a block of the last size in `blocks` no longer fits. By default, not a single byte is left.
    func fill(_ name: String, blocks: [Int] = [1 << 20, 4096, 1]) throws {
        let descriptor = open(path + "/" + name, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw Failure("cannot create the filler file") }
        defer { close(descriptor) }
        for size in blocks {
            let block = [UInt8](repeating: 1, count: size)
            while write(descriptor, block, size) > 0 {}
        }
    }
}
