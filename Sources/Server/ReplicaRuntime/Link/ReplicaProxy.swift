import MVCC
import NIOCore
import Primitives
import ReplicaCore
import V2Store

/// Presents the replica to the client APIs on a connection loop. Confined to that loop.
///
/// Calls travel to the replica in one batch per tick, and their results come back in the replica's order. Properties
/// come from a view, which changes only in `withLatestView`, and so never in the middle of a handler.
package final class ReplicaProxy {
    package var onAuthChange: (() -> Void)?
    /// Receives each new value of `ReplicaStatus.isOutOfService`, before the errors that it causes are delivered.
    package var onServiceChange: ((Bool) -> Void)?

    let link: ReplicaLink
    let watches = ProxiedWatches()
    private(set) lazy var reads = ProxiedReads(self)
    private(set) var view: ReplicaView
    /// As of the last `refreshStatistics`.
    var statistics = ReplicaStatistics()
    /// The timing of the request whose completion handler is running.
    var timing: RequestTiming?
    /// The index of the v2 read whose completion handler is running.
    var readIndex: UInt64 = 0
    private var commands: [CommandBatch.Request] = []
    private var completions: [UInt64: Completion] = [:]
    private var lastNumber: UInt64 = 0
    private var isViewInUse = false
    /// The rest of a batch of replies.
    private var delivery: Delivery?
    private let bulkWork = WorkQueue<() -> Void>()
    /// Those of the batch that is being delivered. Bulk work keeps them, because it may hold the batch's results.
    private var receipts: [LoopMailbox.Receipt] = []
    /// The end of the last slice, if that left work.
    private var yieldTime: NIODeadline?

    /// Counts a tick as this many commands more, so that few ticks with large requests can be queued.
    private static let batchWeight = 64
    private static let maxBatchCount = 16
    private static let maxSlice = TimeAmount.milliseconds(50)

    /// The completion handler of a request in progress.
    private enum Completion {
        case v2Write((ProposalResult) -> Void)
        case v3Write((MVCCResult<MVCCOutcome>) -> Void)
        /// A `Handler`.
        case call(AnyObject)
    }

    private final class Handler<Value> {
        let run: (Value) -> Void

        init(_ run: @escaping (Value) -> Void) { self.run = run }
    }

    /// A batch of replies, with its events in the form that this loop's watchers share.
    private struct Delivery {
        let batch: ReplyBatch
        let v2Events: [SharedEvent]
        private let v3Events: [SharedMVCCEvent]
        var rest: Range<Int>
        private var last: (positions: Range<Int>, events: [SharedMVCCEvent]) = (0..<0, [])

        init(_ batch: ReplyBatch) {
            self.batch = batch
            v2Events = batch.v2Events.map { SharedEvent($0) }
            v3Events = batch.v3Events.map { SharedMVCCEvent($0) }
            rest = batch.replies.indices
        }

        mutating func events(at positions: Range<Int>) -> [SharedMVCCEvent] {
            if positions != last.positions { last = (positions, batch.v3Positions[positions].map { v3Events[$0] }) }
            return last.events
        }
    }

    /// Called once for a link, on its loop.
    package init(_ link: ReplicaLink) {
        self.link = link
        view = link.view.latest
        link.replies.start { [self] in runSlice() }
        // For periodic work on an idle loop, such as the automatic compaction.
        let proxy = NIOLoopBound(self, eventLoop: link.loop)
        link.loop.scheduleRepeatedTask(initialDelay: .seconds(1), delay: .seconds(1)) { _ in
            proxy.value.withLatestView {}
        }
    }

    /// Adopts the latest view, reports a change of permissions, and runs `body`.
    ///
    /// Bytes from a client's socket must be handled this way, after they were read. A request then sees everything that
    /// any loop had acknowledged when it was sent.
    package func withLatestView(_ body: () -> Void) {
        // After a failed write, SwiftNIO reads the socket's remaining input in the middle of a handler.
        if isViewInUse { return body() }
        isViewInUse = true
        if let new = link.view.view(newerThan: view) { adopt(new) }
        body()
        isViewInUse = false
    }

    private func adopt(_ new: ReplicaView) {
        let old = view
        view = new
        if new.authVersion != old.authVersion { onAuthChange?() }
        if new.status.isOutOfService != old.status.isOutOfService { onServiceChange?(new.status.isOutOfService) }
        reads.pending.handleNewView()
    }

    package func scheduleBulkWork(_ body: @escaping () -> Void) {
        bulkWork.append { [receipts] in withExtendedLifetime(receipts, body) }
        link.replies.wake()
    }

    /// Returns whether work is left.
    private func runSlice() -> Bool {
        // A backlog gets as much time as the sockets have just had, or a burst of handshakes would starve the
        // responses.
        let length = yieldTime.map { min(.now() - $0, Self.maxSlice) } ?? .zero
        let isDone = deliverReplies(within: TimeSlice(max(length, TimeSlice.standard)))
        let slice = TimeSlice(length)
        repeat { bulkWork.popFirst().map(withLatestView) } while !slice.isOver && !bulkWork.isEmpty
        yieldTime = isDone && bulkWork.isEmpty ? nil : .now()
        return yieldTime != nil
    }

    /// Handles the last replies of a replica that has stopped.
    package func deliverReplies() { while !deliverReplies(within: TimeSlice()) {} }

    private func deliverReplies(within slice: TimeSlice) -> Bool {
        while var next = delivery.take() ?? link.replies.take().map(Delivery.init) {
            // After taking the batch, so that the view is at least as new.
            withLatestView {
                receipts = next.batch.receipts
                while !slice.isOver, let position = next.rest.popFirst() {
                    deliver(next.batch.replies[position], of: &next)
                }
                receipts = []
            }
            guard next.rest.isEmpty else {
                delivery = next
                return false
            }
        }
        return true
    }

    private func deliver(_ reply: ReplyBatch.Reply, of delivery: inout Delivery) {
        switch reply {
        case .call(let body): body(self)
        case .write(let position): complete(delivery.batch.writes[position])
        case .page(let number, let result): reads.complete(number, result)
        case .v2Event(let watch, let event, let isTwice):
            watches.push(delivery.v2Events[event], to: watch, twice: isTwice)
        case .v2Flush(let watch): watches.v2[watch]?.sink.flushEvents()
        case .v3Events(let stream, let watch, let positions, let revision):
            watches.streams[stream]?.events(delivery.events(at: positions), watch: watch, revision: revision)
        case .v3Hold(let stream, let watch, let positions):
            watches.streams[stream]?.hold(delivery.events(at: positions), watch: watch)
        case .v3Flush(let stream): watches.streams[stream]?.sink.flush()
        }
    }

    private func complete(_ write: ReplyBatch.WriteResult) {
        switch write {
        case .v2(let number, let result, let timing):
            if case .v2Write(let run) = completions.removeValue(forKey: number) { withTiming(timing) { run(result) } }
        case .v3(let number, let result, let timing):
            if case .v3Write(let run) = completions.removeValue(forKey: number) { withTiming(timing) { run(result) } }
        }
    }

    // MARK: Calls

    func newNumber() -> UInt64 {
        lastNumber += 1
        return lastNumber
    }

    func send(_ call: @escaping CommandBatch.Call) { enqueue(.call(call)) }

    private func enqueue(_ request: consuming CommandBatch.Request) {
        link.loop.assertInEventLoop()
        commands.append(request)
        guard commands.count == 1 else { return }
        link.loop.assumeIsolated().execute { [self] in
            for start in stride(from: 0, to: commands.count, by: Self.maxBatchCount) {
                let batch = CommandBatch(link: link.number, commands: commands[start...].prefix(Self.maxBatchCount))
                link.commands.post(batch, weight: batch.commands.count + (start == 0 ? Self.batchWeight : 0))
            }
            let count = commands.count
            commands = []
            commands.reserveCapacity(min(count, Self.maxBatchCount))
        }
    }

    /// Runs `begin` on the replica's loop, and `completion` here with its result.
    @discardableResult
    func call<Value: Sendable>(
        number: UInt64? = nil, _ completion: @escaping (Value) -> Void,
        _ begin: @escaping @Sendable (LinkEnd, @escaping (Value) -> Void) -> RequestToken
    ) -> RequestToken {
        let number = number ?? newNumber()
        completions[number] = .call(Handler(completion))
        send { $0.start(number, begin) }
        return .proxied(number)
    }

    /// A `call` that cannot be withdrawn.
    func ask<Value: Sendable>(
        _ completion: @escaping (Value) -> Void,
        _ begin: @escaping @Sendable (LinkEnd, @escaping (Value) -> Void) -> Void
    ) {
        call(completion) { end, done in
            begin(end, done)
            return .completed
        }
    }

    func complete<Value>(_ number: UInt64, with value: Value, _ timing: RequestTiming?) {
        guard case .call(let handler) = completions.removeValue(forKey: number) else { return }
        withTiming(timing) { (handler as? Handler<Value>)?.run(value) }
    }

    private func withTiming(_ timing: RequestTiming?, _ body: () -> Void) {
        self.timing = timing
        body()
        self.timing = nil
    }

    @discardableResult
    package func propose(_ command: Command, client: [UInt8], completion: @escaping (ProposalResult) -> Void)
        -> RequestToken
    {
        let number = newNumber()
        completions[number] = .v2Write(completion)
        enqueue(.v2Write(number: number, command, client: client))
        return .proxied(number)
    }

    @discardableResult
    package func propose(
        _ command: MVCCCommand, client: [UInt8], completion: @escaping (MVCCResult<MVCCOutcome>) -> Void
    ) -> RequestToken {
        let number = newNumber()
        completions[number] = .v3Write(completion)
        enqueue(.v3Write(number: number, command, client: client))
        return .proxied(number)
    }

    package func withdraw(_ token: RequestToken) {
        if case .v3Read(let number) = token { return reads.pending.withdraw(number) }
        guard case .proxied(let number) = token, completions.removeValue(forKey: number) != nil else { return }
        send { $0.withdraw(number) }
    }
}
