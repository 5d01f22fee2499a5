import Codec
import MVCC
import Raft
import ReplicaCore
import StorageFiles

/// The MVCC part of the workload: half of the clients' keys, background writes to many keys at once, and watchers.
extension World {
    static let watchers = 3

    /// Whether the key is in the MVCC store, as every second one is.
    static func isMVCCKey(_ key: String) -> Bool { (key.utf8.last ?? 0) % 2 == 0 }

    /// A compare-and-swap becomes a transaction, so transactions are part of the linearizability check.
    func mvccCommand(_ action: KeyOperation.Action, _ key: String) -> MVCCCommand? {
        let range = KeyRange(Array(key.utf8))
        func put(_ value: String) -> Operation { .put(PutRequest(key: range.start, value: Workload.bytes(of: value))) }
        switch action {
        case .read: return nil
        case .set(let value): return .operation(put(value))
        case .compareAndSwap(let previous, let value):
            let compare = Compare(range, .equal, .value(Workload.bytes(of: previous)))
            return .operation(
                .txn(Txn(compares: [compare], success: [put(value)], failure: [.range(RangeRequest(range))])))
        case .delete: return .operation(.delete(DeleteRequest(range)))
        }
    }

    /// Returns the outcome as a client sees it, or nil if the result is not that of a client's write.
    static func outcome(of result: Result<MVCCOutcome, MVCCError>) -> KeyOperation.Outcome? {
        guard case .success(.operation(let result)) = result else { return nil }
        switch result {
        case .range: return nil
        case .put: return .done
        case .deleted(let count, _): return count > 0 ? .done : .rejected
        case .txn(let succeeded, _): return succeeded ? .done : .rejected
        }
    }

    // MARK: Multi-key commands

    /// Proposes commands that no client waits for. All members must compute the same results. Occasionally there are
    /// enough in a short time that group commit delays a batch.
    func proposeRandomMVCCCommands(on member: SimulatedMember) {
        let isBurst = settings.bytesPerSecond == nil && random.happens(10)
        for number in 0..<(isBurst ? 8 : 1) {
            let command = drawCommand()
            member.loop.run(after: number < 4 ? 0 : random.below(UInt64(10_000))) {
                _ = $0.replica.writes.propose(command, client: []) { _ in }
            }
        }
    }

    /// Starts a read that no client waits for. `SimulatedReads` compares its result with the model.
    func readRandomRange(on member: SimulatedMember) {
        var request = RangeRequest(KeyRange(drawKey(), random.pick([.single, .open, .before(drawKey())])))
        request.limit = Int64(random.below(4))
        request.isCountOnly = random.happens(20)
        if random.happens(40) { request.revision = checks.revisions.current - Int64(random.below(20)) }
        if random.happens(30) { request.order = .descending }
        if random.happens(30) { request.target = random.pick([.version, .created, .modified, .value]) }
        var operation = Operation.range(request)
        if random.happens(20) {
            let compare = Compare(KeyRange(drawKey(), .before(drawKey())), .greater, .version(Int64(random.below(3))))
            operation = .txn(
                Txn(compares: [compare], success: [operation], failure: [.range(RangeRequest(KeyRange(drawKey())))]))
        }
        readPages(of: ReadCursor(operation), on: member)
    }

    private func readPages(of cursor: ReadCursor, on member: SimulatedMember) {
        _ = member.reads.pending.read(cursor, isSerializable: true) { [unowned self, weak member] result in
            guard case .done(let page, _) = result, !page.isLast else { return }
            count("resumed reads")
            member?.loop.run(after: 0) { self.readPages(of: cursor, on: $0) }
        }
    }

    private func drawKey() -> [UInt8] { Array("x\(random.below(8))".utf8) }

    private func drawPut(_ key: [UInt8]) -> Operation {
        var request = PutRequest(
            key: key, value: [UInt8](repeating: UInt8(ascii: "y"), count: random.below(settings.maxValueBytes)))
        if random.happens(30) { request.lease = Int64(1 + random.below(3)) }
        request.wantsPrevious = random.happens(30)
        return .put(request)
    }

    private func drawCommand() -> MVCCCommand {
        let lease = Int64(1 + random.below(3))
        switch random.below(10) {
        case 0: return .grant(lease: lease, seconds: Int64(1 + random.below(5)))
        case 1: return .revoke(leases: [lease, 2], isExpiry: false)
        case 2: return .compact(revision: checks.revisions.current - Int64(random.below(60)))
        case 3: return .operation(.delete(DeleteRequest(KeyRange(drawKey(), .before(drawKey())))))
        case 4: return .operation(drawPut(drawKey()))
        default:
            let one = drawKey()
            let other = drawKey()
            let compare = Compare(
                KeyRange(one), random.pick([.greater, .less]),
                .modified(checks.revisions.current - Int64(random.below(20))))
            var inner = Txn(compares: [Compare(KeyRange(other), .equal, .version(0))])
            inner.success = [.range(RangeRequest(KeyRange(one, .open)))]
            if one != other { inner.failure = [drawPut(other)] }
            return .operation(
                .txn(
                    Txn(
                        compares: [compare], success: [drawPut(one), .txn(inner)],
                        failure: [.delete(DeleteRequest(KeyRange(one, .before(other))))])))
        }
    }

    // MARK: History

    /// Reads the next part of the history directly from the state of a random member, even one that serves no clients.
    func watch(_ number: Int) {
        defer { schedule(after: isQuiet ? 60_000_000 : random.skewed(10_000...5_000_000), .watch(number)) }
        let members = runningMembers.filter { $0.pausedUntil <= now && $0.isStateOpen && $0.loop.host.reference == nil }
        guard !members.isEmpty else { return }
        step(random.pick(members).process) { (member: SimulatedMember) throws(StorageError) in
            let (current, compacted) = member.stateMachine.revisions
            let next = watchersNext[number]
            // This member may lag behind the one that served the previous request.
            guard next <= current else { return }
            if next < compacted { count("watches of a compacted revision") }
            let first = max(next, compacted)
            let range =
                number == 0 ? KeyRange([], .open) : KeyRange(Array("x\(number)".utf8), .before(Array("x6".utf8)))
            let withPrevious = random.happens(50)
            let found = try member.stateMachine.changes(
                from: first, upTo: current, maxChanges: 1 + random.below(50), maxBytes: 1 + random.below(5000),
                wantsPrevious: withPrevious, in: [range])
            checks.checkWatchEvents(
                found.events, from: first, next: found.next, in: range, withPrevious: withPrevious,
                compacted: compacted,
                by: member.id)
            watchersNext[number] = found.next
            count("MVCC history queries")
        }
    }
}
