import Auth
import Glibc
import History
import NIOCore
import ReplicaCore
import ReplicaRuntime
import Synchronization
import V2Store

/// An in-memory replica: the real v2 store over a memory table, applied synchronously, with history and watchers.
///
/// Confined to its event loop, like the real one.
final class FakeReplica: ReplicaBackend {
    private struct Listing: Hashable {
        let path: TreePath
        let isRecursive: Bool
    }

    private struct Watcher {
        let sink: any WatchSink
        let isStream: Bool
        let path: TreePath
        let since: UInt64
    }

    var tree = KeyTree(table: MemoryNodeTable(), index: 3)
    var statusNow: () -> Int64 = { 1_533_219_966_728_999_386 }
    var members = [
        MemberRecord(
            id: 0xce2a_822c_ea30_bfca, name: "default", peerURLs: ["http://localhost:2380"],
            clientURLs: ["http://localhost:2379"])
    ]
    var storeStatistics = StoreStatistics()
    var counters = ReplicaCounters()
    var peers: [PeerRecord] = []
    var leader: UInt64 = 0xce2a_822c_ea30_bfca
    var isDiskFull = false
    /// If set, every write and quorum read fails with this reason.
    var unavailable: Unavailable?
    /// If not nil, writes queue here until `applyHeld` is called.
    var held: [() -> Void]?
    private(set) var withdrawn: Set<RequestToken> = []
    var backupResult: Result<BackupCopy, Unavailable> = .failure(.stopped)
    private(set) var cachedListingCount = 0
    var clients: [[UInt8]] = []
    /// Called with each v2 command before it is applied.
    var onApply: ((Command) -> Void)?
    /// Runs a query on a member's files. If nil, queries fail as on a replica that has not started.
    var runInspection: (((Inspection) -> Void) -> Void)?

    let store = FakeStore()
    private var raftIndex: UInt64 = 4
    private var history: [SharedEvent] = []
    private var index = WatchIndex<UInt64>()
    private var watched = WatchedPaths()
    private var watchers: [UInt64: Watcher] = [:]
    private var lastWatcher: UInt64 = 0
    private var cachedListings: [Listing: ByteBuffer] = [:]
    private let maxV2Events = 1000

    var watcherCount: Int { watchers.count }

    var origin: ResponseOrigin { status.origin }

    var status: ReplicaStatus {
        var status = ReplicaStatus()
        status.memberID = 0xce2a_822c_ea30_bfca
        status.clusterID = 0x7e27_652122e8b2ae
        status.name = "default"
        status.leader = leader
        status.isLeader = leader == status.memberID
        status.fault = isDiskFull ? .diskFull : nil
        status.startTime = 1_533_219_900_000_000_000
        status.leaderSince = 1_533_219_901_500_000_000
        status.term = 2
        status.appliedTerm = 2
        status.commitIndex = raftIndex
        status.appliedIndex = raftIndex
        status.keysIndex = tree.index
        status.clusterVersion = "3.4.0"
        status.now = statusNow()
        return status
    }

    @discardableResult
    func propose(_ command: Command, client: [UInt8], completion: @escaping (ProposalResult) -> Void) -> RequestToken {
        clients.append(client)
        if let unavailable {
            completion(.unavailable(unavailable))
            return .completed
        }
        guard held != nil else {
            apply(command, completion)
            return .completed
        }
        let token = RequestToken.proposal(UInt64(clients.count))
        held?.append { [self] in if !withdrawn.contains(token) { apply(command, completion) } }
        return token
    }

    func withdraw(_ token: RequestToken) { withdrawn.insert(token) }

    func applyHeld() {
        let waiting = held ?? []
        held = nil
        for work in waiting { work() }
    }

    private func apply(_ command: Command, _ completion: (ProposalResult) -> Void) {
        var command = command
        command.startTTL(at: statusNow())
        onApply?(command)
        raftIndex += 1
        cachedListings = [:]
        switch tree.apply(command, at: statusNow(), watched: watched) {
        case .success(let event):
            completion(.applied(event))
            publish([event])
        case .failure(let error): completion(.rejected(error, index: tree.index))
        }
    }

    /// Expires keys, as the leader does twice a second.
    func expire() {
        guard !tree.table.due(at: statusNow()).isEmpty else { return }
        raftIndex += 1
        cachedListings = [:]
        let events = tree.expire(at: statusNow(), watched: watched)
        storeStatistics.expires += UInt64(events.count)
        publish(events)
    }

