import Ctl
import EtcdProto
import FoundationEssentials
import History
import MVCC

/// The cluster that `revert` and `kube` write to. Only the v3 API is used, so it may be etcd.
struct TargetCluster {
    static let deniedMessage = "etcdserver: permission denied"
    static let compactedMessage: String = "etcdserver: mvcc: required revision has been compacted"
    /// The default of `--max-txn-ops`.
    private static let maxKeysPerTransaction = 128
    private static let maxProbes = 50_000

    let connection: InspectClient

    var client: V3.Client { connection.v3 }

    init(_ invocation: V3.Invocation) async throws { connection = try await InspectClient(invocation, usesToken: true) }

    init(_ connection: InspectClient) { self.connection = connection }

    /// An empty transaction is linearizable, and needs no permission.
    func status() async throws -> (clusterID: UInt64, revision: Int64) {
        let header = try await client.call(.transaction).header
        return (header.clusterID, header.revision)
    }

    func revision() async throws -> Int64 { try await status().revision }

    /// Reports a wrong address or certificate within the timeout of an ordinary call. That of a page is much longer.
    func requireReachable() async throws {
        // The probe needs a quorum.
        if !connection.isSerializable { _ = try await status() }
    }

    /// Returns the states of those keys that exist.
    ///
    /// - Parameter revision: 0 for the present.
    func states(of keys: [[UInt8]], at revision: Int64 = 0) async throws -> [[UInt8]: KeyState] {
        try await read(keys.map { ($0, revision) }, withValues: true)
    }

    /// Returns those of the keys that were created after one revision and up to another, by reading them at each.
    /// Nil if that takes too many reads, or the revisions are compacted.
    func created(among keys: [[UInt8]], after start: Int64, upTo end: Int64) async -> [[UInt8]]? {
        guard start >= 0, start < end, end - start <= Self.maxProbes / max(keys.count, 1) else { return nil }
        let probes = (start + 1...end).flatMap { revision in keys.map { (key: $0, revision: revision) } }
        return try? await read(probes, withValues: false).filter { $0.value.created > start }.map(\.key)
    }

    /// Of several states of one key, the last is returned.
    private func read(_ keys: [(key: [UInt8], revision: Int64)], withValues: Bool) async throws -> [[UInt8]: KeyState] {
        var states = [[UInt8]: KeyState]()
        var rest = keys[...]
        var size = Self.maxKeysPerTransaction
        while !rest.isEmpty {
            var request = Etcdserverpb_TxnRequest()
            for (key, revision) in rest.prefix(size) {
                var read = Etcdserverpb_RequestOp()
                read.requestRange.key = Data(key)
                read.requestRange.revision = revision
                read.requestRange.keysOnly = !withValues
                request.success.append(read)
            }
            do {
                let response = try await client.call(.transaction, request, timeout: connection.queryTimeout)
                for found in response.responses.flatMap(\.responseRange.kvs) {
                    states[Array(found.key)] = Self.state(found)
                }
                rest = rest.dropFirst(size)
            } catch V3.CallError.rejected(_, "etcdserver: too many operations in txn request") where size > 1 {
                size /= 2
            }
        }
        return states
    }

    /// Returns the first of the selected keys that exist, in order, and the key at which the next page starts.
    func page(of keys: KeySelection, limit: Int = 500, withValues: Bool = true) async throws
        -> ListingPage
    {
        var request: Etcdserverpb_RangeRequest = Self.request(for: keys, limit: limit)
        request.keysOnly = !withValues
        return try Self.page(try await client.call(.range, request, timeout: connection.queryTimeout), of: keys)
    }

    static func request(for keys: KeySelection, limit: Int) -> Etcdserverpb_RangeRequest {
        var request = Etcdserverpb_RangeRequest()
        request.key = Data(keys.range.start.isEmpty ? [0] : keys.range.start)
        request.rangeEnd = Data(keys.range.rangeEnd)
        request.limit = Int64(limit)
        return request
    }

    static func page(_ response: Etcdserverpb_RangeResponse, of keys: KeySelection) throws -> ListingPage {
        let found = response.kvs.map { (key: Array($0.key), state: state($0)) }.filter { keys.contains($0.key) }
        guard !response.more || !found.isEmpty else {
            throw V3.CallError.invalidResponse("the server announced more keys, but sent none")
        }
        return (found, response.more ? found.last.map { $0.key + [0] } : nil)
    }

    /// Like `states`, for many keys of which few may exist. Listing the names between them saves a read for each.
    ///
    /// - Parameter keys: In byte order.
    func states(ofSorted keys: [[UInt8]]) async throws -> [[UInt8]: KeyState] {
        guard let first = keys.first, let last = keys.last else { return [:] }
        let names: ListingPage
        do {
            let span: KeySelection = KeySelection(.v3, KeyRange(first, .before(last + [0])))
            names = try await page(of: span, limit: keys.count, withValues: false)
        } catch V3.CallError.rejected(_, Self.deniedMessage) { return try await states(of: keys) }
        let existing: Set<[UInt8]> = Set(names.found.map(\.key))
        return try await states(
            of: keys.filter { key in existing.contains(key) || names.next.map { key.compareBytes(to: $0) >= 0 } ?? false
            })
    }

    /// Visits the selected keys that exist, in order. The pages may be of different revisions.
    func visitKeys(_ keys: KeySelection, withValues: Bool = true, _ body: ([UInt8], KeyState) throws -> Void)
        async throws
    {
        var remaining: KeySelection? = keys
        while let selection = remaining {
            let (found, next) = try await page(of: selection, withValues: withValues)
            remaining = next.map(keys.resuming)
            for (key, state) in found { try body(key, state) }
        }
    }

    private static func state(_ found: Mvccpb_KeyValue) -> KeyState {
        KeyState(
            value: Array(found.value), created: found.createRevision, modified: found.modRevision,
            version: found.version,
            lease: found.lease)
    }
}
