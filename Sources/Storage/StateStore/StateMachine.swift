import Auth
import Codec
import MVCC
import Members
import Raft
import StorageFiles
import V2Store

/// The replicated state machine. Applies log entries to the v2 store, the MVCC store, auth and membership, for the
/// server, the offline tools and the simulator. The same entries produce the same state, byte for byte; the only clock
/// is the entry's timestamp.
///
/// Confined to one thread.
package final class StateMachine {
    package private(set) var tree: KeyTree<BufferedNodeTable>
    package private(set) var applied: LogPosition
    /// Ordered by id, including removed members.
    package private(set) var members: [Member] { didSet { sampler.invalidateMembersSum() } }
    package private(set) var clusterVersion: String
    private(set) var format: Int
    package private(set) var access: AuthStores
    package var watched = WatchedPaths()
    /// Whether an MVCC watcher wants the previous value of each changed key.
    package var wantsPrevious = false
    /// This member. Ranges in other members' transactions are not evaluated, because no client
    /// here awaits them. Nil evaluates all.
    package var localMember: MemberID?
    /// The limit on the ranges and previous states in the response to a write. The server takes it from its memory
    /// budget.
    package var maxResponseBytes = 64 << 20
    /// See `MVCCStore.apply`.
    package var responseSlackBytes: Int = 0
    /// Whether write buffers carry what `HistoryWriter` needs. Set it before applying anything.
    package var isRecording: Bool {
        get { tree.table.isRecording }
        set { tree.table.isRecording = newValue }
    }
    /// A v3 deletion that reaches this limit is left to the flush, and its keys stay in `state.hash` until then. Nil
    /// keeps the hash exact at all times.
    package var largeDeletionLimit: LargeDeletionLimit? {
        get { mvccStore.table.largeDeletionLimit }
        set { mvccStore.table.largeDeletionLimit = newValue }
    }
    /// Those of the last entry. Its outcome has no events for them.
    package private(set) var largeDeletions: [LargeDeletion] = []
    /// `Timeline.number`.
    package private(set) var timeline: UInt32
    private var mvccStore: MVCCStore<BufferedMVCCTable>
    private(set) var time: Int64
    private(set) var ttlClockOffset: Int64
    private var clockSteps: Int64
    private var forgetting: Forgetting
    private var sampler = DigestSampler()
    private let reader: StateReader
    /// The retained v2 events, on disk or in the write buffers.
    package private(set) var eventWindow: EventWindow
    private var frozenUpTo: LogPosition
    /// Whether a compaction or a `forget` was applied since then.
    private var hasBufferedRemoval = false
    /// The position up to which the state database has all changes.
    package private(set) var flushed: LogPosition
    /// A lower bound of the next v2 expiration; nil if no node has a TTL.
    package private(set) var earliestExpiration: Int64?

    /// Starts from the state that `reader` shows.
    ///
    /// - Parameters:
    ///   - maxHashedSubtreeNodes: When a larger subtree is removed, its stored nodes stay in `state.hash` until the
    ///     flush, so that the removal is fast on this thread. Nil keeps the hash exact at all times.
    ///   - leases: The result of `StateWriter.takeLeases`; nil reads them.
    package init(
        reader: StateReader, maxV2Events: Int, maxV2EventBytes: Int = EventWindow.defaultMaxBytes,
        maxHashedSubtreeNodes: Int? = nil, leases: StoredLeases? = nil
    ) throws(StorageError) {
        let (state, leases) = try reader.stateAndLeases(leases)
        let table = BufferedNodeTable(reader: reader, hash: state.hash, maxHashedSubtreeNodes: maxHashedSubtreeNodes)
        mvccStore = MVCCStore(
            table: BufferedMVCCTable(reader: reader, state.revisions, leases: leases), current: state.revisions.current,
            compacted: state.revisions.compacted, skipped: state.revisions.skipped)
        tree = KeyTree(table: table, index: state.keysIndex)
        applied = state.applied
        frozenUpTo = state.applied
        flushed = state.applied
        time = state.time
        ttlClockOffset = state.ttlClockOffset
        clockSteps = state.clockSteps
        forgetting = state.forgetting
        clusterVersion = state.clusterVersion
        format = state.format
        timeline = try reader.timeline()
        members = try reader.members()
        access = try reader.access()
        eventWindow = try reader.eventWindow(
            maxEvents: maxV2Events, maxBytes: maxV2EventBytes, keysIndex: state.keysIndex)
        earliestExpiration = try reader.earliestExpiration()
        self.reader = reader
    }

    package var state: StateMetadata {
        var hash = tree.table.hash
        hash.add(mvccStore.table.hash)
        var state = StateMetadata(
            applied: applied, time: time, keysIndex: tree.index, hash: hash, clusterVersion: clusterVersion)
        state.revisions = MVCCCounters(
            current: mvccStore.current, compacted: mvccStore.compacted, change: mvccStore.table.change)
        state.revisions.skipped = mvccStore.skipped
        state.format = format
        state.ttlClockOffset = ttlClockOffset
        state.clockSteps = clockSteps
        state.forgetting = forgetting
        return state
    }

    /// Applies the entry that follows `applied`.
    package func apply(_ entry: LogEntry) throws(StorageError) -> AppliedOutcome {
        precondition(entry.index == applied.index.next, "apply: entries must be consecutive")
        tree.table.beginEntry(keysIndex: tree.index &+ 1)
        largeDeletions = []
        let outcome: AppliedOutcome
        switch EntryKind(rawValue: entry.payload.kind) {
        case .empty:
            let rejection = AlarmRejection.rejection(of: entry.payload)
            outcome = rejection.map { .mvcc(.failure($0), events: [], revision: mvccStore.current) } ?? .nothing
        case .clock: outcome = try applyClockStep(entry)
        case .keys: outcome = try applyKeys(entry)
        case .membership: outcome = try applyMembership(entry)
        case .v2Auth: outcome = try applyV2Auth(entry)
        case .mvcc: outcome = try applyMVCC(entry)
        case .v3Auth: outcome = try applyV3Auth(entry)
        case nil:
            throw .rejected(
                "log index \(entry.index) has entry kind \(entry.payload.kind), which this version does not support")
        }
        applied = entry.position
        if entry.payload.time != 0 { time = entry.payload.time }
        timeline = Timeline.number(after: entry, was: timeline)
        if isRecording {
            tree.table.record(
                entry, outcome, revision: mvccStore.current, keysIndex: tree.index,
                changes: mvccStore.table.active.changes)
        }
        if DigestSampler.isSampled(entry.index), let digest = currentDigest() { sampler.record(digest) }
        return outcome
    }

    /// Recent digests of the state in ascending order, for comparison with other members. The cost does not depend on
    /// the data.
    package func digests() -> [StateDigest] {
        let current = currentDigest()
        return sampler.digests(with: current)
    }

    /// Nil while the hash still includes removed nodes, because how long that lasts depends on this member's disk.
    private func currentDigest() -> StateDigest? {
        guard !isHashStale else { return nil }
        var digest = StateDigest(position: applied)
        digest.revision = mvccStore.current
        digest.compacted = mvccStore.compacted
        digest.keysIndex = tree.index
        digest.keys = tree.table.hash
        digest.keys.add(mvccStore.table.hash)
        digest.leases = mvccStore.table.leases.grantsSum
        sampler.complete(&digest, access: access, members: members)
        return digest
    }

    private func unsupportedFormat(of entry: LogEntry, kind: String) -> StorageError {
        .rejected("log index \(entry.index) is a \(kind) entry in a format that this version does not support")
    }

    private func applyClockStep(_ entry: LogEntry) throws(StorageError) -> AppliedOutcome {
        guard let step = ClockCodec.decode(entry.payload) else { throw unsupportedFormat(of: entry, kind: "clock") }
        ttlClockOffset = step.ttlClockOffset
        clockSteps = clockSteps &+ 1
        return .nothing
    }

    private func applyKeys(_ entry: LogEntry) throws(StorageError) -> AppliedOutcome {
        guard let command = CommandCodec.decode(entry.payload) else { throw unsupportedFormat(of: entry, kind: "v2") }
        // No member proposes such a path, and the `nodes` table cannot represent it.
        guard command.path.isRoot || command.path.bytes.first == UInt8(ascii: "/") else {
            throw .rejected("log index \(entry.index) is a v2 entry whose path does not begin with a slash")
        }
        guard isAllowed(command, entry.payload) else { return .denied }
        if command.operation == .expire {
            let end = command.expiration ?? entry.payload.time
            var events = try tree.expire(at: end, watched: watched)
            for offset in events.indices {
                events[offset].time = entry.payload.time
                events[offset].convertExpirations(ttlClockOffset: command.ttlClockOffset)
                recordEvent(events[offset])
            }
            tree.table.markExpired(upTo: end)
            earliestExpiration = try tree.table.earliestExpiration()
            return .expired(events)
        }
        switch try tree.apply(command, at: entry.payload.time, watched: watched) {
        case .success(var event):
            if let expiration = event.node.expiration {
                earliestExpiration = min(earliestExpiration ?? expiration, expiration)
            }
            event.convertExpirations(ttlClockOffset: command.ttlClockOffset)
            recordEvent(event)
            return .event(event)
        case .failure(let rejection): return .rejected(rejection, index: tree.index)
        }
    }

    private func applyMVCC(_ entry: LogEntry) throws(StorageError) -> AppliedOutcome {
        guard let command = MVCCCodec.decode(entry.payload) else { throw unsupportedFormat(of: entry, kind: "v3") }
        guard try isAllowed(command, entry.payload) else { return .denied }
        if case .compact = command { hasBufferedRemoval = true }
        if case .forget(let index) = command {
            hasBufferedRemoval = true
            forgetting = Forgetting(entry: entry.index.value, upTo: max(forgetting.upTo, min(index, entry.index.value)))
            // All of them, because an event does not know its log index.
            eventWindow.removeAll()
            tree.table.dropEvents(before: eventWindow.oldest)
        }
        mvccStore.table.time = entry.payload.time
        mvccStore.table.client = entry.payload.client
        let isLocal = localMember.map { $0 == entry.payload.proposer.member } ?? true
        let applied = try mvccStore.apply(
            command, wantsPrevious: wantsPrevious, wantsRanges: isLocal, maxResponseBytes: maxResponseBytes,
            responseSlackBytes: responseSlackBytes)
        largeDeletions = applied.largeDeletions
        return .mvcc(applied.outcome, events: applied.events, revision: mvccStore.current)
    }

    private func applyMembership(_ entry: LogEntry) throws(StorageError) -> AppliedOutcome {
        guard let change = MembershipCodec.decode(entry.payload) else {
            throw unsupportedFormat(of: entry, kind: "membership")
        }
        if let rejection = MembershipRules.rejection(of: change, in: members) {
            return .membershipRejected(change, rejection)
        }
        // The leader voided the entry, for a reason of its own or, by mistake, based on a different membership. Either
        // way Raft has not counted the change on any member, so it must not take effect.
        guard !MembershipCodec.isVoid(entry.payload) else {
            return .membershipRejected(change, MembershipRules.reasonForVoiding(change, in: members))
        }
        try entry.requireSupportedFormat()
        members = MembershipRules.applying(change, to: members)
        if case .clusterVersion(let version) = change { clusterVersion = version }
        tree.table.setMembers(members)
        // Formats and alarms are not part of the v2 store.
        if case .format(let next) = change {
            if format < FormatVersion.second, next >= FormatVersion.second {
                access.resetReaders(keysIndex: Int64(clamping: tree.index), revision: mvccStore.current)
                bufferAuthChange()
            }
            format = max(format, next)
            return .membership(change)
        }
        if case .alarm = change { return .membership(change) }
        if case .operatorAlarm = change { return .membership(change) }
        // etcd keeps its membership in the v2 store, so the change consumes an index and a slot in the window.
        let index = tree.skipIndex()
        recordEvent(
            Event(
                .cluster, index: index, path: .root,
                node: TreeNode(isDirectory: true, created: index, modified: index), previous: nil,
                time: entry.payload.time))
        return .membership(change)
    }

    private func recordEvent(_ event: Event) {
        eventWindow.append(event.windowBytes)
        tree.table.append(event, oldest: eventWindow.oldest)
    }

    private func applyV2Auth(_ entry: LogEntry) throws(StorageError) -> AppliedOutcome {
        guard let command = V2AuthCodec.decode(entry.payload) else {
            throw unsupportedFormat(of: entry, kind: "v2Auth")
        }
        let client = Requester(entry.payload.client)
        // Check again at apply time, where all members agree: the permission may have been revoked since the proposal.
        guard access.v2.isRoot(client.user) else { return .denied }
        let before = access
        switch access.v2.apply(command) {
        case .success(let outcome):
            if format >= FormatVersion.second {
                access.updateReaders(after: command, from: before.v2, at: Int64(clamping: tree.index))
            }
            if access != before { bufferAuthChange() }
            return .v2Auth(outcome)
        case .failure(let rejection): return .v2AuthRejected(rejection)
        }
    }

    private func bufferAuthChange() {
        tree.table.setAccess(access)
        sampler.invalidateAuthSum()
    }

    private func applyV3Auth(_ entry: LogEntry) throws(StorageError) -> AppliedOutcome {
        guard let command = V3AuthCodec.decode(entry.payload) else {
            throw unsupportedFormat(of: entry, kind: "v3Auth")
        }
        // A client that is logging in is not authenticated yet.
        if case .logIn = command { return .v3Auth(access.v3.apply(command)) }
        guard access.v3.isRoot(Requester(entry.payload.client).user) else { return .denied }
        let before = access.v3
        let result = access.v3.apply(command)
        guard access.v3 != before else { return .v3Auth(result) }
        if format >= FormatVersion.second { access.updateReaders(after: command, from: before, at: mvccStore.current) }
        bufferAuthChange()
        return .v3Auth(result)
    }

    private func isAllowed(_ command: MVCCCommand, _ payload: EntryPayload) throws(StorageError) -> Bool {
        // An entry without a client is internal.
        guard access.v3.isEnabled, !payload.client.isEmpty else { return true }
        let user = Requester(payload.client).user
        return try access.v3.allows(user, command) { (lease) throws(StorageError) in
            try deniedKey(ofLease: lease, to: user, .write).map { [$0] } ?? []
        }
    }

    /// Any key of a lease on which the user lacks the permission. It reads at most one row of each range that the user
    /// is granted.
    private func deniedKey(ofLease id: Int64, to user: AuthName?, _ permission: PermissionType) throws(StorageError)
        -> [UInt8]?
    {
        if access.v3.allows(user, permission, KeyRange([0], .open)) { return nil }
        var denied: [UInt8]?
        try mvccStore.table.visitKeys(ofLease: id, skipping: { access.v3.allowedRange(user, permission, around: $0) }) {
            key in
            denied = key
            return false
        }
        return denied
    }

    /// Rechecks the permission. The handler checked it before proposing, but possibly against older auth state.
    ///
    /// The entry does not record whether the key had a trailing slash, which patterns distinguish, so either form is
    /// accepted.
    private func isAllowed(_ command: Command, _ payload: EntryPayload) -> Bool {
        // An entry without a client is internal.
        guard access.v2.isEnabled, !payload.client.isEmpty else { return true }
        let user = Requester(payload.client).user
        return access.v2.allows(user, .write, command.path.bytes, recursive: command.isRecursive)
            || access.v2.allows(user, .write, command.path.bytes + [UInt8(ascii: "/")], recursive: command.isRecursive)
    }

    // MARK: Write buffers

    /// Whether `state.hash` still includes removed nodes or keys.
    package var isHashStale: Bool { tree.table.isHashStale || mvccStore.table.hasTombstones }
    /// Whether entries were applied since the last freeze.
    package var hasChanges: Bool { applied != frozenUpTo }
    /// Whether other work waits until those changes are in the file: comparing the members after a large deletion,
    /// freeing space after a compaction, forgetting, or making a snapshot that names a new member.
    package var hasPressingChanges: Bool { isHashStale || hasBufferedRemoval || tree.table.active.members != nil }
    package var isFlushing: Bool { tree.table.hasFrozen }
    package var bufferedChanges: Int { tree.table.active.count + mvccStore.table.active.changes.count }
    /// The approximate size of the changes that are applied but not yet committed to the state database.
    package var unflushedBytes: Int {
        bufferedBytes + (tree.table.frozen?.bytes ?? 0) + (mvccStore.table.frozen?.bytes ?? 0)
    }
    package var bufferedBytes: Int { tree.table.active.bytes + mvccStore.table.active.bytes }

    /// Marks a point at which the caller has checked the size of the write buffer. If it grows much before the next
    /// one, smaller deletions count as large too.
    package func beginBatch() { mvccStore.table.beginBatch() }

    /// Freezes the active write buffer and returns it for flushing; nil if it is empty or the previous flush is still
    /// running.
    package func freeze() -> WriteBuffer? {
        guard hasChanges, var buffer = tree.table.freeze(state) else { return nil }
        assert(
            flushed == frozenUpTo && frozenUpTo.index < applied.index, "write buffers follow each other without a gap")
        buffer.revisions = mvccStore.table.freeze()
        buffer.timeline = timeline
        frozenUpTo = applied
        hasBufferedRemoval = false
        return buffer
    }

    /// Records that the frozen buffer is committed. Returns it so that another thread can free it, which takes
    /// milliseconds.
    ///
    /// - Parameter removedHash: The result of `StateWriter.write`.
    package func completeFlush(removedHash: StateHash = StateHash()) -> WriteBuffer? {
        assert(isFlushing, "only a frozen write buffer is flushed")
        flushed = frozenUpTo
        var buffer = tree.table.dropFrozen(removedHash: removedHash)
        buffer?.revisions = mvccStore.table.dropFrozen()
        return buffer
    }

    /// Drops the key caches once a burst of changes has been flushed, and returns them to be freed. Nil if they are
    /// small or new changes are pending.
    package func dropCachesAfterBurst() -> (any Sendable)? {
        guard !hasChanges, !isFlushing else { return nil }
        tree.table.resetFilterIfFull()
        mvccStore.table.resetFilterIfFull()
        guard tree.table.cachedCount + mvccStore.table.cachedCount > Self.minBurstKeys else { return nil }
        let nodes = tree.table.dropCache()
        let keys = mvccStore.table.dropCache()
        return (nodes, keys)
    }

    private static let minBurstKeys = 1024

    /// Flushes the active write buffer on the calling thread.
    package func flush(to store: StateWriter) throws(StorageError) {
        guard let buffer = freeze() else { return }
        try reader.endRead()
        _ = completeFlush(removedHash: try store.write(buffer))
    }

    // MARK: MVCC store

    /// The current revision and the compaction revision.
    package var revisions: (current: Int64, compacted: Int64) { (mvccStore.current, mvccStore.compacted) }
    package var skippedRevisions: Range<Int64> { mvccStore.skipped }

    package var readableRevisions: ReadableRevisions { mvccStore.readableRevisions }
    var mvccTable: BufferedMVCCTable { mvccStore.table }

    /// Evaluates a range or a read-only transaction on this thread.
    package func read(_ operation: Operation) throws(StorageError) -> Result<OperationResult, MVCCError> {
        try reader.withSnapshot { () throws(StorageError) in try mvccStore.read(operation) }
    }

    /// The number of live keys.
    package func keyCount() throws(StorageError) -> Int64 {
        try mvccStore.table.count(in: KeyRange([], .open), at: nil)
    }

    package var leases: LeaseTable { mvccStore.table.leases.table }

    /// The TTL of a lease; nil if it does not exist.
    package func seconds(ofLease id: Int64) -> Int64? { mvccStore.table.grantedTTL(ofLease: id) }

    /// The keys attached to a lease, in byte order.
    package func keys(ofLease id: Int64) throws(StorageError) -> [[UInt8]] { try mvccStore.table.keys(ofLease: id) }

    /// Returns nil if the query asks for all keys, and they reach the limit.
    package func keys(for query: LeaseKeyQuery, below limit: RangeLimit = .none) throws(StorageError)
        -> [[UInt8]]?
    {
        switch query.selection {
        case .all: try mvccStore.table.keys(ofLease: query.lease, below: limit)
        case .anyDenied(let user, let permission):
            try deniedKey(ofLease: query.lease, to: user, permission).map { [$0] } ?? []
        }
    }

    /// The events in `ranges`, in order, for unsynced watchers. A revision is never split across calls.
    ///
    /// - Parameters:
    ///   - revision: The first revision. It must not be below the compaction revision, whose own changes are still
    ///     returned.
    ///   - upTo: The last revision. It must not be above the current one.
    ///   - maxChanges: A soft limit on the changes scanned, whether or not they match.
    ///   - maxBytes: A soft limit on the size of the result, exceeded by at most one revision.
    /// - Returns: The events, and the revision to resume from, which is `upTo + 1` at the end.
    package func changes(
        from revision: Int64, upTo: Int64, maxChanges: Int, maxBytes: Int, wantsPrevious: Bool, in ranges: [KeyRange]
    ) throws(StorageError) -> (events: [MVCCEvent], next: Int64) {
        let found = try mvccStore.table.changes(
            BufferedMVCCTable.RevisionRequest(
                first: revision, last: upTo, ranges: ranges, wantsPrevious: wantsPrevious,
                compacted: mvccStore.compacted,
                maxChanges: maxChanges,
                maxBytes: maxBytes))
        return (found.events, found.next)
    }

    /// Serves a catch-up query of unsynced watchers: the `changes` from `revision` towards the current one. If the
    /// watchers want previous values, applied events carry them from now on.
    ///
    /// - Parameters:
    ///   - pieceLimit: A revision that exceeds it is read by further calls, each with the `rest` of the last one as its
    ///     `cursor`.
    ///   - compacted: An earlier compaction revision to read at, if `isRetained` confirms that its rows still exist.
    package func catchUp(
        from revision: Int64, cursor: RevisionCursor?, in ranges: [KeyRange], wantsPrevious: Bool, maxChanges: Int,
        maxBytes: Int,
        pieceLimit: RangeLimit, compacted: Int64? = nil, isRetained: (Int64) -> Bool = { _ in false }
    ) throws(StorageError) -> RevisionChunk {
        if wantsPrevious { self.wantsPrevious = true }
        let first = cursor?.revision ?? revision
        return try mvccStore.table.changes(
            BufferedMVCCTable.RevisionRequest(
                first: first, last: cursor?.revision ?? mvccStore.current, ranges: ranges, wantsPrevious: wantsPrevious,
                compacted: compacted ?? mvccStore.compacted, maxChanges: maxChanges, maxBytes: maxBytes,
                pieceLimit: pieceLimit,
                cursor: cursor
            ), isRetained: isRetained)
    }

    // MARK: v2 events

    /// Finds the first retained event at or after `since` that matches a watch on `path`, as in etcd.
    package func searchEvents(of path: TreePath, recursive: Bool, since: UInt64) throws(StorageError) -> EventLookup {
        // Without a limit, the result is never nil.
        try searchEvents(of: path, recursive: recursive, since: since, maxEvents: .max) ?? .nothing
    }

    /// The same search, limited to `maxEvents` stored events. Nil if it reaches the limit without a result.
    package func searchEvents(of path: TreePath, recursive: Bool, since: UInt64, maxEvents: Int) throws(StorageError)
        -> EventLookup?
    {
        guard since <= tree.index else { return .nothing }
        guard since >= eventWindow.oldest else { return .cleared(oldest: eventWindow.oldest) }
        var found: Event?
        let table = tree.table
        let firstBufferedIndex = table.frozen?.events.first?.index ?? table.active.events.first?.index ?? tree.index + 1
        if since < firstBufferedIndex {
            var remaining = maxEvents
            found = try reader.firstEvent(of: path, recursive: recursive, from: since) { index in
                guard index < firstBufferedIndex, remaining > 0 else { return false }
                remaining -= 1
                return true
            }
            if found == nil, remaining == 0 { return nil }
        }
        for events in [table.frozen?.events ?? [], table.active.events] where found == nil {
            found = events.first { $0.index >= since && $0.matchesSearch(path: path, recursive: recursive) }
        }
        return found.map { .event($0) } ?? .nothing
    }
}

