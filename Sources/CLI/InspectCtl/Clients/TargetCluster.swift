import Ctl
import EtcdProto
import FoundationEssentials
import History
import MVCC

/// The cluster that `revert` and `kube` write to. Only the v3 API is used, so it may be etcd.
package struct TargetCluster {
    package static let deniedMessage = "etcdserver: permission denied"
    package static let compactedMessage: String = "etcdserver: mvcc: required revision has been compacted"
    /// etcd holds all values of a read in memory, even if only the keys are asked for, and nothing tells their size
    /// beforehand. It is also the default of `--max-txn-ops`.
    static let maxKeysPerRead: Int = 128
    private static let maxProbes = 50_000

    package let connection: InspectClient

    package var client: V3.Client { connection.v3 }

    package init(_ connection: InspectClient) { self.connection = connection }

    /// It is linearizable, and needs no permission.
    package func status(waiting timeout: Duration? = nil) async throws -> (clusterID: UInt64, revision: Int64) {
        var probe: Etcdserverpb_RangeRequest = Self.request(for: KeySelection(.v3, KeyRange([0])), limit: 1)
        probe.countOnly = true
        let header: Etcdserverpb_ResponseHeader
        do { header = try await client.call(.range, probe, timeout: timeout).header } catch V3.CallError.rejected(
            _, Self.deniedMessage)
        {
            // etcd answers an empty transaction from the member's own state. But it catches up before it denies a read.
            header = try await client.call(.readTransaction, timeout: timeout).header
        }
        return (header.clusterID, header.revision)
    }

    package func revision(waiting timeout: Duration? = nil) async throws -> Int64 {
        try await status(waiting: timeout).revision
    }

    /// Reports a wrong address or certificate within the timeout of an ordinary call. That of a page is much longer.
    package func requireReachable() async throws {
        // The probe needs a quorum.
        if !connection.isSerializable { _ = try await status() }
    }

    /// Returns the states of those keys that exist.
    ///
    /// - Parameter revision: 0 for the present.
    package func states(of keys: [[UInt8]], at revision: Int64 = 0) async throws -> [[UInt8]: KeyState] {
        try await read(keys.map { ($0, revision) }, withValues: true)
    }

    /// Returns those of the keys that were created after one revision and up to another, by reading them at each.
    /// Nil if that takes too many reads, or the revisions are compacted.
    package func created(among keys: [[UInt8]], after start: Int64, upTo end: Int64) async -> [[UInt8]]? {
        guard start >= 0, start < end, end - start <= Self.maxProbes / max(keys.count, 1) else { return nil }
        let probes = (start + 1...end).flatMap { revision in keys.map { (key: $0, revision: revision) } }
        return try? await read(probes, withValues: false).filter { $0.value.created > start }.map(\.key)
    }

    /// Of several states of one key, the last is returned.
    private func read(_ keys: [(key: [UInt8], revision: Int64)], withValues: Bool) async throws -> [[UInt8]: KeyState] {
        var states = [[UInt8]: KeyState]()
        var rest = keys[...]
        var size = Self.maxKeysPerRead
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
                let response = try await client.call(.readTransaction, request, timeout: connection.queryTimeout)
                for found in response.responses.flatMap(\.responseRange.kvs) {
                    states[Array(found.key)] = Self.state(found)
                }
                rest = rest.dropFirst(size)
            } catch let error as V3.CallError where size > 1 && (error.hasTooManyOperations || error.isOversize) {
                size /= 2
            }
        }
        return states
    }

    package func listing(of keys: KeySelection) async throws -> any KeyListing {
        try await RangeListing(keys, at: 0, on: connection)
    }

    package func listing(of keys: KeySelection, unlessCompacted revision: Int64) async throws -> (any KeyListing)? {
        // The API takes 0 for the present.
        do { return try await RangeListing(keys, at: max(revision, 1), on: connection) } catch V3.CallError.rejected(
            _, Self.compactedMessage)
        { return nil }
    }

    /// The first of the selected keys that exist, without their values.
    package func names(of keys: KeySelection, limit: Int = .max) async throws -> ListingPage {
        var request: Etcdserverpb_RangeRequest = Self.request(for: keys, limit: min(limit, Self.maxKeysPerRead))
        request.keysOnly = true
        return try Self.page(try await client.call(.range, request, timeout: connection.queryTimeout), of: keys)
    }

    package static func request(for keys: KeySelection, limit: Int) -> Etcdserverpb_RangeRequest {
        var request = Etcdserverpb_RangeRequest()
        request.key = Data(keys.range.start.isEmpty ? [0] : keys.range.start)
        request.rangeEnd = Data(keys.range.rangeEnd)
        request.limit = Int64(limit)
        return request
    }

    package static func page(_ response: Etcdserverpb_RangeResponse, of keys: KeySelection) throws -> ListingPage {
        let found = response.kvs.map { (key: Array($0.key), state: state($0)) }.filter { keys.contains($0.key) }
        guard !response.more || !found.isEmpty else {
            throw V3.CallError.invalidResponse("the server announced more keys, but sent none")
        }
        return (found, response.more ? found.last.map { $0.key + [0] } : nil)
    }

    /// Like `states`, for many keys of which few may exist. Listing the names between them saves a read for each.
    ///
    /// - Parameter keys: In byte order.
    package func states(ofSorted keys: [[UInt8]]) async throws -> [[UInt8]: KeyState] {
        guard let first = keys.first, let last = keys.last else { return [:] }
        let names: ListingPage
        do {
            let span: KeySelection = KeySelection(.v3, KeyRange(first, .before(last + [0])))
            names = try await self.names(of: span, limit: keys.count)
        } catch V3.CallError.rejected(_, Self.deniedMessage) { return try await states(of: keys) }
        let existing: Set<[UInt8]> = Set(names.found.map(\.key))
        return try await states(
            of: keys.filter { key in existing.contains(key) || names.next.map { key.compareBytes(to: $0) >= 0 } ?? false
            })
    }

    private static func state(_ found: Mvccpb_KeyValue) -> KeyState {
        KeyState(
            value: Array(found.value), created: found.createRevision, modified: found.modRevision,
            version: found.version,
            lease: found.lease)
    }
}
