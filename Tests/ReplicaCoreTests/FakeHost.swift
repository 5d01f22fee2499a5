import Auth
import Codec
import MVCC
import Members
import Raft
import V2Store

@testable import ReplicaCore
@testable import Replication

extension TreePath: ExpressibleByStringLiteral {
    public init(stringLiteral text: String) { self.init(text) }
}

/// A host that records the replica's requests. The test supplies their results, and no timer fires by itself.
final class FakeHost: ReplicaTimers, LogQueue, StateQueue, ReplicaFiles, PeerNetwork {
    final class Handle: Cancellable {
        private(set) var isCancelled = false

        func cancel() { isCancelled = true }
    }

    var monotonic = MonotonicTime(1_000_000_000)
    var run: UInt64 = 1000
    var isBacklogged = false
    var storeBytes: (total: UInt64, inUse: UInt64) = (0, 0)
    var capacityBytes: UInt64?
    var capBytes: UInt64?
    var isExemptFromCap = false
    func migrate(to format: Int) {}
    private(set) var flushLimit: Index = 0
    private(set) var flushStall: Unavailable?
    var pendingBytesAllowed = Int.max
    private(set) var logEvents: [ReplicaLogEvent] = []
    var endOfTick: [() -> Void] = []
    var timers: [() -> Void] = []
    var catchUpQueries: [CatchUpQuery] = []
    private(set) var lookups: [(request: V2WatchLookup, handle: Handle)] = []
    private(set) var unwatched: [TreePath] = []
    private(set) var sent: [PeerMessage] = []
    var persisted: [PersistRequest] = []
    private(set) var logReads: [ClosedRange<UInt64>] = []
    private(set) var applied: [LogEntry] = []
    private(set) var commitIndex: Index = 0
    private(set) var heldRevisions: [Int64] = []
    private(set) var v2Reads: [(request: V2Read, handle: Handle)] = []

    static func configuration() -> ReplicaConfiguration {
        ReplicaConfiguration(
            name: "one", peerURLs: ["http://localhost:2380"], clientURLs: ["http://localhost:2379"])
    }

    /// Creates member 1 of a cluster of `voters`, whose log has `entries` entries of term 1 and whose v2 index is 4.
    func makeReplica(voters: UInt64, entries: UInt64 = 0, change: (inout ReplicaConfiguration) -> Void = { _ in })
        -> Replica
    {
        var configuration = Self.configuration()
        change(&configuration)
        var terms = TermRuns()
        if entries > 0 { terms.append(count: entries, term: 1) }
        let log = StoredReplica.Log(
            hardState: HardState(term: 1, vote: .none, commit: 0), terms: terms, changes: [], unapplied: [], bytes: 0)
        let state = AppliedState(
            position: .origin, newestTime: 0, keysIndex: 4, earliestExpiration: nil,
            members: (1...voters).map { Member(id: MemberID($0), peerURLs: ["http://m\($0):2380"]) },
            clusterVersion: "",
            authStores: AuthStores(), revisions: (1, 0), leases: LeaseTable())
        let stored = StoredReplica(
            member: MemberID(1), cluster: ClusterID(9), log: log, state: state, durable: 0, isDiverged: false)
        let host = ReplicaHost(
            run: run, timers: self, log: self, state: self, files: self, network: self,
            logEvent: { [weak self] in self?.logEvents.append($0) }, fail: { fatalError($0) },
            onRemoved: {})
        return Replica(configuration, stored, host: host)
    }

    var bootTime: Int64 { monotonic.nanoseconds }
    var systemTime: Int64 { 1_700_000_000_000_000_000 + monotonic.nanoseconds }
    func execute(_ body: @escaping () -> Void) { endOfTick.append(body) }
    func schedule(after nanoseconds: Int64, _ body: @escaping () -> Void) -> any Cancellable {
        timers.append(body)
        return Handle()
    }

    func persist(_ request: PersistRequest) { persisted.append(request) }
    func read(after: Index, upTo: Index) { logReads.append(after.next.value...upTo.value) }
    func recordCommitIndex(_ index: Index) { commitIndex = index }
    func compact(upTo index: Index) {}
    func fetch(_ message: Message) {}
    func install(_ snapshot: SnapshotCopy) {}
    func sampleLogDisk() -> DiskSample { DiskSample() }

