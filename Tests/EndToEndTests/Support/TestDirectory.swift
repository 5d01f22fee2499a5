import Foundation

/// An error that aborts a test.
struct Failure: Error, CustomStringConvertible {
    let description: String

    init(_ description: String) { self.description = description }
}

/// A temporary directory for one test, removed on deinit. Call it with a name to get a path inside it.
final class TestDirectory: Sendable {
    let path: String

    init() throws {
        path = FileManager.default.temporaryDirectory.path + "/etclite-e2e-\(UUID().uuidString.prefix(13))"
        try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
    }

    deinit { try? FileManager.default.removeItem(atPath: path) }

    func callAsFunction(_ name: String) -> String { path + "/" + name }
}

/// File system helpers.
enum Files {
    static func read(_ path: String) throws -> [UInt8] {
        guard let data = FileManager.default.contents(atPath: path) else { throw Failure("cannot read \(path)") }
        return Array(data)
    }

    static func write(_ bytes: [UInt8], to path: String) throws {
        try Data(bytes).write(to: URL(fileURLWithPath: path))
    }

    static func size(_ path: String) -> Int {
        (try? FileManager.default.attributesOfItem(atPath: path)[.size] as? Int) ?? 0
    }

    /// Searches every byte of every file below `directory`, and returns the relative paths of those that have `text`.
    static func containing(_ text: String, below directory: String) throws -> [String] {
        guard let paths = FileManager.default.enumerator(atPath: directory)?.allObjects as? [String], !paths.isEmpty
        else {
            throw Failure("\(directory) has no files")
        }
        return paths.sorted().filter {
            FileManager.default.contents(atPath: directory + "/" + $0)?.range(of: Data(text.utf8)) != nil
        }
    }

    static func exists(_ path: String) -> Bool { FileManager.default.fileExists(atPath: path) }

    static func names(_ directory: String) -> [String] {
        ((try? FileManager.default.contentsOfDirectory(atPath: directory)) ?? []).sorted()
    }

    static func copy(_ source: String, to target: String) throws {
        try FileManager.default.copyItem(atPath: source, toPath: target)
    }

    static func remove(_ path: String) { try? FileManager.default.removeItem(atPath: path) }

    /// Changes the bytes at `offset` in place.
    static func overwrite(_ path: String, at offset: Int, _ bytes: [UInt8]) throws {
        guard let handle = FileHandle(forUpdatingAtPath: path) else { throw Failure("cannot write \(path)") }
        defer { try? handle.close() }
        try handle.seek(toOffset: UInt64(offset))
        try handle.write(contentsOf: Data(bytes))
    }

    /// The offsets of the 4 KiB blocks that hold data, that is, at least 256 nonzero bytes.
    static func dataBlocks(in bytes: [UInt8]) -> [Int] {
        let zeros = [UInt8](repeating: 0, count: 4096)
        return stride(from: 0, to: bytes.count, by: 4096).filter { start in
            let block = Array(bytes[start..<min(start + 4096, bytes.count)])
            // Most of a preallocated WAL is zeros, which a loop in an unoptimized build is slow to skip.
            guard memcmp(block, zeros, block.count) != 0 else { return false }
            var index = 0
            var nonzero = 0
            while index < block.count, nonzero < 256 {
                if block[index] != 0 { nonzero += 1 }
                index += 1
            }
            return nonzero == 256
        }
    }

    static func append(_ bytes: [UInt8], to path: String) throws { try overwrite(path, at: size(path), bytes) }

    static func truncate(_ path: String, to size: Int) throws {
        guard Glibc.truncate(path, off_t(size)) == 0 else { throw Failure("cannot truncate \(path)") }
    }
}

/// The monotonic clock, in seconds.
var monotonicSeconds: Double { Double(DispatchTime.now().uptimeNanoseconds) / 1e9 }

/// Polls until `condition` holds, less often the longer it takes. Returns false on timeout.
///
/// - Parameter pause: The seconds between two checks, for a condition that is costly. By default they grow to 0.05.
func eventually(within seconds: Double = 30, pause: Double? = nil, _ condition: () throws -> Bool) rethrows -> Bool {
    let start = monotonicSeconds
    while true {
        if try condition() { return true }
        let elapsed = monotonicSeconds - start
        guard elapsed < seconds else { return false }
        usleep(UInt32((pause ?? min(max(elapsed / 10, 0.005), 0.05)) * 1e6))
    }
}
