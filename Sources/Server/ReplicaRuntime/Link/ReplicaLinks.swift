import NIOConcurrencyHelpers
import NIOCore
import ReplicaCore
import StorageFiles

extension NIOLock: HostLock {}
/// `@unchecked Sendable`: `ReplicaLinks` gives each one a lock before it makes the first link.
extension Guarded: @unchecked Sendable {}

/// The replica's side of all connection loops: runs their commands, publishes the view and sends the replies. Confined to the
/// replica's loop, which never waits for a connection loop.
///
/// Invariant: a reply is posted only after a view that is at least as new as the state that produced it has been published.
final class ReplicaLinks {
    unowned let service: ReplicaService
    private let commands: LoopQueue<CommandBatch>
    private let published: PublishedView
    private var view: ReplicaView
    private var ends: [LinkEnd] = []
    private var isFlushScheduled = false
    /// Whether idle loops must look at the view too, because it may end their watches.
    private var mustWakeAll = false

    /// Above this weight of queued commands, the connection loops wait for the replica, and so stop reading their sockets.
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
            threads: service.queues.threads, storeLimit: service.files.storeLimit)
        ends.append(LinkEnd(self, replies: link.replies))
        return link
    }

    /// Keeps `receipt` until every connection loop has handled the replies so far.
    func forward(_ receipt: LoopMailbox.Receipt) {
        for end in ends { end.batch.receipts.append(receipt) }
        scheduleFlush()
    }

    private func runCommands() {
        let slice = TimeSlice()
        while !slice.isOver, let batch = commands.take() {
            let end = ends[batch.link]
            for command in batch.commands { command(end) }
        }
    }

    /// Runs before the update's messages leave for the peers. A client may hear of a new leader or of new permissions from
    /// another member, so those cannot wait for the end of the tick.
    private func handleUpdate() {
        if service.replica.accounts.version != view.authVersion || service.replica.statistics.leader != view.status.leader {
            publish()
        }
        scheduleFlush()
    }

    func publish() {
        let new = ReplicaView(of: service, number: view.number + 1)
        if new.authVersion != view.authVersion || new.status.leader != view.status.leader { mustWakeAll = true }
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

/// The replica's side of one link: the requests that it may withdraw, and the replies of this tick. Confined to the replica's loop.
final class LinkEnd {
    var batch = ReplyBatch()
    /// Finished backups that the connection loop has not released.
    var backups: [UInt64: BackupCopy] = [:]
    private(set) lazy var watches = ForwardedWatches(self)
    private unowned let links: ReplicaLinks
    private let replies: LoopQueue<ReplyBatch>
    private var tokens: [UInt64: RequestToken] = [:]
    /// The request that is being started, until it completes.
    private var starting: UInt64?

    fileprivate init(_ links: ReplicaLinks, replies: LoopQueue<ReplyBatch>) {
        self.links = links
        self.replies = replies
    }

    var service: ReplicaService { links.service }
    var replica: Replica { service.onLoop }

    /// Starts a request, whose result goes to the completion handler that the proxy keeps under `number`.
    func start<Value: Sendable>(_ number: UInt64, _ begin: (LinkEnd, @escaping (Value) -> Void) -> RequestToken) {
        starting = number
        let token = begin(self) { [self] value in
            if starting == number { starting = nil } else { tokens[number] = nil }
            let timing = replica.takeTiming()
            reply(.call { $0.complete(number, with: value, timing) })
        }
        if starting.take() != nil, token != .completed { tokens[number] = token }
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

    fileprivate func flush(evenIfEmpty: Bool) {
        guard evenIfEmpty || !batch.replies.isEmpty || !batch.receipts.isEmpty else { return }
        watches.endBatch()
        replies.post(batch)
        batch = ReplyBatch()
    }
}