    func apply(_ entries: [LogEntry]) { applied += entries }
    func allowFlush(upTo index: Index) { flushLimit = index }
    func setFlushStall(_ reason: Unavailable?) { flushStall = reason }
    func sampleStateDisk() -> DiskSample { DiskSample() }
    func read(_ request: V2Read) -> any Cancellable {
        let handle = Handle()
        v2Reads.append((request, handle))
        return handle
    }
    func watch(_ lookup: V2WatchLookup) -> any Cancellable {
        let handle = Handle()
        lookups.append((lookup, handle))
        return handle
    }
    func unwatch(_ path: TreePath) { unwatched.append(path) }
    func readRevisions(_ query: CatchUpQuery) { catchUpQueries.append(query) }
    func stopLoadingPrevious() {}
    func readLeaseKeys(_ query: LeaseKeyQuery) {}
    func findExpirySlice(upTo time: Int64) {}
    func computeDigests() {}
    func flushState() {}
    func free(_ value: any Sendable) {}
    func makeDurable(upTo index: Index) {}
    func holdRevision(_ revision: Int64) { heldRevisions.append(revision) }
    func releaseRevision(_ revision: Int64) { heldRevisions.removeFirst() }
    func vacuum(awaitsCompaction: Bool, completion: @escaping (Unavailable?) -> Void) {}

    var memberDirectory: String { "member" }
    var divergenceMarker: String { "diverged" }
    var stateBytes: Int { 0 }
    var maxSnapshotBytes: UInt64?
    func exemptIfNearCap() { isExemptFromCap = true }
    func makeRoom(forSnapshot bytes: UInt64) {}
    func makeBackup(number: Int, mayBeStale: Bool, completion: @escaping (Result<FinishedBackup, CopyFailure>) -> Void)
        -> any Cancellable
    { Handle() }
    func makeSnapshot(number: Int, completion: @escaping (Result<OutgoingSnapshot, CopyFailure>) -> Void)
        -> any Cancellable
    {
        Handle()
    }
    func verifySnapshot(_ path: String, completion: @escaping (Result<SnapshotCopy, CopyFailure>) -> Void) {}
    func remove(_ path: String) {}
    func checkState(onSound: @escaping () -> Void) {}
    var archiveReports: [ArchiveReport] { [] }
    func passToArchiver(_ report: StateReport, from member: MemberID) {}
    func archive(upTo index: Index) {}
    var catchUpRequest: Int? { nil }
    func answerCatchUp(_ request: Int, at index: Index) {}
    func setHasLeader(_ hasLeader: Bool) {}
    func suspendArchiving(_ isSuspended: Bool) {}
    func recordDivergence() {}
    func refresh(createsBallast: Bool) {}

    var connections: [MemberID: Int64] { [:] }
    func isConnected(_ member: MemberID) -> Bool { false }
    func setPeers(_ list: [(MemberID, urls: [String])], removed: Set<MemberID>) {}
    func send(_ message: PeerMessage) { sent.append(message) }
    func flush() {}
    func broadcastTime() {}
    func broadcastDiskSpaceAvailable() {}
    func logRejectedEntry(from member: MemberID, at index: Index) {}
    func sendSnapshot(
        _ snapshot: OutgoingSnapshot, to member: MemberID, term: Term, completion: @escaping (SnapshotOutcome) -> Void
    ) {}
    func close() {}
}

/// A value shared between a test and its callbacks.
final class Shared<Value> {
    private(set) var value: Value

    init(_ value: Value) { self.value = value }

    func change(_ body: (inout Value) -> Void) { body(&value) }
}

/// Records the names of the calls to a v2 watch sink.
final class Sink: WatchSink {
    private(set) var calls: [String] = []

    func started(index: UInt64) { calls.append("started") }
    func cleared(oldest: UInt64, index: UInt64) { calls.append("cleared") }
    func push(_ event: SharedEvent, twice: Bool) { calls.append("push") }
    func flushEvents() { calls.append("flush") }
    func ended() { calls.append("ended") }
    func unavailable(_ reason: Unavailable) { calls.append("unavailable") }
}
