import Codec
import HistoryStore
import Raft
import RaftLog
import SQLite
import StateStore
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
        case .newerFormat, .locked, .removed, .sqlite:
            self.init(file: file, location: "the file", problem: error.description)
        }
        if case .newerFormat(let text) = error { newerFormat = text }
    }

    package var description: String { "\(file): \(location): \(problem)" }
}

/// The full offline check of a data directory. It reads everything once and collects findings instead of stopping at
/// the first.
///
/// - Log: WAL frames, SQLite's structure, the schema, the checksum chain over every row, every payload, and the hard
///   state.
/// - State database: every page checksum, SQLite's structure, the schema, every node, the state hash, events and
///   members.
/// - History: every segment and base snapshot.
/// - Both: positions, the identity, and applying the rest of the log. If the log was never compacted, the whole state
///   is rebuilt from it in memory and compared.
package final class FullVerification {
    package private(set) var findings: [Finding] = []
    /// Observations that are not errors.
    package private(set) var notes: [String] = []
    package private(set) var entries: UInt64 = 0
    package private(set) var nodes: UInt64 = 0
    /// The number of keys in the MVCC store.
    package private(set) var keys: UInt64 = 0
    package private(set) var events: UInt64 = 0
    package private(set) var applied: Index?
    package private(set) var commit: Index?
    package private(set) var first: Index?
    package private(set) var last: Index?
    /// Recomputed from the stored nodes and keys.
    package private(set) var stateHash: StateHash?
    /// The number of segments and base snapshots that were checked.
    package private(set) var historyFiles = 0
    /// Whether replaying the log reproduced the stored state.
    package private(set) var isVerifiedByReplay = false

    private let directory: DataDirectory
    private let isResponsive: Bool
    private let progress: ProgressReport?
    /// Further findings would add nothing.
    private static let maxFindings = 50

    /// - Parameter isResponsive: See `Freshness.init`.
    package init(_ directory: DataDirectory, isResponsive: Bool = true, progress: ProgressReport? = nil) {
        self.directory = directory
        self.isResponsive = isResponsive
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
        let endMarker = attempt(directory.log) { () throws(StorageError) in try directory.logEndMarker() } ?? []
        // Open the state database first, so that its applied position lies within the log's snapshot.
        let state = attempt(directory.stateDatabase) { () throws(StorageError) in try openStateDatabase() } ?? nil
        let log =
            canOpenLog
            ? attempt(directory.log) { () throws(StorageError) in try directory.openReadOnly(directory.log, Schema.log)
            } : nil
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
    private func attempt<Value>(_ file: String, _ body: () throws(StorageError) -> Value) -> Value? {
        do { return try body() } catch {
            report(Finding(error, file: file))
            return nil
        }
    }

    private func report(_ finding: Finding) {
        if findings.count < FullVerification.maxFindings, !findings.contains(finding) { findings.append(finding) }
    }

    private func report(_ file: String, _ location: String, _ problem: String) {
        report(Finding(file: file, location: location, problem: problem))
    }

    /// Reports WALs that are missing after a crash, unless SQLite itself may have removed them (it removes the WAL
    /// index too). In that case only the end marker can show whether the log is complete. Must run before the files are
    /// opened, which creates empty WALs.
    private func reportRemovedWALs() {
        guard directory.lockHolder == .unlocked, (FileOperations.size(directory.lockFile) ?? 0) > 0 else { return }
        for file in [directory.log, directory.stateDatabase] where FileOperations.exists(file) {
            let lacksMarker = file == directory.log && (try? directory.logEndMarker()) == []
            guard FileOperations.kind(file + "-wal") == nil, FileOperations.exists(file + "-shm") || lacksMarker else {
                continue
            }
            report(
                file + "-wal", "the file",
                "it is missing although the server did not stop cleanly, so commits may be lost; put it back if it was moved"
            )
        }
    }

    /// Returns false if the log's WAL is corrupt. Opening the log would then rebuild the WAL index, and a server might
    /// no longer detect the corruption.
    private func inspectWALs() -> Bool {
        var canOpenLog = true
        let isRunning = directory.lockHolder != .unlocked
        if isRunning {
            notes.append("a server is running on this directory, so the ends of the WAL files were not checked")
        }
        for file in [directory.log, directory.stateDatabase] where !isRunning {
            let wal = file + "-wal"
            guard FileOperations.kind(wal) != nil else { continue }
            let verdict = attempt(wal) { () throws(StorageError) in
                try FileOperations.requireFile(wal, followLinks: false)
                return try WALFile.inspect(wal)
            }
            switch verdict {
            case .intact, nil: break
            case .torn(_, let dropped):
                notes.append("\(wal): \(dropped) frames of an unfinished transaction at the end, which SQLite drops")
            case .corrupted(let location, let reason):
                // The state database's WAL is not synced at each commit, so a power loss can cause this. The log has
                // all its changes.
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
    private func checkStructure(_ connection: Connection, onLostPages: ((String) -> Void)? = nil) -> Bool {
        let problems = attempt(connection.path) { () throws(StorageError) in
            try ProgressLog("checking \(connection.path)").countingReads(
                of: connection, stage: "the structure", passes: Connection.integrityCheckPasses
            ) { () throws(StorageError) in
                try connection.integrityProblems(limit: FullVerification.maxFindings, onLostPages: onLostPages)
            }
        }
        guard let problems else { return false }
        for problem in problems { report(connection.path, "the structure", problem) }
        return problems.isEmpty
    }

    private func checkSchema(_ connection: Connection, _ catalogue: [Migration], allowing: Set<String> = []) {
        let difference = attempt(connection.path) { () throws(StorageError) in
            try Schema.compare(connection, catalogue, allowing: allowing)
        }
        for name in difference?.extra ?? [] {
            report(connection.path, "the schema, \(name)", "no migration creates it")
        }
    }

    /// Returns true if the whole log is readable and valid.
    private func checkLog(_ connection: Connection) -> Bool {
        // A crash during creation may leave the table that preallocates the WAL. It is harmless.
        checkSchema(connection, Schema.log, allowing: ["table growth"])
        guard checkStructure(connection) else { return false }
        let file = connection.path
        let findingsBefore = findings.count
        attempt(file) { () throws(StorageError) in
            let log = try LogContents(connection)
            let chain = try verifyChain(log)
            first = chain.entries == 0 ? nil : log.compactionPoint.position.index.next
            entries = chain.entries
            last = chain.tail.position.index
            commit = log.hardState.commit
            for finding in chain.findings { report(finding) }
            let compacted = log.compactionPoint.position.index
            let staleRows =
                try connection.integer("SELECT count(*) FROM log WHERE \"index\" <= \(compacted.value)") ?? 0
            if staleRows > 0 {
                report(file, "table log", "\(staleRows) entries remain at or before the compaction point \(compacted)")
            }
            try log.requireHardState(consistentWith: chain.tail)
        }
        return findings.count == findingsBefore
    }

    private struct Chain {
        var tail: ChainLink
        var entries: UInt64 = 0
        var findings: [Finding] = []
    }

    private func verifyChain(_ log: LogContents) throws(StorageError) -> Chain {
        var chain = Chain(tail: log.compactionPoint)
        try log.visit(from: log.compactionPoint) { (entry: LogEntry, checksum: UInt32) throws(StorageError) in
            chain.tail = ChainLink(position: entry.position, checksum: checksum)
            chain.entries += 1
            if let problem = FullVerification.problem(entry.payload),
                chain.findings.count < FullVerification.maxFindings
            {
                chain.findings.append(
                    Finding(file: directory.log, location: "table log, index \(entry.index)", problem: problem))
            }
            if chain.entries % 10_000 == 0 { progress?("checking the checksum chain", chain.entries, nil) }
            return true
        }
        return chain
    }

    /// The reason why a member could not apply the entry; nil if it can.
    private static func problem(_ payload: EntryPayload) -> String? {
        switch EntryKind(rawValue: payload.kind) {
        case .empty: return nil
        case .keys:
            guard let command = CommandCodec.decode(payload) else { return "a v2 entry in an unknown format" }
            return command.path.isClean ? nil : "its path is not clean: \(command.path.text)"
        case .membership:
            return MembershipCodec.decode(payload) == nil ? "a membership entry in an unknown format" : nil
        case .v2Auth: return V2AuthCodec.decode(payload) == nil ? "a v2Auth entry in an unknown format" : nil
        case .mvcc: return MVCCCodec.decode(payload) == nil ? "a v3 entry in an unknown format" : nil
        case .clock: return ClockCodec.decode(payload) == nil ? "a clock entry in an unknown format" : nil
        case .v3Auth: return V3AuthCodec.decode(payload) == nil ? "a v3Auth entry in an unknown format" : nil
        case nil: return "unknown entry kind \(payload.kind)"
        }
    }

    /// Returns true if the state database is readable and consistent with its own metadata.
    private func checkState(_ connection: Connection) -> Bool {
        checkSchema(connection, Schema.state)
        let leftovers = Leftovers()
        let log = ProgressLog("checking \(connection.path)")
        let pending = FastPassThread(beside: connection)
        defer { pending?.cancel() }
        guard checkStructure(connection, onLostPages: { leftovers.pages = $0 }) else { return false }
        let findingsBefore = findings.count
        attempt(directory.stateDatabase) { () throws(StorageError) in
            let reader = try StateReader(connection)
            let state = try reader.state()
            applied = state.applied.index
            try log.countingReads(of: connection, stage: "the contents") { () throws(StorageError) in
                let pass = if let pending { try pending.wait() } else { try FastPass(reader) }
                try checkNodes(reader, state, after: pass, leftovers)
            }
            try checkEvents(reader, state)
            _ = try reader.members()
        }
        guard findings.count == findingsBefore else { return false }
        if let text = leftovers.text { notes.append(text) }
        return true
    }

    private func checkNodes(
        _ reader: StateReader, _ state: StateMetadata, after pass: FastPass?, _ leftovers: Leftovers
    ) throws(StorageError) {
        let file = directory.stateDatabase
        // Before the summary, which fails at the first missing value and cannot tell how many there are.
        if let problem = try reader.findMVCCProblem(state, after: pass, tolerating: leftovers) {
            report(file, "tables newest, deleted and revisions", problem)
        }
        let progress = progress
        let summary =
            if let pass { pass.summary } else {
                try StateSummary(reader) { progress?("checking the state database", UInt64($0), nil) }
            }
        nodes = UInt64(summary.nodes)
        keys = UInt64(summary.keys)
        stateHash = summary.hash
        for orphan in summary.orphans {
            report(file, "table nodes, \(orphan.text)", "its parent is missing or not a directory")
        }
        if summary.hash != state.hash {
            report(
                file, "table state, state_hash",
                "the stored hash is \(state.hash.hex), but the nodes and keys hash to \(summary.hash.hex)")
        }
        var problems: [Finding] = []
        try reader.visitAllNodes { (path: TreePath, node: TreeNode) throws(StorageError) in
            if let problem = FullVerification.problem(path, node, index: state.keysIndex) {
                problems.append(Finding(file: file, location: "table nodes, \(path.text)", problem: problem))
            }
            return problems.count < FullVerification.maxFindings
        }
        for problem in problems { report(problem) }
        if let problem = try ValueLog.findProblem(reader, tolerating: leftovers) {
            report(file, "table change_values", problem)
        }
    }

    /// The reason why no store at the v2 index `index` can hold this node; nil if there is none.
    static func problem(_ path: TreePath, _ node: TreeNode, index: UInt64) -> String? {
        if path.isRoot || !path.isClean || path.name.contains(UInt8(ascii: "/")) { return "its path is not clean" }
        if node.isDirectory, !node.value.isEmpty { return "a directory with a value" }
        if node.created > node.modified {
            return "modified index \(node.modified) is below created index \(node.created)"
        }
        if node.modified > index { return "modified index \(node.modified) is above the v2 index \(index)" }
        return nil
    }

    private func checkEvents(_ reader: StateReader, _ state: StateMetadata) throws(StorageError) {
        events = UInt64(max(try reader.eventRange().count, 0))
        if let problem = try reader.findEventProblem(state) { report(directory.stateDatabase, "table events", problem) }
        try reader.events(from: 0) { event in
            if event.path.isClean { return true }
            report(directory.stateDatabase, "table events, index \(event.index)", "its path is not clean")
            return false
        }
    }

    /// Checks the log and the state database against each other. A missing state database is rebuilt from the log.
    private func checkConsistency(_ logConnection: Connection, _ stateConnection: Connection?) throws(StorageError) {
        let reader = try DirectoryReader(directory, stateConnection: stateConnection, logConnection: logConnection)
        if !reader.hasStateDatabase {
            notes.append("\(directory.stateDatabase) is missing; a server rebuilds it from the log")
        }
        let stored = reader.hasStateDatabase ? try StoredState(reader.stateReader) : nil
        let freshness = Freshness(of: directory, log: .success(reader.log), stored: stored, isResponsive: isResponsive)
        reader.advanceCommitIndex(to: freshness.committed)
        if let notice = freshness.recorderNotice { notes.append(notice) }
        let identity = reader.log.identity
        let start = try reader.stateReader.state()
        let current = try reader.currentState(progress)
        if current.applied != start.applied {
            notes.append(
                "entries \(start.applied.index.next) to \(current.applied.index) are not in the state database yet; a server applies them at start-up"
            )
        }
        if let tail = reader.uncommittedTail { notes.append("\(tail): checked, but not applied") }
        let isMember = current.members.contains { $0.id == identity.member && !$0.isRemoved }
        // The entry that adds a joining member may be in the uncommitted tail.
        let mayBeJoining = reader.uncommittedTail != nil && !current.members.contains { $0.id == identity.member }
        if !isMember, !mayBeJoining, !current.members.isEmpty {
            report(directory.log, "table identity, member_id", "\(identity.member) is not one of the cluster's members")
        }
        guard reader.hasStateDatabase, reader.log.compactionPoint == .origin else { return }
        try verifyByReplay(reader, start)
    }

    private func verifyByReplay(_ reader: DirectoryReader, _ state: StateMetadata) throws(StorageError) {
        let store = try StateWriter(":memory:", maxV2Events: reader.maxV2Events)
        let model = try store.reader()
        let applier = try StateMachine(reader: model, maxV2Events: reader.maxV2Events)
        try LogReplay.run(reader.log, applier, into: store, upTo: state.applied.index, progress: progress)
        guard store.state == state else {
            return report(
                directory.stateDatabase, "table state",
                "replaying the log gives \(store.state), but the stored state is \(state)"
            )
        }
        guard try model.members() == reader.stateReader.members() else {
            return report(directory.stateDatabase, "table members", "the members differ from those in the log")
        }
        // A file may retain more events than the replay: one that was written without a limit on their size, or one
        // whose `forget` was applied by 1.3.
        guard state.forgetting == Forgetting(), let stored = try reader.stateReader.oldestEvent() else {
            isVerifiedByReplay = true
            return
        }
        guard let replayed = try model.oldestEvent() else {
            return report(
                directory.stateDatabase, "table events", "events are stored, but replaying the log retains none")
        }
        let oldest = max(stored, replayed)
        var expected: [UInt64: Event] = [:]
        try model.events(from: oldest) { event in
            expected[event.index] = event
            return true
        }
        var mismatchIndex: UInt64?
        try reader.stateReader.events(from: oldest) { event in
            if expected[event.index] != event { mismatchIndex = event.index }
            return mismatchIndex == nil
        }
        if let mismatchIndex {
            return report(
                directory.stateDatabase, "table events, index \(mismatchIndex)", "the event differs from the log")
        }
        isVerifiedByReplay = true
    }

    /// Verifies the pages of each segment, the keys of each base snapshot, and that the files form one history.
    private func checkHistory(cluster: ClusterID?) {
        let opened = attempt(directory.history) { () throws(StorageError) in
            try HistoryDirectory(of: directory, cluster: cluster)
        }
        guard let history = opened else { return }
        for file in history.unreadable { report(Finding(file.error, file: directory.history + "/" + file.file.name)) }
        let isRunning = directory.lockHolder != .unlocked
        let paths: [String] =
            history.segments.map { directory.history + "/" + $0.header.file.name } + history.bases.map(\.path)
        let total: Int = paths.reduce(0) { $0 + (FileOperations.size($1) ?? 0) }
        var done: Int = 0
        func check(_ path: String, _ body: () throws(StorageError) -> Void) {
            progress?("checking the history files", UInt64(historyFiles), UInt64(paths.count))
            ByteProgress.report("checking the history files", done, of: total)
            done += FileOperations.size(path) ?? 0
            historyFiles += 1
            do { try body() } catch {
                // A server removes old files at any time.
                if !isRunning || FileOperations.exists(path) { report(Finding(error, file: path)) }
            }
        }
        // A long read of an open segment would block its writer, and so cause a gap.
        for item in history.segments where !isRunning || !item.header.file.isOpen {
            check(directory.history + "/" + item.header.file.name) { () throws(StorageError) in try item.open().verify()
            }
        }
        for base in history.bases { check(base.path) { () throws(StorageError) in try base.verify() } }
        for gap in history.gaps {
            notes.append("the history lacks the entries \(gap.start.index + 1) to \(gap.end.index)")
        }
    }
}

extension TreePath {
    /// Whether every segment is preceded by a slash, and none is empty, `.` or `..`.
    var isClean: Bool {
        if bytes.isEmpty { return true }
        let segments = bytes.split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false)
        return segments.first?.isEmpty == true
            && segments.dropFirst().allSatisfy {
                !$0.isEmpty && !$0.elementsEqual(".".utf8) && !$0.elementsEqual("..".utf8)
            }
    }
}
