import Access
import Keyspace
import Raft
import Revisions
import Wire

/// What one entry did when it was applied.
package enum AppliedOutcome: Sendable {
    /// An empty entry, or one that changed nothing a client could see.
    case nothing
    case event(Event)
    case refused(Refusal, index: UInt64)
    case expired([Event])
    case membership(MembershipChange)
    /// The change did nothing, here and on every other member.
    case membershipRefused(MembershipChange, MembershipRefusal)
    case access(AccessOutcome)
    case accessRefused(AccessRefusal)
    /// A change of the store with revisions: what it answers, what has changed, and the revision that the store is at then.
    case revisions(Result<RevisionOutcome, RevisionRefusal>, events: [RevisionEvent], revision: Int64)
    case rangeAccess(Result<RangeAccessOutcome, RangeAccessRefusal>)
    /// A change of keys that its user had no right to any more when its turn came.
    case denied
}

/// Applies entries of the log to the key tree and the membership: the one place where it is done, for the server, the
/// offline tool and the simulator. The same entries give the same state, byte for byte; the only time it knows is the entry's.
///
/// Confined to one thread.
package final class EntryApplier {
    package private(set) var tree: KeyTree<LayeredTable>
    package private(set) var applied: LogPosition
    /// Ordered by id; removed ones too.
    package private(set) var members: [Member] { didSet { sampler.noteMembersChanged() } }
    package private(set) var clusterVersion: String
    package private(set) var access: AccessState
    package var watched = WatchedPaths()
    /// Somebody watches the store with revisions and wants to know what was there before each change.
    package var wantsPrevious = false
    /// The upper 16 bits of what this member's clients have asked for: nobody else is told here what the ranges of a transaction find. Nil: all are.
    package var requestsBegin: UInt64?
    private var revisionStore: RevisionStore<LayeredRevisions>
    private var time: Int64
    private var sampler = DigestSampler()
    private let file: TreeReader
    /// The events that are kept, in the file or in layers.
    package private(set) var history: HistoryWindow
    private var frozenUpTo: LogPosition
    /// The file has everything up to here.
    package private(set) var stored: LogPosition
    /// Nothing expires before this; nil: nothing ever.
    package private(set) var earliestExpiration: Int64?

    /// Starts from what `file` holds.
    ///
    /// - Parameter countedMax: from larger subtrees that are removed, `state.hash` still counts the stored nodes until the layer is written, so
    ///   that their removal takes no time here; nil: it is always right.
    package init(
        file: TreeReader, historyEvents: Int, historyBytes: Int = HistoryWindow.bytesMaxDefault, countedMax: Int? = nil
    ) throws(StorageError) {
        let state = try file.state()
        let table = LayeredTable(file: file, hash: state.hash, countedMax: countedMax)
        revisionStore = RevisionStore(
            table: try LayeredRevisions(file: file, state.revisions), current: state.revisions.current,
            compacted: state.revisions.compacted)
        tree = KeyTree(table: table, index: state.keysIndex)
        applied = state.applied
        frozenUpTo = state.applied
        stored = state.applied
        time = state.time
        clusterVersion = state.clusterVersion
        members = try file.members()
        access = try file.access()
        history = try file.history(eventsMax: historyEvents, bytesMax: historyBytes, keysIndex: state.keysIndex)
        earliestExpiration = try file.earliestExpiration()
        self.file = file
    }

    package var state: TreeState {
        var hash = tree.table.hash
        hash.add(revisionStore.table.hash)
        var state = TreeState(applied: applied, time: time, keysIndex: tree.index, hash: hash, clusterVersion: clusterVersion)
        state.revisions = RevisionCounters(current: revisionStore.current, compacted: revisionStore.compacted, change: revisionStore.table.change)
        return state
    }

    /// Applies the entry that follows `applied`.
    package func apply(_ entry: LogEntry) throws(StorageError) -> AppliedOutcome {
        precondition(entry.index == applied.index.next, "apply: entries follow each other")
        let outcome: AppliedOutcome
        switch EntryKind(rawValue: entry.payload.kind) {
        case .empty:
            let refusal = AlarmRefusal.refusal(of: entry.payload)
            outcome = refusal.map { .revisions(.failure($0), events: [], revision: revisionStore.current) } ?? .nothing
        case .keys: outcome = try applyKeys(entry)
        case .membership: outcome = try applyMembership(entry)
        case .access: outcome = try applyAccess(entry)
        case .revisions: outcome = try applyRevisions(entry)
        case .rangeAccess: outcome = try applyRangeAccess(entry)
        case nil:
            throw .refused("log index \(entry.index) is of kind \(entry.payload.kind), which this version does not know")
        }
        applied = entry.position
        if entry.payload.time != 0 { time = entry.payload.time }
        if DigestSampler.isSampled(entry.index), let digest = currentDigest() { sampler.keep(digest) }
        return outcome
    }

    /// Recent digests of the state in ascending order, for comparison with other members. The cost does not depend on the data.
    package func digests() -> [StateDigest] {
        let current = currentDigest()
        return sampler.digests(with: current)
    }

    /// Nil while the hash still counts removed nodes: for how long depends on this member's disk.
    private func currentDigest() -> StateDigest? {
        guard !isHashLate else { return nil }
        var digest = StateDigest(position: applied)
        (digest.revision, digest.compacted, digest.keysIndex) = (revisionStore.current, revisionStore.compacted, tree.index)
        digest.keys = tree.table.hash
        digest.keys.add(revisionStore.table.hash)
        digest.leases = revisionStore.table.leasesSum
        sampler.complete(&digest, access: access, members: members)
        return digest
    }

    private func applyKeys(_ entry: LogEntry) throws(StorageError) -> AppliedOutcome {
        guard let command = CommandCodec.decode(entry.payload) else {
            throw .refused("log index \(entry.index) is a keys entry of a form that this version does not know")
        }
        // No member proposes one, and the file has no place for its node.
        guard command.path.isRoot || command.path.bytes.first == UInt8(ascii: "/") else {
            throw .refused("log index \(entry.index) is a keys entry whose path does not begin with a slash")
        }
        guard isAllowed(command, entry.payload) else { return .denied }
        if command.operation == .expire {
            let events = try tree.expire(at: entry.payload.time, watched: watched)
            for event in events { keep(event) }
            tree.table.noteExpired(upTo: entry.payload.time)
            earliestExpiration = try tree.table.earliestExpiration()
            return .expired(events)
        }
        switch try tree.apply(command, at: entry.payload.time, watched: watched) {
        case .success(let event):
            keep(event)
            if let expiration = event.node.expiration {
                earliestExpiration = min(earliestExpiration ?? expiration, expiration)
            }
            return .event(event)
        case .failure(let refusal): return .refused(refusal, index: tree.index)
        }
    }

    private func applyRevisions(_ entry: LogEntry) throws(StorageError) -> AppliedOutcome {
        guard let command = RevisionCodec.decode(entry.payload) else {
            throw .refused("log index \(entry.index) is a revisions entry of a form that this version does not know")
        }
        guard try isAllowed(command, entry.payload) else { return .denied }
        revisionStore.table.time = entry.payload.time
        revisionStore.table.client = entry.payload.client
        let isAwaited = requestsBegin.map { $0 == entry.payload.request >> 48 } ?? true
        let applied = try revisionStore.apply(command, wantsPrevious: wantsPrevious, wantsRanges: isAwaited)
        return .revisions(applied.outcome, events: applied.events, revision: revisionStore.current)
    }

    private func applyMembership(_ entry: LogEntry) throws(StorageError) -> AppliedOutcome {
        guard let change = MembershipCodec.decode(entry.payload) else {
            throw .refused("log index \(entry.index) is a membership entry of a form that this version does not know")
        }
        if let refusal = MembershipRules.refusal(of: change, in: members) { return .membershipRefused(change, refusal) }
        // The leader had a reason of its own, or looked at members that are not these, which would be its mistake: in either case
        // Raft has not counted the change anywhere, so it must not happen.
        guard !MembershipCodec.isVoid(entry.payload) else {
            return .membershipRefused(change, MembershipRules.refusalOfSpelling(change, in: members) ?? .notNow)
        }
        members = MembershipRules.applying(change, to: members)
        if case .clusterVersion(let version) = change { clusterVersion = version }
        tree.table.setMembers(members)
        // Not part of that store.
        if case .alarm = change { return .membership(change) }
        // etcd keeps its bookkeeping in the same store, so it moves the index and takes a place in the history.
        let index = tree.skipIndex()
        keep(
            Event(
                .cluster, index: index, path: .root,
                node: TreeNode(isDirectory: true, created: index, modified: index), previous: nil, time: entry.payload.time))
        return .membership(change)
    }

    private func keep(_ event: Event) {
        history.append(event.historyBytes)
        tree.table.append(event, oldest: history.oldest)
    }

    private func applyAccess(_ entry: LogEntry) throws(StorageError) -> AppliedOutcome {
        guard let command = AccessCodec.decode(entry.payload) else {
            throw .refused("log index \(entry.index) is an access entry of a form that this version does not know")
        }
        let client = Requester(entry.payload.client)
        // Looked at once more here, where all members see the same: the right may have been taken meanwhile.
        guard access.isRoot(client.user) else { return .denied }
        let before = access
        switch access.apply(command) {
        case .success(let outcome):
            if access != before { storeAccess() }
            return .access(outcome)
        case .failure(let refusal): return .accessRefused(refusal)
        }
    }

    private func storeAccess() {
        tree.table.setAccess(access)
        sampler.noteAccessChanged()
    }

    private func applyRangeAccess(_ entry: LogEntry) throws(StorageError) -> AppliedOutcome {
        guard let command = RangeAccessCodec.decode(entry.payload) else {
            throw .refused("log index \(entry.index) is a rangeAccess entry of a form that this version does not know")
        }
        // Whoever logs in is nobody yet.
        if case .logIn = command { return .rangeAccess(access.ranges.apply(command)) }
        guard access.ranges.isRoot(Requester(entry.payload.client).user) else { return .denied }
        let before = access.ranges
        let result = access.ranges.apply(command)
        if access.ranges != before { storeAccess() }
        return .rangeAccess(result)
    }

    private func isAllowed(_ command: RevisionCommand, _ payload: EntryPayload) throws(StorageError) -> Bool {
        // What has no client is the cluster's own.
        guard access.ranges.isEnabled, !payload.client.isEmpty else { return true }
        return try access.ranges.allows(Requester(payload.client).user, command) { (lease) throws(StorageError) in try keys(ofLease: lease) }
    }

    /// The door has looked already; but what a member knows when it is asked may be older than this entry.
    ///
    /// The entry no longer tells whether the key was sent with a slash at its end, which patterns distinguish: either will do.
    private func isAllowed(_ command: Command, _ payload: EntryPayload) -> Bool {
        // What has no client is the cluster's own.
        guard access.isEnabled, !payload.client.isEmpty else { return true }
        let user = Requester(payload.client).user
        return access.allows(user, .write, command.path.bytes, recursive: command.isRecursive)
            || access.allows(user, .write, command.path.bytes + [UInt8(ascii: "/")], recursive: command.isRecursive)
    }


    // MARK: Layers

    /// Entries were applied since the last freeze.
    package var isHashLate: Bool { tree.table.isHashLate }
    package var hasChanges: Bool { applied != frozenUpTo }
    package var isWriting: Bool { tree.table.hasFrozen }
    package var gatheredChanges: Int { tree.table.current.count + revisionStore.table.current.changes.count }
    /// Roughly what is applied and not yet committed to the file.
    package var bytesUnwritten: Int { gatheredBytes + (tree.table.frozen?.bytes ?? 0) + (revisionStore.table.frozen?.bytes ?? 0) }
    package var gatheredBytes: Int { tree.table.current.bytes + revisionStore.table.current.bytes }

    /// What is to be written next; nil when there is nothing, or the last layer is still being written.
    package func freeze() -> TreeLayer? {
        guard hasChanges, var layer = tree.table.freeze(state) else { return nil }
        layer.revisions = revisionStore.table.freeze()
        frozenUpTo = applied
        return layer
    }

    /// The layer that `freeze` gave out is committed. Returns what is no longer needed: freeing it takes milliseconds.
    ///
    /// - Parameter counted: what `TreeStore.write` has returned.
    package func written(counted: StateHash = StateHash()) -> TreeLayer? {
        stored = frozenUpTo
        var layer = tree.table.dropFrozen(counted: counted)
        layer?.revisions = revisionStore.table.dropFrozen()
        return layer
    }

    /// After a burst of changes: what memory knows of them stands in the file now. Nil when it is little, or when more has come.
    package func forgetBurst() -> (any Sendable)? {
        guard !hasChanges, !isWriting else { return nil }
        tree.table.renewStoredKeys()
        revisionStore.table.renewStoredKeys()
        guard tree.table.remembered + revisionStore.table.remembered > Self.burst else { return nil }
        let (nodes, keys) = (tree.table.forget(), revisionStore.table.forget())
        return (nodes, keys)
    }

    private static let burst = 1024

    /// Writes everything gathered, on this thread.
    package func flush(to store: TreeStore) throws(StorageError) {
        guard let layer = freeze() else { return }
        try file.release()
        _ = written(counted: try store.write(layer))
    }

    // MARK: The store with revisions

    /// The newest revision, and the one that was compacted last.
    package var revisions: (current: Int64, compacted: Int64) { (revisionStore.current, revisionStore.compacted) }

    /// Answers a range, or a transaction that writes nothing.
    ///
    /// Returns nil when it would have to look at more than `keysMax` keys, or its response needs more than `maxBytes`.
    package func read(
        _ operation: Operation, keysMax: Int = .max, maxBytes: Int = .max
    ) throws(StorageError) -> Result<OperationResult, RevisionRefusal>? {
        let table = revisionStore.table
        (table.keysLeft, isCountUnderWay) = (keysMax, false)
        // A single range can be asked for again when more is counted; of a transaction all ranges are to be answered at one go.
        if case .range = operation, keysMax < .max { table.stretchesLeft = keysMax / Int(table.stretches.keysEach) * Self.countingIsQuicker }
        defer { (table.keysLeft, table.stretchesLeft) = (.max, .max) }
        let result = try file.atOneMoment { () throws(StorageError) in try revisionStore.read(operation, maxBytes: maxBytes) }
        isCountUnderWay = table.stretchesLeft < 0
        return table.keysLeft < 0 || isCountUnderWay ? nil : result
    }

    /// The last `read` came to nothing because too many keys were to be counted: a part of them is now, and it may be tried again at once.
    package private(set) var isCountUnderWay = false
    /// So many times than looking at each key.
    private static let countingIsQuicker = 8

    /// A part of a longer read.
    package func states(in range: KeyRange, at revision: Int64, limit: RangeLimit, withValues: Bool) throws(StorageError) -> [KeyValue] {
        try revisionStore.table.states(in: range, at: revision, limit: limit, withValues: withValues)
    }

    /// A part of a longer count, and the key to go on from; nil: it was all.
    package func count(in range: KeyRange, at revision: Int64, keysMax: Int) throws(StorageError) -> (count: Int64, next: [UInt8]?) {
        try revisionStore.table.countPiece(of: range, at: revision, keysMax: keysMax)
    }

    /// How many keys there are.
    package func keyCount() throws(StorageError) -> Int64 { try revisionStore.table.count(in: KeyRange([], .open), at: nil) }

    /// Ordered by id.
    package var leases: [(id: Int64, seconds: Int64)] { revisionStore.table.leases }

    package var leaseCheckpoint: LeaseCheckpoint { revisionStore.table.leaseCheckpoint }

    /// Nil: there is no such lease.
    package func seconds(ofLease id: Int64) -> Int64? { revisionStore.table.seconds(ofLease: id) }

    /// Ordered by their bytes.
    package func keys(ofLease id: Int64) throws(StorageError) -> [[UInt8]] { try revisionStore.table.keys(ofLease: id) }

    /// What has changed in some ranges, in order, for watches that are behind. No revision is parted.
    ///
    /// - Parameters:
    ///   - revision: the first one; not below the compacted one, whose own changes are still told.
    ///   - upTo: the last one, not above the newest.
    ///   - changesMax: how many changes are looked at, wanted or not, or a few more.
    ///   - bytesMax: how much is given back, or a revision more.
    /// - Returns: the events, and the revision to go on from: `upTo + 1` when nothing is left.
    package func changes(
        from revision: Int64, upTo: Int64, changesMax: Int, bytesMax: Int, wantsPrevious: Bool, in ranges: [KeyRange]
    ) throws(StorageError) -> (events: [RevisionEvent], next: Int64) {
        try revisionStore.table.changes(
            LayeredRevisions.HistoryRequest(
                first: revision, last: upTo, ranges: ranges, wantsPrevious: wantsPrevious, compacted: revisionStore.compacted, changesMax: changesMax,
                bytesMax: bytesMax))
    }

    // MARK: The past

    package enum Past: Sendable {
        /// The first event from the index on that the watcher asked for.
        case event(Event)
        /// Nothing kept matches; wait.
        case nothing
        case cleared(oldest: UInt64)
    }

    /// Looks for the first kept event at or after `since` that a watch of `path` asks for (v2-keys.md §13, The past).
    package func past(of path: TreePath, recursive: Bool, since: UInt64) throws(StorageError) -> Past {
        // Without a limit there is an answer.
        try past(of: path, recursive: recursive, since: since, eventsMax: .max) ?? .nothing
    }

    /// The same; nil when no more than `eventsMax` events of the file may be looked at, and that does not tell.
    package func past(of path: TreePath, recursive: Bool, since: UInt64, eventsMax: Int) throws(StorageError) -> Past? {
        guard since <= tree.index else { return .nothing }
        guard since >= history.oldest else { return .cleared(oldest: history.oldest) }
        var found: Event?
        func look(_ event: Event) -> Bool {
            guard event.matchesHistory(path: path, recursive: recursive) else { return true }
            found = event
            return false
        }
        let table = tree.table
        let inMemory = table.frozen?.events.first?.index ?? table.current.events.first?.index ?? tree.index + 1
        if since < inMemory {
            var left = eventsMax
            try file.events(from: since) { event in
                guard event.index < inMemory, left > 0 else { return false }
                left -= 1
                return look(event)
            }
            if found == nil, left == 0 { return nil }
        }
        for events in [table.frozen?.events ?? [], table.current.events] where found == nil {
            for event in events where event.index >= since { if !look(event) { break } }
        }
        return found.map { .event($0) } ?? .nothing
    }
}
