import Foundation
import Synchronization
import TestSupport

/// Data directories shared by many tests. Each is written once by a real server that is then killed, and copied for
/// each test.
final class Sample: Sendable {
    private let testDir: TestDirectory
    private let ledgerSnapshot: Ledger.Snapshot

    private static let cache = Mutex<[Int: Sample]>([:])

    /// A few hundred writes, some in the database files and some only in the WAL files.
    static func short() throws -> Sample { try sample(writes: 700) }

    /// Enough commits for the WAL of `log.db` to have been reset, so that most rows exist only in the database file.
    static func medium() throws -> Sample { try sample(writes: 2400, writers: 3) }

    /// Enough writes for a small `--snapshot-count` to trigger log compaction, given `LogRetention.environment`.
    static func long() throws -> Sample { try Soak.isEnabled ? sample(writes: 7500) : short() }

    private static func sample(writes: Int, writers: Int = 16) throws -> Sample {
        try cache.withLock { cache in
            if let sample = cache[writes] { return sample }
            // The cache keeps samples alive, so release them at exit to delete their directories.
            if cache.isEmpty { atexit { Sample.cache.withLock { $0 = [:] } } }
            let sample = try Sample(writes: writes, writers: writers)
            cache[writes] = sample
            return sample
        }
    }

    private init(writes: Int, writers: Int) throws {
        testDir = try TestDirectory()
        let ledger = Ledger()
        let server = try Server(testDir("data"))
        try Sample.write(writes * 2 / 3, server, ledger, .init(writers: writers, keysPerWriter: 12, round: 901))
        // A clean shutdown checkpoints everything into the database files. The later writes stay in the WAL files.
        try server.stop()
        try server.restart()
        try Sample.write(writes / 3, server, ledger, .init(writers: writers, keysPerWriter: 12, round: 902))
        server.kill()
        ledgerSnapshot = ledger.snapshot
    }

    private static func write(_ writes: Int, _ server: Server, _ ledger: Ledger, _ configuration: Load.LoadSettings)
        throws
    {
        let target = ledger.acknowledged + writes
        let load = Load(on: server.port, ledger, configuration)
        _ = eventually(within: 180) { ledger.acknowledged >= target || server.child.termination != nil }
        try load.stop()
        guard ledger.acknowledged >= target else { throw Failure("the sample was not written: \(server.log)") }
    }

    /// Copies the directory, and returns it with a ledger of its acknowledged writes.
    func copy(to path: String) throws -> (directory: String, ledger: Ledger) {
        try Files.copy(testDir("data"), to: path)
        return (path, Ledger(ledgerSnapshot))
    }

    /// A hash of the size and contents of each data file. `-shm` files are excluded because readers modify them.
    static func fingerprint(_ directory: String) throws -> [String: Int] {
        var result: [String: Int] = [:]
        for name in Files.names(directory + "/member") where name.hasSuffix(".db") || name.hasSuffix("-wal") {
            let path = directory + "/member/" + name
            var hasher = Hasher()
            try Data(contentsOf: URL(fileURLWithPath: path), options: .alwaysMapped).withUnsafeBytes {
                hasher.combine(bytes: $0)
            }
            result[name] = hasher.finalize() ^ Files.size(path)
        }
        return result
    }
}
