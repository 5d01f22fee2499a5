import MVCC
import Members
import Raft
import Recovery
import ReplicaRuntime
import StateStore
import StateTransfer
import StorageFiles

/// All keys of the cluster at one revision, in a work directory that ends with this value.
struct Listing {
    private static let spaceCheckBytes = 4 << 20
    private static let concurrentLookups = 16

    let builder: DirectoryBuilder
    let head: EtcdSource.Head
    let isExcluding: Bool
    private let hasAuthentication: Bool
    private let time = WallClock.systemTime
    private let sorter: RevisionSorter
    private var leases: [(id: Int64, seconds: Int64)] = []

    /// - Parameter inspect: Receives the keys in byte order.
    init(of source: EtcdSource, in directory: String, isStopping: () -> Bool, inspect: (KeyValue) throws -> Void) throws
    {
        builder = try DirectoryBuilder(ignoringContentsOf: directory)
        head = try source.head()
        hasAuthentication = try source.hasAuthentication()
        isExcluding = !source.excluded.all.isEmpty
        let sorter = try RevisionSorter(builder.scratch + "/listing.db")
        self.sorter = sorter
        var ids = Set<Int64>()
        var bytes = 0
        var checkedBytes = 0
        let isComplete = try source.list(at: head.revision) { state in
            if isStopping() { throw CancellationError() }
            bytes += state.bytes
            if bytes - checkedBytes >= Self.spaceCheckBytes {
                try RecordingStore.requireSpace(at: directory, forListing: bytes)
                checkedBytes = bytes
            }
            try inspect(state)
            try sorter.add(state)
            if state.lease != 0 { ids.insert(state.lease) }
            Failpoint.hit("record.listed-key")
        }
        guard isComplete else {
            throw RecorderError.interrupted("revision \(head.revision) was compacted during its listing")
        }
        if isExcluding { try sorter.add(source.excluded.state(at: head.revision, after: nil)) }
        let sorted = ids.sorted()
        for start in stride(from: 0, to: sorted.count, by: Self.concurrentLookups) {
            if isStopping() { throw CancellationError() }
            let batch = Array(sorted[start...].prefix(Self.concurrentLookups))
            // One lost response should not cost the whole listing.
            let seconds = try (try? source.grantedSeconds(ofLeases: batch)) ?? source.grantedSeconds(ofLeases: batch)
            leases += zip(batch, seconds).map { ($0, $1) }
        }
    }

    /// Creates a verified state database at a log index after `index`. Call it once.
    func write(
        to path: String, after index: Index, member: MemberID, timeline: UInt32, format: Int, clockSteps: Int64 = 0
    )
        throws(StorageError) -> StateMetadata
    {
        try importKeys(to: path, at: index.next, format: format)
        let writer = try StateWriter(path, maxV2Events: StateReader.defaultMaxV2Events)
        var buffer = WriteBuffer()
        buffer.members = [Member(id: member, name: "recorder", peerURLs: ["http://localhost:2380"])]
        buffer.state = writer.state
        if hasAuthentication { buffer.access = MissingUsers.noted }
        buffer.timeline = timeline
        buffer.state.time = time
        buffer.state.clockSteps = clockSteps
        try writer.write(buffer)
        try writer.closeAsFile()
        try StateCheck.run(path)
        return buffer.state
    }

    private func importKeys(to path: String, at index: Index, format: Int) throws(StorageError) {
        let state = try StateImport(path)
        state.format = format
        for lease in leases { state.grant(lease: lease.id, seconds: lease.seconds) }
        try sorter.finish(into: state)
        state.advance(toRevision: head.revision, compacted: head.revision)
        try state.finish(at: LogPosition(index: index, term: 1))
    }
}
