import Auth
import NIOCore
import ReplicaCore

/// Presents the replica to the client APIs on a connection loop. Confined to that loop.
///
/// Calls travel to the replica in one batch per tick, and their results come back in the replica's order. Properties come from a
/// view, which changes only in `withLatestView`, and so never in the middle of a handler.
package final class ReplicaProxy {
    package var onAuthChange: (() -> Void)?
    package var onV3AuthChange: (() -> Void)?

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

    /// Counts a batch as this many commands more, so that few batches of large requests can be queued.
    private static let batchWeight = 64

    private final class Completion<Value> {
        let run: (Value) -> Void

        init(_ run: @escaping (Value) -> Void) { self.run = run }
    }

    /// Called once for a link, on its loop.
    package init(_ link: ReplicaLink) {
        self.link = link
        view = link.view.latest
        link.replies.start { [self] in deliverReplies() }
        // For periodic work on an idle loop, such as the automatic compaction.
        let proxy = NIOLoopBound(self, eventLoop: link.loop)
        link.loop.scheduleRepeatedTask(initialDelay: .seconds(1), delay: .seconds(1)) { _ in proxy.value.withLatestView {} }
    }

    /// Adopts the latest view, ends the watches that have lost their permission in it, and runs `body`.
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
        guard new.authVersion != old.authVersion else { return }
        if new.authStore.v3 != old.authStore.v3 { onV3AuthChange?() }
        onAuthChange?()
    }

    /// Handles the replies that the replica has posted so far.
    package func deliverReplies() {
        let batches = link.replies.takeAll()
        // After taking them, so that the view is at least as new as each.
        withLatestView { for batch in batches { deliver(batch) } }
    }

    private func deliver(_ batch: ReplyBatch) {
        let v2Events = batch.v2Events.map { SharedEvent($0) }
        let v3Events = batch.v3Events.map { SharedMVCCEvent($0) }
        var last: (positions: Range<Int>, events: [SharedMVCCEvent]) = (0..<0, [])
        func events(at positions: Range<Int>) -> [SharedMVCCEvent] {
            if positions != last.positions { last = (positions, batch.v3Positions[positions].map { v3Events[$0] }) }
            return last.events
        }
        for reply in batch.replies {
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
        withExtendedLifetime(batch.receipts) {}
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
            let batch = CommandBatch(link: link.number, commands: commands)
            commands = []
            link.commands.post(batch, weight: batch.commands.count + Self.batchWeight)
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
