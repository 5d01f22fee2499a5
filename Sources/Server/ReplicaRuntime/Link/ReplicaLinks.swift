import NIOConcurrencyHelpers
import NIOCore
import ReplicaCore
import StorageFiles

extension NIOLock: HostLock {}
/// `@unchecked Sendable`: `ReplicaLinks` gives each one a lock before it makes the first link.
extension Guarded: @unchecked Sendable {}

/// The replica's side of all connection loops: runs their commands, publishes the view and sends the replies. Confined
/// to the replica's loop, which never waits for a connection loop.
///
/// Invariant: a reply is posted only after a view that is at least as new as the state that produced it has been
/// published.
final class ReplicaLinks {
    unowned let service: ReplicaService
    private let commands: LoopQueue<CommandBatch>
    private let published: PublishedView
    private var view: ReplicaView
    /// As of the last update.
    private var stamp: StateStamp?
    private var ends: [LinkEnd] = []
    let readCounts = NIOLockedValueBox(MVCCMetrics())
    private var isFlushScheduled = false
    /// Whether idle loops must look at the view too, because it may end their watches or reads.
    private var mustWakeAll = false

    /// Above this weight of queued commands, the connection loops wait for the replica, and so stop reading their
    /// sockets.
    private static let maxQueuedWeight = 8192

    init(_ service: ReplicaService) throws(StorageError) {
        self.service = service
        commands = try LoopQueue(to: service.loop, maxWeight: Self.maxQueuedWeight)
        view = ReplicaView(of: service, number: 0)
        published = PublishedView(view)
        service.replica.accounts.tokens.share(under: NIOLock())
        service.replica.reads.v2Cache.share(under: NIOLock())
        service.replica.observeUpdates { [weak self] in self?.handleUpdate() }
        commands.start { [weak self] in
            self?.runCommands()
            return false
        }
    }

    func add(_ loop: any EventLoop) throws(StorageError) -> ReplicaLink {
        let link = ReplicaLink(
            number: ends.count, loop: loop, commands: commands, replies: try LoopQueue(to: loop), view: published,
            tokens: service.replica.accounts.tokens, v2Cache: service.replica.reads.v2Cache,
            readCounts: readCounts, threads: service.queues.threads, survey: service.files.survey)
        ends.append(LinkEnd(self, replies: link.replies))
        return link
    }

    /// Keeps `receipt` until every connection loop has handled the replies so far.
    func forward(_ receipt: LoopMailbox.Receipt) {
        for end in ends { end.batch.receipts.append(receipt) }
        scheduleFlush()
    }

    private func runCommands() {
        service.loop.assertInEventLoop()
        let slice = TimeSlice()
        while !slice.isOver, let batch = commands.take() {
            let end = ends[batch.link]
            for command in batch.commands { end.run(command) }
        }
    }

    /// Runs before the update's messages leave for the peers. A client may hear of a new leader, of new permissions or
    /// of a write from another member, so those cannot wait for the end of the tick.
    private func handleUpdate() {
        let replica = service.replica
        let latest = replica.stamp
        guard exchange(&stamp, with: latest) != latest else { return }
        if replica.accounts.version != view.authVersion || replica.statistics.leader != view.status.leader
            || view.reads.isLinearizable && replica.node.hasPeers
        {
            publish()
        }
        scheduleFlush()
    }

    func publish() {
        let new = ReplicaView(of: service, number: view.number + 1)
        if new.authVersion != view.authVersion || new.status.leader != view.status.leader { mustWakeAll = true }
        if new.reads.rejection != view.reads.rejection { mustWakeAll = true }
        service.signal.hasNoLeader = new.status.leader == 0
        view = new
        published.publish(new)
    }

    func scheduleFlush() {
        if isFlushScheduled { return }
        isFlushScheduled = true
        service.loop.assumeIsolated().execute { [self] in
            isFlushScheduled = false
            publish()
            for end in ends { end.flush(evenIfEmpty: mustWakeAll) }
            mustWakeAll = false
        }
    }
}

/// The replica's side of one link: the requests that it may withdraw, and the replies of this tick. Confined to the
/// replica's loop.
final class LinkEnd {
    var batch = ReplyBatch()
    /// Finished backups that the connection loop has not released.
    var backups: [UInt64: BackupCopy] = [:]
    private(set) lazy var watches = ForwardedWatches(self)
    unowned let service: ReplicaService
    unowned let replica: Replica
    private unowned let links: ReplicaLinks
    private let replies: LoopQueue<ReplyBatch>
    private var tokens: [UInt64: RequestToken] = [:]
    /// The request that is being started, until it completes.
    private var starting: UInt64?

    fileprivate init(_ links: ReplicaLinks, replies: LoopQueue<ReplyBatch>) {
        self.links = links
        service = links.service
        replica = links.service.replica
        self.replies = replies
    }

    fileprivate func run(_ request: CommandBatch.Request) {
        switch request {
        case .call(let body): body(self)
        case .v2Write(let number, let command, let client):
            track(number) {
                replica.writes.propose(command, client: client) { [self] in
                    complete(.v2(number: number, $0, finish(number)))
                }
            }
        case .v3Write(let number, let command, let client):
            track(number) {
                replica.writes.propose(command, client: client) { [self] in
                    complete(.v3(number: number, $0, finish(number)))
                }
            }
        }
    }

    /// Starts a request, whose result goes to the completion handler that the proxy keeps under `number`.
    func start<Value: Sendable>(_ number: UInt64, _ begin: (LinkEnd, @escaping (Value) -> Void) -> RequestToken) {
        track(number) {
            begin(self) { [self] value in
                let timing = finish(number)
                reply(.call { $0.complete(number, with: value, timing) })
            }
        }
    }

    /// Keeps the token of a request until its `finish`, which may come before `begin` returns.
    private func track(_ number: UInt64, _ begin: () -> RequestToken) {
        starting = number
        let token = begin()
        if starting.take() != nil, token != .completed { tokens[number] = token }
    }

    private func finish(_ number: UInt64) -> RequestTiming? {
        if starting == number { starting = nil } else { tokens[number] = nil }
        return replica.takeTiming()
    }

    func withdraw(_ number: UInt64) {
        if let token = tokens.removeValue(forKey: number) { replica.withdraw(token) }
        // The result may be on its way, and the proxy will drop it.
        backups.removeValue(forKey: number)?.done()
    }

    func reply(_ reply: ReplyBatch.Reply) {
        if batch.replies.isEmpty { links.scheduleFlush() }
        batch.replies.append(reply)
    }

    private func complete(_ write: ReplyBatch.WriteResult) {
        reply(.write(batch.writes.count))
        batch.writes.append(write)
    }

    fileprivate func flush(evenIfEmpty: Bool) {
        guard evenIfEmpty || !batch.replies.isEmpty || !batch.receipts.isEmpty else { return }
        watches.endBatch()
        let counts = (replies: batch.replies.count, writes: batch.writes.count)
        replies.post(exchange(&batch, with: ReplyBatch()))
        batch.replies.reserveCapacity(min(counts.replies, 64))
        batch.writes.reserveCapacity(min(counts.writes, 64))
    }
}
