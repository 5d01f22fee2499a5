import Codec
import Raft
import SQLite
import StateStore
import StateTransfer
import StorageFiles
import V2Store

extension FullVerification {
    /// Returns true if the state database is readable and consistent with its own metadata.
    func checkState(_ connection: Connection) -> Bool {
        checkSchema(connection, Schema.state)
        let leftovers = Leftovers()
        guard checkStructure(connection, onLostPages: { leftovers.pages = $0 }) else { return false }
        let findingsBefore = findings.count
        attempt(directory.stateDatabase) { () throws(StorageError) in
            let reader = try StateReader(connection)
            let state = try reader.state()
            applied = state.applied.index
            try checkNodes(reader, state, leftovers)
            try checkEvents(reader, state)
            _ = try reader.members()
        }
        guard findings.count == findingsBefore else { return false }
        if let text = leftovers.text { notes.append(text) }
        return true
    }

    private func checkNodes(_ reader: StateReader, _ state: StateMetadata, _ leftovers: Leftovers) throws(StorageError) {
        let file = directory.stateDatabase
        // Before the summary, which fails at the first missing value and cannot tell how many there are.
        if let problem = try reader.findMVCCProblem(state, tolerating: leftovers) {
            report(file, "tables newest, deleted and revisions", problem)
        }
        let progress = progress
        let summary = try StateSummary(reader) { progress?("checking the state database", UInt64($0), nil) }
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
        if let problem = try ValueLog.findProblem(reader, tolerating: leftovers) { report(file, "table change_values", problem) }
    }

    /// The reason why no store at the v2 index `index` can hold this node; nil if there is none.
    static func problem(_ path: TreePath, _ node: TreeNode, index: UInt64) -> String? {
        if path.isRoot || !path.isClean || path.name.contains(UInt8(ascii: "/")) { return "its path is not clean" }
        if node.isDirectory, !node.value.isEmpty { return "a directory with a value" }
        if node.created > node.modified { return "modified index \(node.modified) is below created index \(node.created)" }
        if node.modified > index { return "modified index \(node.modified) is above the v2 index \(index)" }
        return nil
    }

    private func checkEvents(_ reader: StateReader, _ state: StateMetadata) throws(StorageError) {
        events = UInt64(max(try reader.eventRange().count, 0))
        if let problem = try reader.findEventProblem(state) { report(directory.stateDatabase, "table events", problem) }
        var problem: Finding?
        try reader.events(from: 0) { event in
            if !event.path.isClean {
                problem = Finding(
                    file: directory.stateDatabase, location: "table events, index \(event.index)",
                    problem: "its path is not clean")
            }
            return problem == nil
        }
        if let problem { report(problem) }
    }

    /// Checks the log and the state database against each other. A missing state database is rebuilt from the log.
    func checkConsistency(_ logConnection: Connection, _ stateConnection: Connection?) throws(StorageError) {
        let reader = try DirectoryReader(directory, stateConnection: stateConnection, logConnection: logConnection)
        if !reader.hasStateDatabase { notes.append("\(directory.stateDatabase) is missing; a server rebuilds it from the log") }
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
                directory.stateDatabase, "table state", "replaying the log gives \(store.state), but the stored state is \(state)"
            )
        }
        guard try model.members() == reader.stateReader.members() else {
            return report(directory.stateDatabase, "table members", "the members differ from those in the log")
        }
        // A file written before the history had a size limit may retain more events.
        guard let stored = try reader.stateReader.oldestEvent() else {
            isVerifiedByReplay = true
            return
        }
        guard let replayed = try model.oldestEvent() else {
            return report(directory.stateDatabase, "table events", "events are stored, but replaying the log retains none")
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
            return report(directory.stateDatabase, "table events, index \(mismatchIndex)", "the event differs from the log")
        }
        isVerifiedByReplay = true
    }
}
