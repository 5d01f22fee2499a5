import Codec
import Raft
import RaftLog
import SQLite
import StateTransfer
import StorageFiles
import V2Store

/// A problem found in a data directory.
package struct Finding: Equatable, Sendable, CustomStringConvertible {
    package let file: String
    /// The table, row, page or frame.
    package let location: String
    package let problem: String
    /// The text of `StorageError.newerFormat` if a later release wrote the file, which is then no defect.
    package private(set) var newerFormat: String?

    package init(file: String, location: String, problem: String) {
        self.file = file
        self.location = location
        self.problem = problem
    }

    package init(_ error: StorageError, file: String) {
        switch error {
        case .corrupted(let file, let location, let reason): self.init(file: file, location: location, problem: reason)
        case .rejected(let text), .diskFull(let text), .failed(let text):
            self.init(file: file, location: "the file", problem: text)
        case .newerFormat, .locked, .removed, .sqlite: self.init(file: file, location: "the file", problem: error.description)
        }
        if case .newerFormat(let text) = error { newerFormat = text }
    }

    package var description: String { "\(file): \(location): \(problem)" }
}

/// The full offline check of a data directory. It reads everything once and collects findings instead of stopping at the first.
///
/// - Log: WAL frames, SQLite's structure, the schema, the checksum chain over every row, every payload, and the hard state.
/// - State database: every page checksum, SQLite's structure, the schema, every node, the state hash, events and members.
/// - History: every segment and base snapshot.
/// - Both: positions, the identity, and applying the rest of the log. If the log was never compacted, the whole state is rebuilt
///   from it in memory and compared.
package final class FullVerification {
    package internal(set) var findings: [Finding] = []
    /// Observations that are not errors.
    package internal(set) var notes: [String] = []
    package internal(set) var entries: UInt64 = 0
    package internal(set) var nodes: UInt64 = 0
    /// The number of keys in the MVCC store.
    package internal(set) var keys: UInt64 = 0
    package internal(set) var events: UInt64 = 0
    package internal(set) var applied: Index?
    package internal(set) var commit: Index?
    package internal(set) var first: Index?
    package internal(set) var last: Index?
    /// Recomputed from the stored nodes and keys.
    package internal(set) var stateHash: StateHash?
    /// The number of segments and base snapshots that were checked.
    package internal(set) var historyFiles = 0
    /// Whether replaying the log reproduced the stored state.
    package internal(set) var isVerifiedByReplay = false

    let directory: DataDirectory
    let progress: ProgressReport?
    /// Further findings would add nothing.
    static let maxFindings = 50

    package init(_ directory: DataDirectory, progress: ProgressReport? = nil) {
        self.directory = directory
        self.progress = progress
        reportRemovedWALs()
        if MarkerFile.diverged.exists(in: directory) {
            report(
                MarkerFile.diverged.path(in: directory), "the file",
                "this member's state differs from the majority's, so it serves no clients"
            )
        }
        let corruption = CorruptionMarker(in: directory)
        if corruption.exists {
            report(
                corruption.path, "the directory",
                "the server must heal before it serves: \(corruption.reason ?? "tree.db is corrupt")")
        }
        let canOpenLog = inspectWALs()
        let endMarker = directory.logEndMarker
        // Open the state database first, so that its applied position lies within the log's snapshot.
        let state = attempt(directory.stateDatabase) { () throws(StorageError) in try openStateDatabase() } ?? nil
        let log =
            canOpenLog
            ? attempt(directory.log) { () throws(StorageError) in try directory.openReadOnly(directory.log, Schema.log) } : nil
        let isLogValid = log.map { checkLog($0) } ?? false
        if isLogValid, let log {
            attempt(directory.log) { () throws(StorageError) in
                try LogEndMarker.require(endMarker, isReachedBy: LogContents(log))
            }
        }
        let isStateValid = state.map { checkState($0) } ?? (FileOperations.kind(directory.stateDatabase) == nil)
        defer { checkHistory(cluster: isLogValid ? log.flatMap { try? LogContents($0).identity.cluster } : nil) }
        // Comparing files that are known to be corrupt would only repeat the findings.
        guard isLogValid, isStateValid, let log else { return }
        attempt(directory.stateDatabase) { () throws(StorageError) in try checkConsistency(log, state) }
    }

    private func openStateDatabase() throws(StorageError) -> Connection? {
        guard FileOperations.kind(directory.stateDatabase) != nil else { return nil }
        return try directory.openReadOnly(directory.stateDatabase, Schema.state)
    }

    /// Runs one check. An error becomes a finding about `file`, unless it names another file.
    @discardableResult
    func attempt<Value>(_ file: String, _ body: () throws(StorageError) -> Value) -> Value? {
        do { return try body() } catch {
            report(Finding(error, file: file))
            return nil
        }
    }

    func report(_ finding: Finding) {
        if findings.count < FullVerification.maxFindings, !findings.contains(finding) { findings.append(finding) }
    }

    func report(_ file: String, _ location: String, _ problem: String) {
        report(Finding(file: file, location: location, problem: problem))
    }

    /// Reports WALs that are missing after a crash, unless SQLite itself may have removed them (it removes the WAL index too). In
    /// that case only the end marker can show whether the log is complete. Must run before the files are opened, which creates
    /// empty WALs.
    private func reportRemovedWALs() {
        guard directory.lockHolder == .unlocked, (FileOperations.size(directory.lockFile) ?? 0) > 0 else { return }
        for file in [directory.log, directory.stateDatabase] where FileOperations.exists(file) {
            let lacksMarker = file == directory.log && directory.logEndMarker.isEmpty
            guard FileOperations.kind(file + "-wal") == nil, FileOperations.exists(file + "-shm") || lacksMarker else { continue }
            report(
                file + "-wal", "the file",
                "it is missing although the server did not stop cleanly, so commits may be lost; put it back if it was moved")
        }
    }

    /// Returns false if the log's WAL is corrupt. Opening the log would then rebuild the WAL index, and a server might no longer
    /// detect the corruption.
    private func inspectWALs() -> Bool {
        var canOpenLog = true
        let isRunning = directory.lockHolder != .unlocked
        if isRunning { notes.append("a server is running on this directory, so the ends of the WAL files were not checked") }
        for file in [directory.log, directory.stateDatabase] where !isRunning {
            let wal = file + "-wal"
            guard FileOperations.kind(wal) != nil else { continue }
            guard
                let verdict = attempt(
                    wal,
                    { () throws(StorageError) in
                        try FileOperations.requireFile(wal, followLinks: false)
                        return try WALFile.inspect(wal)
                    })
            else { continue }
            switch verdict {
            case .intact: break
            case .torn(_, let dropped):
                notes.append("\(wal): \(dropped) frames of an unfinished transaction at the end, which SQLite drops")
            case .corrupted(let location, let reason):
                // The state database's WAL is not synced at each commit, so a power loss can cause this. The log has all its
                // changes.
                if file == directory.log {
                    report(wal, location, reason)
                    canOpenLog = false
                } else {
                    notes.append(
                        "\(wal): \(location): \(reason); SQLite drops the remaining frames, and their changes are still in the log"
                    )
                }
            }
        }
        return canOpenLog
    }

    /// Runs SQLite's integrity check. Returns true if it passes.
    func checkStructure(_ connection: Connection, onLostPages: ((String) -> Void)? = nil) -> Bool {
        progress?("checking the structure of \(connection.path)", 0, nil)
        let problems = attempt(connection.path) { () throws(StorageError) in
            try connection.integrityProblems(limit: FullVerification.maxFindings, onLostPages: onLostPages)
        }
        guard let problems else { return false }
        for problem in problems { report(connection.path, "the structure", problem) }
        return problems.isEmpty
    }

    func checkSchema(_ connection: Connection, _ catalogue: [Migration], allowing: Set<String> = []) {
        let difference = attempt(connection.path) { () throws(StorageError) in
            try Schema.compare(connection, catalogue, allowing: allowing)
        }
        for name in difference?.extra ?? [] { report(connection.path, "the schema, \(name)", "no migration creates it") }
    }
}
