import Ctl
import EtcdProto
import FoundationEssentials
import History
import InspectCtl
import SwiftProtobuf

/// Writes v3 keys in transactions that compare each key's modification revision, which is 0 for an absent key.
final class V3Writer: GuardedWriter {
    private static let maxKnownLeases = 100_000
    private static let maxInterruptions = 10

    private let cluster: TargetCluster
    /// For one transaction, which may be much larger than an ordinary call.
    private let timeout: Duration
    private let restoresExpired: Bool
    private var batcher = TransactionBatcher()
    /// Whether each lease existed when the server was last asked.
    private var knownLeases: [Int64: Bool] = [:]
    private(set) var revisions: [Int64] = []
    private(set) var wasInterrupted: Bool = false
    /// A revision from before the next transaction.
    private var lastRevision: Int64?
    /// The transactions in a row whose outcome was unknown.
    private var interruptions: Int = 0

    private var client: V3.Client { cluster.client }

    init(_ cluster: TargetCluster, restoresExpired: Bool = false) {
        self.cluster = cluster
        timeout = cluster.connection.queryTimeout
        self.restoresExpired = restoresExpired
    }

    func liveLeases(among leases: Set<Int64>) async throws -> Set<Int64> {
        if knownLeases.count > Self.maxKnownLeases { knownLeases = [:] }
        for lease in leases where knownLeases[lease] == nil {
            knownLeases[lease] = try await client.call(.leaseTimeToLive, .with { $0.id = lease }).ttl >= 0
        }
        return leases.filter { knownLeases[$0] == true }
    }

    func write(_ step: WriteStep, report: (WriteStep) -> Void) async throws {
        batcher.add(step)
        while let batch = batcher.next(isLast: false) { try await commit(batch, report) }
    }

    func finish(report: (WriteStep) -> Void) async throws {
        while let batch = batcher.next(isLast: true) { try await commit(batch, report) }
    }

    /// Writes all steps or none. In the second case, it reports the steps that are in the way and queues the others
    /// again.
    private func commit(_ batch: [WriteStep], _ report: (WriteStep) -> Void) async throws {
        let before: Int64 = if let lastRevision { lastRevision } else { try await cluster.revision(waiting: timeout) }
        let response: Etcdserverpb_TxnResponse
        do {
            response = try await client.call(.transaction, Self.transaction(batch), timeout: timeout)
        } catch let error as V3.CallError where error.hasTooManyOperations && batch.count > 1 {
            return batcher.handleTooManyOperations(in: batch)
        } catch let error as V3.CallError where error.isOversize {
            return batch.count > 1 ? batcher.handleTooManyBytes(in: batch) : report(batch[0].with(.tooLarge))
        } catch V3.CallError.rejected(let code, let message) where message == "etcdserver: requested lease not found" {
            guard try await handleEndedLeases(in: batch, report) else {
                throw V3.CallError.rejected(code: code, message: message)
            }
            return
        } catch let error as V3.CallError where error.isTransient && error != .deadlineExceeded {
            interruptions += 1
            wasInterrupted = true
            guard interruptions < Self.maxInterruptions, try await findOutcome(of: batch, sentAfter: before, report)
            else { throw error }
            return
        }
        interruptions = 0
        lastRevision = response.header.revision
        guard response.succeeded else { return try await handleChangedKeys(in: batch, response, report) }
        revisions.append(response.header.revision)
        for step in batch { report(step.with(.written)) }
    }

