import Codec
import MVCC
import Members
import Raft
import RaftLog
import StateStore
import StorageFiles

/// Builds the data directory of member 1 from a list of entries.
struct MemberFixture {
    static let identity = Identity(member: MemberID(1), cluster: ClusterID(99), origin: "new cluster")

    static func add(_ id: UInt64, isLearner: Bool = false) -> EntryPayload {
        let member = Member(id: MemberID(id), peerURLs: ["http://10.0.0.\(id):2380"], isLearner: isLearner)
        return Timeline.fork(.add(member), index: Index(id), term: 1).payload
    }

    static func payload(_ command: MVCCCommand) -> EntryPayload {
        MVCCCodec.encode(command, time: SampleDirectory.startTime, client: [], request: 0)
    }

    /// Sets the key `k`.
    static func put(_ value: String) -> EntryPayload {
        payload(.operation(.put(PutRequest(key: Array("k".utf8), value: Array(value.utf8)))))
    }

    let directory: DataDirectory
    let entries: [LogEntry]
    let hardState: HardState

    var path: String { directory.path }

    /// - Parameters:
    ///   - commit: The commit index in the hard state.
    ///   - applied: The number of entries applied to the state database.
    ///   - compactedUpTo: The index up to which the log is compacted.
    init(_ path: String, _ payloads: [EntryPayload], commit: Index, applied: Int, compactedUpTo: Index = 0) throws {
        directory = DataDirectory(path: path)
        entries = payloads.enumerated().map {
            LogEntry(index: Index(UInt64($0.offset) + 1), term: 2, payload: $0.element)
        }
        hardState = HardState(term: 5, vote: MemberID(2), commit: commit)
        try FileOperations.makeDirectories(directory.member)
        try LogStore.create(directory.log, identity: Self.identity, hardState: hardState, entries: entries)
        let writer = try StateWriter(directory.stateDatabase, maxV2Events: 1000)
        let stateMachine = try StateMachine(reader: writer.reader(), maxV2Events: 1000)
        for entry in entries.prefix(applied) { _ = try stateMachine.apply(entry) }
        try stateMachine.flush(to: writer)
        try writer.close()
        let log = try LogStore(directory.log)
        while try !log.compactStep(upTo: compactedUpTo) {}
        try log.close()
    }
}