    private func publish(_ events: [Event]) {
        for event in events {
            let shared = SharedEvent(event)
            history.append(shared)
            if history.count > maxV2Events { history.removeFirst(history.count - maxV2Events) }
            for (id, isTwice) in index.watchers(of: event) {
                guard let watcher = watchers[id], event.index >= watcher.since else { continue }
                watcher.sink.push(shared, twice: isTwice)
                watcher.sink.flushEvents()
                if !watcher.isStream { cancel(WatchToken(id)) }
            }
        }
    }

    var isQuarantined: Bool { false }
    var quarantinedMembers: [UInt64] { [] }
    func takeTiming() -> RequestTiming? { nil }
    /// If not nil, bulk work queues here.
    var heldBulkWork: [() -> Void]?
    func scheduleBulkWork(_ body: @escaping () -> Void) { if heldBulkWork?.append(body) == nil { body() } }

    func runHeldBulkWork() { for body in heldBulkWork.take() ?? [] { body() } }
    func refreshStatistics(completion: @escaping () -> Void) { completion() }

    func cached(_ path: TreePath, recursive: Bool) -> CachedRead? {
        if let body = cachedListings[Listing(path: path, isRecursive: recursive)] { return .listing(body) }
        switch tree.get(path, recursive: recursive) {
        case .success(.file(let node)): return .file(node)
        case .success(.directory): return nil
        case .failure(let error): return .rejected(error)
        }
    }

    /// Listings with more nodes than this are returned as a file.
    var maxListingNodes = Int.max

    @discardableResult
    func read(
        _ path: TreePath, recursive: Bool, quorum: Bool, encoder: (any ListingEncoding)?,
        completion: @escaping (ReadResult) -> Void
    ) -> RequestToken {
        if quorum, held != nil {
            held?.append { [self] in
                _ = read(path, recursive: recursive, quorum: true, encoder: encoder, completion: completion)
            }
            return .read(0)
        }
        if quorum, let unavailable {
            completion(ReadResult(.unavailable(unavailable), index: 0))
            return .completed
        }
        switch tree.get(path, recursive: recursive) {
        case .success(.directory(let node, let lines)) where lines.count > maxListingNodes:
            let encoder = encoder as? any ListingEncoding<ByteBuffer>
            let outcome =
                encoder.map { ReadResult.Outcome.listed(file(node, at: path, lines, $0)) } ?? .rejected(.notAFile(path))
            completion(ReadResult(outcome, index: tree.index))
        case .success(let reading): completion(ReadResult(.found(reading), index: tree.index))
        case .failure(let error): completion(ReadResult(.rejected(error), index: tree.index))
        }
        return .completed
    }

    private func file(
        _ node: TreeNode?, at path: TreePath, _ lines: [ListedNode], _ encoder: any ListingEncoding<ByteBuffer>
    ) -> ListingFile {
        var encoder = encoder
        var body = ByteBuffer()
        encoder.begin(node, at: path, into: &body)
        for line in lines { encoder.add(line, into: &body) }
        encoder.end(into: &body)
        var name = Array("/tmp/listing-XXXXXX".utf8CString)
        let descriptor = mkstemp(&name)
        unlink(name)
        let count = body.withUnsafeReadableBytes { write(descriptor, $0.baseAddress, $0.count) }
        precondition(count == body.readableBytes, "cannot write the listing file")
        return ListingFile(descriptor: descriptor, size: UInt64(count)) { [released] in
            released.count.add(1, ordering: .relaxed)
        }
    }

    let released = ReleaseCounter()

    func cacheListing(_ body: ByteBuffer, path: TreePath, recursive: Bool) {
        cachedListingCount += 1
        cachedListings[Listing(path: path, isRecursive: recursive)] = body
    }

    func watch(_ path: TreePath, recursive: Bool, isStream: Bool, since: UInt64, sink: any WatchSink) -> WatchToken {
        lastWatcher += 1
        let token = WatchToken(lastWatcher)
        let oldest = history.first?.event.index ?? tree.index
        if since > 0, since < oldest, since <= tree.index {
            sink.cleared(oldest: oldest, index: tree.index)
            return token
        }
        sink.started(index: tree.index)
        if since > 0, since <= tree.index {
            let past = history.first { event in
                event.event.index >= since && event.event.matchesSearch(path: path, recursive: recursive)
            }
            if let past {
                sink.push(past, twice: false)
                sink.flushEvents()
                return token
            }
        }
        watchers[token.number] = Watcher(sink: sink, isStream: isStream, path: path, since: since)
        index.register(token.number, path: path, recursive: recursive)
        watched.add(path)
        storeStatistics.watchers = UInt64(watchers.count)
        return token
    }