/// Prepares the reads that other threads run on their own connections.
extension StateMachine {
    /// The write buffers for a `RevisionReader`. They have at least the revision of the last `publish`.
    package var publishedBuffers: PublishedBuffers { mvccTable.published }

    /// Lets other threads read the revisions that are applied so far.
    package func publish() { mvccTable.publish() }

    /// The last revision that is flushed.
    package var storedRevision: Int64 { mvccTable.storedRevision }

    /// Whether a catch-up query starts in the file.
    package func isRevisionStored(from revision: Int64, cursor: RevisionCursor?) -> Bool {
        cursor?.revision ?? revision <= mvccTable.storedRevision
    }

    /// Like `catchUp`, but it ends with the last flushed revision, and leaves `self.wantsPrevious` to the caller.
    ///
    /// - Precondition: `isRevisionStored`.
    package func detachCatchUp(
        from revision: Int64, cursor: RevisionCursor?, in ranges: [KeyRange], wantsPrevious: Bool, maxChanges: Int,
        maxBytes: Int,
        pieceLimit: RangeLimit, compacted: Int64
    ) -> DetachedCatchUp {
        DetachedCatchUp(
            request: BufferedMVCCTable.RevisionRequest(
                first: cursor?.revision ?? revision, last: cursor?.revision ?? mvccTable.storedRevision, ranges: ranges,
                wantsPrevious: wantsPrevious, compacted: compacted, maxChanges: maxChanges, maxBytes: maxBytes,
                pieceLimit: pieceLimit, cursor: cursor))
    }

    package func learn(_ counts: BucketCounts) {
        if counts.isEmpty { return }
        mvccTable.learn(counts)
        publish()
    }

    /// The keys that the Bloom filter will load next, if they should be prefetched now.
    package func takeFilterReadAhead() -> (after: [UInt8], count: Int)? { mvccTable.existenceFilter.takeReadAhead() }
}