    /// Reports the steps of a transaction that has had no response, or queues them again. Returns false if nothing shows
    /// whether it was applied.
    private func findOutcome(of batch: [WriteStep], sentAfter revision: Int64, _ report: (WriteStep) -> Void)
        async throws -> Bool
    {
        // All reads are of one revision, because the transaction may still be applied between them.
        let now: Int64 = try await cluster.revision(waiting: timeout)
        let states: [[UInt8]: KeyState] = try await cluster.states(of: batch.map(\.key), at: now)
        let untouched: [WriteStep] = batch.filter { states[$0.key]?.modified ?? 0 == Self.expectedRevision($0) }
        // A transaction is atomic, so one key that it has not touched speaks for all.
        var isLost: Bool = untouched.contains { $0.current != nil }
        // An absent one may have been deleted again.
        if !isLost, let witness = untouched.first {
            guard
                let created = now == revision
                    ? [] : await cluster.created(among: [witness.key], after: revision, upTo: now)
            else { return false }
            isLost = created.isEmpty
        }
        guard !isLost else {
            batcher.putBack(batch)
            return true
        }
        let isAtTarget: (WriteStep) -> Bool = { KeyState.isAt(states[$0.key], target: $0.target) }
        // The revision of a deletion cannot be read, so such a transaction counts as that of an earlier run.
        let written: Int64? = batch.filter(isAtTarget).compactMap { states[$0.key]?.modified }.min()
        if let written { revisions.append(written) }
        for step in batch { report(step.with(!isAtTarget(step) ? .conflict : written == nil ? .unchanged : .written)) }
        return true
    }

    private func handleChangedKeys(
        in batch: [WriteStep], _ response: Etcdserverpb_TxnResponse, _ report: (WriteStep) -> Void
    ) async throws {
        let revisions = response.responses.map { $0.responseRange.kvs.first?.modRevision ?? 0 }
        guard revisions.count == batch.count, revisions != batch.map(Self.expectedRevision) else {
            throw V3.CallError.invalidResponse("a transaction failed, but its response shows no changed key")
        }
        var unchanged: [WriteStep] = []
        for (step, revision) in zip(batch, revisions) {
            if revision == Self.expectedRevision(step) {
                unchanged.append(step)
                continue
            }
            // The change may be the last transaction of a run that was killed.
            let found = try await client.call(.range, .with { $0.key = Data(step.key) }).kvs.first
            let state = found.map { KeyState(value: Array($0.value), created: 0, modified: 0, lease: $0.lease) }
            report(step.with(KeyState.isAt(state, target: step.target) ? .unchanged : .conflict))
        }
        batcher.putBack(unchanged)
    }

    /// Returns false if all leases of the batch exist.
    private func handleEndedLeases(in batch: [WriteStep], _ report: (WriteStep) -> Void) async throws -> Bool {
        let leases = Set(batch.compactMap(\.target?.lease)).subtracting([0])
        for lease in leases { knownLeases[lease] = nil }
        let ended = leases.subtracting(try await liveLeases(among: leases))
        var remaining: [WriteStep] = []
        for var step in batch {
            if ended.contains(step.target?.lease ?? 0) {
                guard restoresExpired else {
                    report(step.with(.expired))
                    continue
                }
                step.target?.lease = 0
                step.losesExpiry = true
            }
            remaining.append(step)
        }
        batcher.putBack(remaining)
        return !ended.isEmpty
    }

    private static func expectedRevision(_ step: WriteStep) -> Int64 { step.current?.modified ?? 0 }

    /// The failure branch reads the revisions, to find the keys that have changed.
    private static func transaction(_ batch: [WriteStep]) -> Etcdserverpb_TxnRequest {
        var request = Etcdserverpb_TxnRequest()
        for step in batch {
            let key = Data(step.key)
            var compare = Etcdserverpb_Compare()
            var write = Etcdserverpb_RequestOp()
            var read = Etcdserverpb_RequestOp()
            compare.modRevision = expectedRevision(step)
            compare.key = key
            compare.target = .mod
            if let target = step.target {
                write.requestPut.key = key
                write.requestPut.value = Data(target.value)
                write.requestPut.lease = target.lease
            } else {
                write.requestDeleteRange.key = key
            }
            read.requestRange.key = key
            read.requestRange.keysOnly = true
            request.compare.append(compare)
            request.success.append(write)
            request.failure.append(read)
        }
        return request
    }
}
