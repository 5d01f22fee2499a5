import Auth
import DequeModule
import NIOCore
import ReplicaCore

/// Presents the replica to the client APIs on a connection loop. Confined to that loop.
///
/// Calls travel to the replica in one batch per tick, and their results come back in the replica's order. Properties come from a
/// view, which changes only in `withLatestView`, and so never in the middle of a handler.
package final class ReplicaProxy {
    package var onAuthChange: (() -> Void)?

    let link: ReplicaLink
    let watches = ProxiedWatches()
    private(set) var view: ReplicaView
    /// As of the last `refreshStatistics`.
    var statistics = ReplicaStatistics()
    /// The timing of the request whose completion handler is running.
    var timing: RequestTiming?
    /// The index of the v2 read whose completion handler is running.
    var readIndex: UInt64 = 0
    private var commands: [CommandBatch.Command] = []
    /// A `Completion` for each call in progress.
    private var completions: [UInt64: AnyObject] = [:]
    private var lastNumber: UInt64 = 0
    private var isViewInUse = false
    /// The rest of a batch of replies. Returns whether it has finished within the slice.
    private var delivery: ((TimeSlice) -> Bool)?
    private var bulkWork = Deque<() -> Void>()
    /// Those of the batch that is being delivered. Bulk work keeps them, because it may hold the batch's results.
    private var receipts: [LoopMailbox.Receipt] = []
    /// The end of the last slice, if that left work.
    private var yieldTime: NIODeadline?

    /// Counts a tick as this many commands more, so that few ticks with large requests can be queued.
    private static let batchWeight = 64
    private static let maxBatchCount = 16
    private static let maxSlice = TimeAmount.milliseconds(50)

    private final class Completion<Value> {
        let run: (Value) -> Void

        init(_ run: @escaping (Value) -> Void) { self.run = run }
    }

    /// Called once for a link, on its loop.
    package init(_ link: ReplicaLink) {
        self.link = link
        view = link.view.latest
        link.replies.start { [self] in runSlice() }
        // For periodic work on an idle loop, such as the automatic compaction.
        let proxy = NIOLoopBound(self, eventLoop: link.loop)
        link.loop.scheduleRepeatedTask(initialDelay: .seconds(1), delay: .seconds(1)) { _ in proxy.value.withLatestView {} }
    }

    /// Adopts the latest view, reports a change of permissions, and runs `body`.
    ///
    /// Bytes from a client's socket must be handled this way, after they were read. A request then sees everything that any loop
    /// had acknowledged when it was sent.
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
    }

    package func scheduleBulkWork(_ body: @escaping () -> Void) {
        bulkWork.append { [receipts] in withExtendedLifetime(receipts, body) }
        link.replies.wake()
    }

    /// Returns whether work is left.
    private func runSlice() -> Bool {
        // A backlog gets as much time as the sockets have just had, or a burst of handshakes would starve the responses.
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
        while let next = delivery.take() ?? link.replies.take().map(makeDelivery) {
            // After taking the batch, so that the view is at least as new.
            withLatestView { if !next(slice) { delivery = next } }
            if delivery != nil { return false }
        }
        return true
    }

    private func makeDelivery(of batch: ReplyBatch) -> (TimeSlice) -> Bool {
        let v2Events = batch.v2Events.map { SharedEvent($0) }
        let v3Events = batch.v3Events.map { SharedMVCCEvent($0) }
        var last: (positions: Range<Int>, events: [SharedMVCCEvent]) = (0..<0, [])
        func events(at positions: Range<Int>) -> [SharedMVCCEvent] {
            if positions != last.positions { last = (positions, batch.v3Positions[positions].map { v3Events[$0] }) }
            return last.events
        }
        func deliver(_ reply: ReplyBatch.Reply) {
            switch reply {
            case .call(let body): body(self)
            case .v2Event(let watch, let event, let isTwice): watches.push(v2Events[event], to: watch, twice: isTwice)
            case .v2Flush(let watch): watches.v2[watch]?.sink.flushEvents()
            case .v3Events(let stream, let watch, let positions, let revision):
                watches.streams[stream]?.events(events(at: positions), watch: watch, revision: revision)
            case .v3Hold(let stream, let watch, let positions): watches.streams[stream]?.hold(events(at: positions), watch: watch)
            case .v3Flush(let stream): watches.streams[stream]?.sink.flush()
            }
        }
        var rest = batch.replies.indices
        return { [self] slice in
            receipts = batch.receipts
            defer { receipts = [] }
            while !slice.isOver, let next = rest.popFirst() { deliver(batch.replies[next]) }
            return rest.isEmpty
        }
    }

    // MARK: Calls

    func newNumber() -> UInt64 {
        lastNumber += 1
        return lastNumber
    }

    func send(_ command: @escaping CommandBatch.Command) {
        link.loop.assertInEventLoop()
        commands.append(command)
        guard commands.count == 1 else { return }
        link.loop.assumeIsolated().execute { [self] in
            for start in stride(from: 0, to: commands.count, by: Self.maxBatchCount) {
                let batch = CommandBatch(link: link.number, commands: commands[start...].prefix(Self.maxBatchCount))
                link.commands.post(batch, weight: batch.commands.count + (start == 0 ? Self.batchWeight : 0))
            }
            commands = []
        }
    }

    /// Runs `begin` on the replica's loop, and `completion` here with its result.
    @discardableResult
    func call<Value: Sendable>(
        number: UInt64? = nil, _ completion: @escaping (Value) -> Void,
        _ begin: @escaping @Sendable (LinkEnd, @escaping (Value) -> Void) -> RequestToken
    ) -> RequestToken {
        let number = number ?? newNumber()
        completions[number] = Completion(completion)
        send { $0.start(number, begin) }
        return .proxied(number)
    }

    /// A `call` that cannot be withdrawn.
    func ask<Value: Sendable>(
        _ completion: @escaping (Value) -> Void, _ begin: @escaping @Sendable (LinkEnd, @escaping (Value) -> Void) -> Void
    ) {
        call(completion) { end, done in
            begin(end, done)
            return .completed
        }
    }

    func complete<Value>(_ number: UInt64, with value: Value, _ timing: RequestTiming?) {
        guard let completion = completions.removeValue(forKey: number) as? Completion<Value> else { return }
        self.timing = timing
        completion.run(value)
        self.timing = nil
    }

    package func withdraw(_ token: RequestToken) {
        guard case .proxied(let number) = token, completions.removeValue(forKey: number) != nil else { return }
        send { $0.withdraw(number) }
    }
}
