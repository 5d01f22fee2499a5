import Ctl
import EtcdProto
import FoundationEssentials
import History
import SwiftProtobuf

/// Reverts v3 keys in transactions that compare each key's modification revision, which is 0 for an absent key.
struct V3RevertWriter: RevertWriter {
    private static let maxKnownLeases = 100_000

    private let client: V3.Client
    /// For one transaction, which may be much larger than an ordinary call.
    private let timeout: Duration
    private let restoresExpired: Bool
    private var batcher = TransactionBatcher()
    /// Whether each lease existed when the server was last asked.
    private var knownLeases: [Int64: Bool] = [:]
    private(set) var revisions: [Int64] = []

    init(_ cluster: TargetCluster, restoresExpired: Bool = false) {
        client = cluster.client
        timeout = cluster.connection.queryTimeout
        self.restoresExpired = restoresExpired
    }

    mutating func liveLeases(among leases: Set<Int64>) async throws -> Set<Int64> {
        if knownLeases.count > Self.maxKnownLeases { knownLeases = [:] }
        for lease in leases where knownLeases[lease] == nil {
            knownLeases[lease] = try await client.call(.leaseTimeToLive, .with { $0.id = lease }).ttl >= 0
        }
        return leases.filter { knownLeases[$0] == true }
    }

    mutating func write(_ step: RevertStep, report: (RevertStep) -> Void) async throws {
        batcher.add(step)
        while let batch = batcher.next(isLast: false) { try await commit(batch, report) }
    }

    mutating func finish(report: (RevertStep) -> Void) async throws {
        while let batch = batcher.next(isLast: true) { try await commit(batch, report) }
    }

    /// Writes all steps or none. In the second case, it reports the steps that are in the way and queues the others
    /// again.
    private mutating func commit(_ batch: [RevertStep], _ report: (RevertStep) -> Void) async throws {
        let response: Etcdserverpb_TxnResponse
        do {
            response = try await client.call(.transaction, Self.transaction(batch), timeout: timeout)
        } catch V3.CallError.rejected(_, "etcdserver: too many operations in txn request") where batch.count > 1 {
            return batcher.handleTooManyOperations(in: batch)
        } catch V3.CallError.rejected(_, let message) where Self.isSizeError(message) {
            return batch.count > 1 ? batcher.handleTooManyBytes(in: batch) : report(batch[0].with(.tooLarge))
        } catch V3.CallError.rejected(let code, let message) where message == "etcdserver: requested lease not found" {
            guard try await handleEndedLeases(in: batch, report) else {
                throw V3.CallError.rejected(code: code, message: message)
            }
            return
        }
        guard response.succeeded else { return try await handleChangedKeys(in: batch, response, report) }
        revisions.append(response.header.revision)
        for step in batch { report(step.with(.written)) }
    }

    private mutating func handleChangedKeys(
        in batch: [RevertStep], _ response: Etcdserverpb_TxnResponse, _ report: (RevertStep) -> Void
    ) async throws {
        let revisions = response.responses.map { $0.responseRange.kvs.first?.modRevision ?? 0 }
        guard revisions.count == batch.count, revisions != batch.map(Self.expectedRevision) else {
            throw V3.CallError.invalidResponse("a transaction failed, but its response shows no changed key")
        }
        var unchanged: [RevertStep] = []
        for (step, revision) in zip(batch, revisions) {
            if revision == Self.expectedRevision(step) {
                unchanged.append(step)
                continue
            }
            // The change may be the last transaction of a run that was killed.
            let found = try await client.call(.range, .with { $0.key = Data(step.key) }).kvs.first
            let state = found.map { KeyState(value: Array($0.value), created: 0, modified: 0, lease: $0.lease) }
            report(step.with(KeyState.isReverted(state, to: step.target) ? .alreadyReverted : .conflict))
        }
        batcher.putBack(unchanged)
    }

    /// Returns false if all leases of the batch exist.
    private mutating func handleEndedLeases(in batch: [RevertStep], _ report: (RevertStep) -> Void) async throws -> Bool
    {
        let leases = Set(batch.compactMap(\.target?.lease)).subtracting([0])
        for lease in leases { knownLeases[lease] = nil }
        let ended = leases.subtracting(try await liveLeases(among: leases))
        var remaining: [RevertStep] = []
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

    private static func expectedRevision(_ step: RevertStep) -> Int64 { step.current?.modified ?? 0 }

    private static func isSizeError(_ message: String) -> Bool {
        message == "etcdserver: request is too large" || message.hasPrefix("grpc: received message larger than max")
    }

    /// The failure branch reads the revisions, to find the keys that have changed.
    private static func transaction(_ batch: [RevertStep]) -> Etcdserverpb_TxnRequest {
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
