import Ctl
import GoCompat
import InspectCtl

/// Writes v2 nodes one at a time, since v2 has no transactions. Files are guarded by `prevIndex` or `prevExist=false`.
///
/// The API has no guard for an existing directory. It is read just before the write instead, and is never deleted
/// recursively, so it stays if it contains any node.
final class V2Writer: GuardedWriter {
    /// "Invalid POST form", which both etcd and etclite say of a body above their limit.
    static let formTooLarge: Int = 210
    private static let maxInterruptions: Int = 10

    private let client: V2Client
    /// The cluster's TTL clock in nanoseconds.
    private let now: () -> Int64
    /// The v2 index before the first write.
    private var startIndex: Int64?
    private(set) var revisions: [Int64] = []
    private(set) var wasInterrupted: Bool = false

    init(_ client: V2Client, now: @escaping () -> Int64 = { 0 }) {
        self.client = client
        self.now = now
    }

    func liveLeases(among leases: Set<Int64>) -> Set<Int64> { [] }

    func finish(report: (WriteStep) -> Void) {}

    func write(_ step: WriteStep, report: (WriteStep) -> Void) async throws {
        var rest: WriteStep = step
        let start: Int64 = if let startIndex { startIndex } else { try await client.awaitCluster(reading: step.key) }
        startIndex = start
        for attempt in 1... {
            do {
                let isWritten = try await write(&rest)
                return report(step.with(isWritten ? .written : try await isAtTarget(step) ? .unchanged : .conflict))
            } catch UnexpectedResponse.etcdError(Self.formTooLarge, _, _, _) {
                return report(step.with(.tooLarge))
            } catch  where error.isV2Outage && attempt < Self.maxInterruptions {
                wasInterrupted = true
                let index: Int64 = revisions.last ?? start
                let now: Int64 = try await client.awaitCluster(reading: step.key)
                let isGuardedByIndex: Bool = rest.current?.isDirectory == false && rest.target?.isDirectory != true
                if now == index || isGuardedByIndex { continue }
                if try await isAtTarget(step) { return report(step.with(.unchanged)) }
                // The write may have created the key, and another client deleted it since.
                guard await client.isUnchanged(step.key, after: index, upTo: now) else { throw error }
            }
        }
    }

    /// Returns false if a guard failed. After an error, `step` is what remains to be done.
    private func write(_ step: inout WriteStep) async throws -> Bool {
        var condition = ["prevExist": "false"]
        if let current = step.current {
            if current.isDirectory {
                guard let node = try await read(step.key), node.isDirectory, node.createdIndex == current.created else {
                    return false
                }
            }
            condition =
                current.isDirectory ? ["dir": "true", "prevExist": "true"] : ["prevIndex": "\(current.modified)"]
            if step.target?.isDirectory != current.isDirectory {
                condition["prevExist"] = nil
                guard try await change("DELETE", step.key, condition) else { return false }
                step.current = nil
                condition = ["prevExist": "false"]
            }
        }
        guard let target = step.target else { return true }
        if target.isDirectory { condition["dir"] = "true" }
        var form = target.isDirectory ? [:] : ["value": target.value]
        if let expiration = target.expiration {
            let seconds = (Int128(expiration) - Int128(now()) + 999_999_999) / 1_000_000_000
            form["ttl"] = Array("\(max(seconds, 1))".utf8)
        }
        return try await change("PUT", step.key, condition, form)
    }

    /// Whether the change that was in the way has the wanted result, as the last write of a killed run would.
    private func isAtTarget(_ step: WriteStep) async throws -> Bool {
        let node = try await read(step.key)
        guard let node, let target = step.target else { return node == nil && step.target == nil }
        return node.isDirectory == target.isDirectory && node.value.utf8.elementsEqual(target.value)
            && (node.expiration == nil) == (target.expiration == nil)
    }

    private func read(_ key: [UInt8]) async throws -> KeyNode? { try await client.get(key).node }

    private func change(
        _ method: String, _ key: [UInt8], _ query: [String: String], _ form: [String: [UInt8]]? = nil
    )
        async throws -> Bool
    {
        let request = ClusterRequest(method, key: key, query: query, form: form)
        guard let response = try V2Client.result(of: await client.response(to: request)) else { return false }
        revisions.append(Int64(clamping: response.node.modifiedIndex))
        if query["dir"] != nil, response.previous?.isDirectory == false {
            throw CommandError(
                v3:
                    "another client replaced the directory \(response.node.key) by a file at the moment of the write, and that file "
                    + "was overwritten; `etclitectl history --v2` has its value")
        }
        return true
    }
}
