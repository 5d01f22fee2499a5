import Foundation
import Testing

/// An ext4 file system in a file, on which `fsfreeze` blocks every write, rename and deletion. Unmounted on deinit.
final class FreezableDisk {
    let path: String

    /// Skips the test if it is not allowed to mount file systems.
    init(_ path: String) throws {
        try Program.skipUnlessInstalled("mkfs.ext4", "fsfreeze")
        try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
        guard geteuid() == 0, try Run("mkfs.ext4", ["-q", path + ".img", "1G"]).succeeded,
            try Run("mount", ["-o", "loop", path + ".img", path]).succeeded
        else { try Test.cancel("needs permission to mount") }
        self.path = path
    }

    deinit { _ = try? Run("umount", ["-l", path]) }

    /// A process that waits for the file system does not end before `body` does, even if it is killed.
    func whileFrozen(_ body: () throws -> Void) throws {
        let freeze = try Run("fsfreeze", ["--freeze", path])
        guard freeze.succeeded else { throw Failure(freeze.text) }
        defer { _ = try? Run("fsfreeze", ["--unfreeze", path]) }
        try body()
    }
}
