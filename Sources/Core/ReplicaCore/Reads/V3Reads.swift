import Codec
import MVCC

/// All that a v3 read needs to know of the replica.
package struct ReadView: Sendable {
    /// The applied revisions, whose changes any thread can read.
    package let revisions: ReadableRevisions
    /// The reason why this member serves no read, if any.
    package let rejection: Unavailable?
    /// Whether this member is alone. Every write is then acknowledged only after a view that has it.
    package let isLinearizable: Bool
}

/// The surroundings of `V3Reads`.
package protocol V3ReadHost: AnyObject {
    /// At least as new as the replica was when the current request was sent, or when it completed the current
    /// `waitForReadIndex`.
    var readView: ReadView { get }
    /// See `Reads.waitForReadIndex`.
    func waitForReadIndex(completion: @escaping (Unavailable?) -> Void) -> RequestToken
    func withdraw(_ token: RequestToken)
    /// Runs the next step of a cursor that has begun, on any thread. Its result goes to `V3Reads.complete`, but not
    /// within this call.
    func startStep(of cursor: ReadCursor, number: UInt64, isFirst: Bool)
    /// Reports that the result of a step is no longer needed.
    func withdrawStep(_ number: UInt64)
}

/// The pending v3 reads of one event loop, which need not be the replica's. See docs/architecture/reads.md.
///
/// A read takes its revision from the `ReadView`, and goes straight to a thread that reads. It involves the replica
/// only for ReadIndex, which the reads of one tick share. Confined to its loop.
package final class V3Reads {
    private struct Read {
        let cursor: ReadCursor
        let completion: (MVCCResult<ReadPage>) -> Void
        var timing: RequestTiming
        /// Nil once its step has started.
        var group: Group?
    }

    /// The reads that wait for one read index.
    private final class Group {
        var numbers: [UInt64] = []
        /// Those that are not withdrawn.
        var waiting = 0
        var token = RequestToken.completed
    }

    private unowned let host: any V3ReadHost
    private let timers: any ReplicaTimers
    private var reads: [UInt64: Read] = [:]
    /// The group that has not asked for its index yet. A read may join no other, because its index must be from after
    /// its start.
    private var openGroup: Group?
    private var lastNumber: UInt64 = 0
    private var timing: RequestTiming?

    /// The reads of a group fail in one piece.
    private static let maxGroupSize = 64

    package init(host: any V3ReadHost, timers: any ReplicaTimers) {
        self.host = host
        self.timers = timers
    }

    /// The timing of the read whose completion handler is running. Only the first call returns it.
    package func takeTiming() -> RequestTiming? { timing.take() }

    /// Runs the next step of `cursor`. Unless `isSerializable` is set, it sees every write that was acknowledged before
    /// the call.
    package func read(
        _ cursor: ReadCursor, isSerializable: Bool, completion: @escaping (MVCCResult<ReadPage>) -> Void
    ) -> RequestToken {
        let view = host.readView
        if let reason = view.rejection {
            completion(.unavailable(reason))
            return .completed
        }
        lastNumber += 1
        let number = lastNumber
        let now = timers.monotonic
        if isSerializable || view.isLinearizable {
            reads[number] = Read(
                cursor: cursor, completion: completion, timing: RequestTiming(submitted: now, dispatched: now))
            startStep(of: cursor, number, in: view)
        } else {
            let group = joinGroup(number)
            reads[number] = Read(
                cursor: cursor, completion: completion, timing: RequestTiming(submitted: now, proposed: now),
                group: group)
        }
        return .v3Read(number)
    }

    private func startStep(of cursor: ReadCursor, _ number: UInt64, in view: ReadView) {
        let isFirst = !cursor.hasBegun
        cursor.begin(at: view.revisions)
        host.startStep(of: cursor, number: number, isFirst: isFirst)
    }

    package func complete(_ number: UInt64, _ result: MVCCResult<ReadPage>) {
        guard var read = reads.removeValue(forKey: number) else { return }
        read.timing.completed = timers.monotonic
        finish(read, host.readView.rejection.map { .unavailable($0) } ?? result)
    }

    private func finish(_ read: Read, _ result: MVCCResult<ReadPage>) {
        timing = read.timing
        read.completion(result)
        timing = nil
    }

    /// Drops a read whose client has left, without completing it.
    package func withdraw(_ number: UInt64) { _ = remove(number) }

    /// Fails all reads if the member has ceased to serve them, because their steps may wait for its disk for ever.
    package func handleNewView() {
        guard !reads.isEmpty, let reason = host.readView.rejection else { return }
        for number in reads.keys.sorted() { fail(number, reason) }
    }

    private func fail(_ number: UInt64, _ reason: Unavailable) {
        if let read = remove(number) { finish(read, .unavailable(reason)) }
    }

    private func remove(_ number: UInt64) -> Read? {
        guard let read = reads.removeValue(forKey: number) else { return nil }
        if let group = read.group {
            group.waiting -= 1
            if group.waiting == 0 { host.withdraw(exchange(&group.token, with: .completed)) }
        } else {
            host.withdrawStep(number)
        }
        return read
    }

    // MARK: ReadIndex

    private func joinGroup(_ number: UInt64) -> Group {
        let group = openGroup ?? Group()
        if openGroup == nil { timers.execute { [self] in requestReadIndex(for: group) } }
        group.numbers.append(number)
        group.waiting += 1
        openGroup = group.numbers.count < Self.maxGroupSize ? group : nil
        return group
    }

    private func requestReadIndex(for group: Group) {
        if openGroup === group { openGroup = nil }
        guard group.waiting > 0 else { return }
        group.token = host.waitForReadIndex { [self] in release(group, failure: $0) }
    }

    private func release(_ group: Group, failure: Unavailable?) {
        group.token = .completed
        let view = host.readView
        let now = timers.monotonic
        for number in group.numbers {
            if let reason = failure ?? view.rejection {
                fail(number, reason)
            } else if var read = reads[number] {
                read.group = nil
                read.timing.dispatched = now
                reads[number] = read
                startStep(of: read.cursor, number, in: view)
            }
        }
    }

    // MARK: HashKV

    /// Hashes the keys at one revision page by page, so that other requests are not delayed for long.
    package func hash(revision: Int64, completion: @escaping (MVCCResult<MVCCHash>) -> Void) {
        var request = RangeRequest(KeyRange([0], .open))
        request.revision = revision
        hashNextPage(ReadCursor(.range(request)), onto: nil, completion)
    }

    private func hashNextPage(
        _ cursor: ReadCursor, onto sum: KeyValueHash?, _ completion: @escaping (MVCCResult<MVCCHash>) -> Void
    ) {
        _ = read(cursor, isSerializable: true) { [self] found in
            var next: KeyValueHash?
            let result = found.compactMap { page -> MVCCHash? in
                // Nil if the cursor starts again.
                guard let compacted = cursor.revisions?.compacted else { return nil }
                var sum = sum ?? KeyValueHash(revision: cursor.oldestRevision)
                for case .range(let keys, _) in page.pieces { keys.keyValues.forEachBorrowed { sum.add($0) } }
                next = sum
                return page.isLast
                    ? MVCCHash(hash: sum.value, compacted: compacted, revision: cursor.oldestRevision) : nil
            }
            if let result { completion(result) } else { hashNextPage(cursor, onto: next, completion) }
        }
    }
}