    func cancel(_ token: WatchToken) {
        guard let watcher = watchers.removeValue(forKey: token.number) else { return }
        index.unregister(token.number)
        watched.remove(watcher.path)
        storeStatistics.watchers = UInt64(watchers.count)
    }

    private(set) var startingMembers = 0

    /// Validates member changes, but applies them only to learners.
    func change(_ change: MemberChange, completion: @escaping (MemberChangeResult) -> Void) {
        if case .add(_, true) = change { startingMembers += 1 }
        switch change {
        case .add(let urls, _) where members.contains(where: { !Set($0.peerURLs).isDisjoint(with: urls) }):
            completion(.urlExists)
        case .add: completion(.rejected("etcdserver: this version does not support member changes"))
        case .remove(let id), .update(let id, _):
            guard let member = members.first(where: { $0.id == id }) else { return completion(.unknown) }
            if member.isLearner {
                members.removeAll { $0.id == id }
                if case .update(_, let urls) = change {
                    members.append(MemberRecord(id: id, name: "", peerURLs: urls, clientURLs: [], isLearner: true))
                }
                return completion(.done(nil))
            }
            if case .update(_, member.peerURLs) = change { return completion(.done(nil)) }
            completion(.rejected("etcdserver: this version does not support member changes"))
        }
    }

    var authStores = AuthStores() { didSet { authVersion += 1 } }
    private(set) var authVersion: UInt64 = 0
    var isV2AuthEnabled: Bool { authStores.v2.isEnabled }
    var onAuthChange: (() -> Void)?

    func changeV2Auth(_ command: V2AuthCommand, client: [UInt8], completion: @escaping (V2AuthChangeResult) -> Void) {
        clients.append(client)
        switch authStores.v2.apply(command) {
        case .success(let outcome):
            onAuthChange?()
            completion(.done(outcome))
        case .failure(let error): completion(.rejected(error))
        }
    }

    var tokens: [[UInt8]: AuthName] = [:]
    /// Unless nil, changes are collected here and not applied.
    var heldV3AuthChanges: [(V3AuthChangeResult) -> Void]?

    func changeV3Auth(_ command: V3AuthCommand, client: [UInt8], completion: @escaping (V3AuthChangeResult) -> Void) {
        if heldV3AuthChanges != nil { return heldV3AuthChanges?.append(completion) ?? () }
        clients.append(client)
        if case .logIn = command {
        } else {
            guard v3AuthStore.isRoot(Requester(client).user) else { return completion(.denied) }
        }
        switch authStores.v3.apply(command) {
        case .success(let outcome):
            if case .loggedIn(let user, let digest) = outcome { tokens[digest] = user.name }
            onAuthChange?()
            completion(.done(outcome))
        case .failure(let error): completion(.rejected(error))
        }
    }

    var followers: [FollowerRecord]? { leader == status.memberID ? [] : nil }
    var appendCounts: (received: UInt64, sent: UInt64) { (0, 0) }

    func stop() {
        for watcher in watchers.values { watcher.sink.ended() }
        watchers = [:]
    }

    @discardableResult
    func backup(completion: @escaping (Result<BackupCopy, Unavailable>) -> Void) -> RequestToken {
        completion(backupResult)
        return .completed
    }
}

/// Counts the listing files that have been released.
final class ReleaseCounter: Sendable {
    let count = Atomic<Int>(0)
}

extension FakeReplica: AuthBackend {
    var v3AuthStore: V3AuthStore { authStores.v3 }
    var isV3AuthEnabled: Bool { authStores.v3.isEnabled }
    var appliedIndex: UInt64 { status.appliedIndex }
    func user(ofToken digest: [UInt8]) -> AuthName? { tokens[digest].flatMap { authStores.v3.user($0)?.name } }
}

extension FakeReplica: InspectionBackend {
    var archiverStatus: ArchiverStatus { ArchiverStatus() }

    func inspect(_ work: @escaping @Sendable (Inspection) -> Void) -> (@Sendable () -> Void)? {
        guard let runInspection else { return nil }
        runInspection(work)
        return {}
    }
}
