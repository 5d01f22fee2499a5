import APICommon
import EtcdClient
import EtcdProto
import FoundationEssentials
import GRPCTransport
import HTTPTransport
import MVCC
import NIOCore
import Recovery
import StorageFiles
import SwiftProtobuf
import Synchronization
import TLS

/// One member of the recorded cluster. All reads are linearizable, so a member without a quorum fails instead of
/// seeming idle.
///
/// The methods that are not `async` block their thread.
final class EtcdSource: Sendable {
    struct Head: Sendable {
        let cluster: UInt64
        let revision: Int64
    }

    /// The position of a listing.
    struct Cursor: Sendable {
        let revision: Int64
        var start: [UInt8] = [0]
        var limit: Int64 = 16
    }

    struct Page: Sendable {
        /// In byte order, without the excluded ones.
        var keys: [KeyValue] = []
        var next: Cursor?
    }

    /// Leaves the counters room to grow.
    static let validRevisions: Range<Int64> = 1..<Int64.max / 4
    /// The revisions in one response to a watch that lags: `watchBatchMaxRevs` in etcd's mvcc/watchable_store.go.
    static let batchRevisions: Int64 = 1000
    static let maxBatchesBytes = 24 << 20
    /// As a key, the first one; as the end of a range, no bound.
    private static let zero = Data([0])
    private static let maxMessageBytes = 32 << 20
    /// Decoded events take several times as much memory.
    private static let maxWholeBytes = Failpoint.limit("ETCLITE_RECORDER_WHOLE_BYTES", otherwise: 8 << 20)
    /// More than the smallest real events that fit into `maxWholeBytes`.
    private static let maxEvents = 1 << 20
    private static let pageBytes = 2 << 20
    private static let maxPageKeys: Int64 = 2048
    /// Stands for the TTL of a lease that had ended before the recorder could ask for it.
    private static let endedLeaseSeconds: Int64 = 60

    let url: HTTPURL
    let excluded: ExcludedPrefixes
    private let loop: any EventLoop
    private let client: V3Client
    private let cluster = Mutex<UInt64?>(nil)
    /// Whether the client's certificate names a user; nil until etcd has been asked.
    private let isCertificateUser: Mutex<Bool?>

    /// Reads the certificates, which may have been renewed, and logs in.
    init(_ url: HTTPURL, _ settings: RecorderSettings, loop: any EventLoop) throws {
        let tls = settings.tls == TLSSettings() ? TLSPolicy.system : try TLSPolicy(settings.tls)
        self.url = url
        self.loop = loop
        excluded = settings.excluded
        isCertificateUser = Mutex(settings.user == nil && settings.tls.certificateFile != nil ? nil : false)
        var options = V3Client.Settings()
        options.maxMessageBytes = Self.maxMessageBytes
        options.dialTimeout = .seconds(5)
        options.callTimeout = .seconds(10)
        options.metadata = ["user-agent": "etcliteutl", "hasleader": "true"]
        options.checkResponse = { try Self.requireFields(in: $0, atMost: 2 * Int(Self.maxPageKeys)) }
        // After an outage, a restored cluster may respond. So the recorder must see each one, and compare the keys
        // again.
        options.waitsForCluster = false
        let anonymous = V3Client(
            endpoints: [V3Endpoint(text: url.hostHeader, url: url)], http: HTTPClient(eventLoop: loop, tls: tls),
            settings: options)
        client =
            try settings.user.map { user in
                try loop.makeFutureWithTask { try await anonymous.loggedIn(as: user) }.wait()
            }
            ?? anonymous
    }

    func head() throws -> Head { try wait { try await self.readHead() } }

    func readHead() async throws -> Head {
        let request = Etcdserverpb_RangeRequest.with {
            $0.key = Self.zero
            $0.countOnly = true
        }
        let header = try await range(request, seconds: 10).header
        guard Self.validRevisions.contains(header.revision) else { throw GRPCClient.Failure.invalidResponse }
        return Head(cluster: header.clusterID, revision: header.revision)
    }

    /// Whether the cluster has authentication on. It then answers only a client with a token or a certificate.
    func hasAuthentication() throws -> Bool {
        if client.token != nil { return true }
        if let known = isCertificateUser.withLock({ $0 }) { return known }
        let isOn: Bool = try wait { try await self.readAuthenticationStatus() }
        isCertificateUser.withLock { $0 = isOn }
        return isOn
    }

    private func readAuthenticationStatus() async throws -> Bool {
        do {
            return try await client.call(.authStatus).enabled
        } catch V3CallError.rejected(_, "etcdserver: permission denied") {
            return true
        } catch V3CallError.rejected(12, _) {
            // UNIMPLEMENTED: etcd 3.4 tells it only by the way in which it rejects a login.
            do { _ = try await client.call(.authenticate) } catch V3CallError.rejected(_, let message) {
                return !message.contains("authentication is not enabled")
            }
            return true
        }
    }

    /// The number of keys that are not excluded. Nil if the revision is compacted.
    func countKeys(at revision: Int64) throws -> Int64? {
        try wait {
            guard var count = try await self.read(KeyRange([0], .open), at: revision, limit: nil)?.count else {
                return nil
            }
            for range in self.excluded.ranges {
                guard let part = try await self.read(range, at: revision, limit: nil)?.count else { return nil }
                count &-= part
            }
            return count
        }
    }

    /// Visits the keys of all pages. Returns false if the revision is compacted before the end.
    func list(at revision: Int64, _ body: (KeyValue) throws -> Void) throws -> Bool {
        var next: Cursor? = Cursor(revision: revision)
        while let cursor = next {
            guard let page = try wait({ try await self.readPage(at: cursor) }) else { return false }
            try page.keys.forEach(body)
            next = page.next
        }
        return true
    }

    /// Nil if the revision is compacted.
    func readPage(at cursor: Cursor) async throws -> Page? {
        var page = Page()
        var next = cursor
        var bytes = 0
        let response: Etcdserverpb_RangeResponse?
        do {
            response = try await read(KeyRange(cursor.start, .open), at: cursor.revision, limit: cursor.limit)
        } catch V3CallError.invalidResponse where cursor.limit > 1 {
            // etcd limits a page only by its number of keys, so this one may have been too large.
            next.limit = max(1, cursor.limit / 16)
            return Page(next: next)
        }
        guard let response else { return nil }
        for state in response.kvs.lazy.map({ KeyValue($0) }) {
            guard state.key.compareBytes(to: next.start) >= 0, state.created > 0, state.created <= state.modified,
                state.modified <= cursor.revision, Self.validRevisions.contains(state.version)
            else { throw GRPCClient.Failure.invalidResponse }
            if !excluded.contains(state.key) { page.keys.append(state) }
            next.start = state.key + [0]
            bytes = bytes + state.bytes
        }
        guard response.more else { return page }
        guard bytes > 0 else { throw GRPCClient.Failure.invalidResponse }
        next.limit = bytes < Self.pageBytes ? min(2 * cursor.limit, Self.maxPageKeys) : max(1, cursor.limit / 2)
        page.next = next
        return page
    }

    func grantedSeconds(ofLease id: Int64) throws -> Int64 { try wait { try await self.readGrantedSeconds(id) } }

    /// Asks for all of them at once.
    func grantedSeconds(ofLeases ids: [Int64]) throws -> [Int64] {
        let calls = ids.map { id in loop.makeFutureWithTask { try await self.readGrantedSeconds(id) } }
        return try calls.map { try $0.wait() }
    }

    private func readGrantedSeconds(_ id: Int64) async throws -> Int64 {
        let request = Etcdserverpb_LeaseTimeToLiveRequest.with { $0.id = id }
        let response = try await client.call(.leaseTimeToLive, request)
        // The upper bound is etcd's.
        return (1...9_000_000_000).contains(response.grantedTtl) ? response.grantedTtl : Self.endedLeaseSeconds
    }

    /// Passes on the encoded responses of a watch on all keys.
    ///
    /// - Parameter inFragments: A last resort: etcd's time for a fragment is quadratic in its events, 28 s for 100,000
    ///   deletions.
    func watch(from revision: Int64, inFragments: Bool, _ consume: ([UInt8]) async throws -> Void) async throws {
        do {
            try await openWatches([Self.watchRequest(from: revision, inFragments: inFragments)], timeout: nil) {
                message in
                guard inFragments || message.count <= Self.maxWholeBytes else { throw RecorderError.needsFragments }
                try await consume(message)
                return true
            }
        } catch V3CallError.invalidResponse where !inFragments { throw RecorderError.needsFragments }
    }

    /// Returns the first encoded responses of up to `count` watches that start `batchRevisions` apart, in order.
    ///
    /// It returns fewer after any problem, which the ordinary watch then meets and handles.
    func readBatches(from revision: Int64, count: Int) throws -> [[UInt8]] {
        try wait {
            var starts = (0..<count).map { revision + Int64($0) * Self.batchRevisions }
            var batches: [Int64: [UInt8]] = [:]
            try? await self.openWatches(starts.map { Self.watchRequest(from: $0) }, timeout: .seconds(30)) { message in
                guard message.count <= Self.maxWholeBytes else { return false }
                let response = try Etcdserverpb_WatchResponse(serializedBytes: message)
                if let start = response.events.first?.kv.modRevision, starts.contains(start) {
                    batches[start] = message
                }
                while batches.values.map(\.count).reduce(0, +) > Self.maxBatchesBytes {
                    batches[starts.removeLast()] = nil
                }
                return !response.canceled && batches.count < starts.count
            }
            return starts.prefix { batches[$0] != nil }.compactMap { batches[$0] }
        }
    }

    private static func watchRequest(from revision: Int64, inFragments: Bool = false) -> Etcdserverpb_WatchRequest {
        var request = Etcdserverpb_WatchRequest()
        request.createRequest = .with {
            $0.key = zero
            $0.rangeEnd = zero
            $0.startRevision = revision
            $0.fragment = inFragments
        }
        return request
    }

    /// Throws unless all responses come from one cluster, which a load balancer does not ensure.
    func requireSameCluster(_ header: Etcdserverpb_ResponseHeader) throws {
        let expected = cluster.withLock { cluster in
            cluster = cluster ?? header.clusterID
            return cluster
        }
        guard header.clusterID == expected else { throw RecorderError.interrupted("another cluster has responded") }
    }

    // MARK: Calls

    private func wait<Value: Sendable>(_ body: @escaping @Sendable () async throws -> Value) throws -> Value {
        try loop.makeFutureWithTask(body).wait()
    }

    /// Nil if the revision is compacted. Without a limit, it only counts.
    private func read(_ keys: KeyRange, at revision: Int64, limit: Int64?) async throws -> Etcdserverpb_RangeResponse? {
        let request = Etcdserverpb_RangeRequest.with {
            $0.key = Data(keys.start)
            $0.rangeEnd = Data(keys.rangeEnd)
            $0.revision = revision
            $0.limit = limit ?? 0
            $0.countOnly = limit == nil
        }
        do {
            return try await range(request, seconds: 30)
        } catch V3CallError.rejected(_, "etcdserver: mvcc: required revision has been compacted") { return nil }
    }

    private func range(_ request: Etcdserverpb_RangeRequest, seconds: Int) async throws -> Etcdserverpb_RangeResponse {
        let response = try await client.call(.range, request, timeout: .seconds(seconds))
        try requireSameCluster(response.header)
        return response
    }

    /// Passes on the responses until `consume` returns false.
    private func openWatches(
        _ requests: [Etcdserverpb_WatchRequest], timeout: Duration?, _ consume: ([UInt8]) async throws -> Bool
    ) async throws {
        try await client.streamEncoded(.watch, requests, timeout: timeout) {
            try Self.requireFields(in: $0, atMost: Self.maxEvents)
            return try await consume($0)
        }
    }

    /// An empty key or event takes two bytes on the wire, and about a hundred once it is decoded.
    private static func requireFields(in message: [UInt8], atMost limit: Int) throws {
        guard message.count > 2 * limit else { return }
        let fields = try FieldCount(decoding: ByteBuffer(bytes: message))
        if fields.count > limit { throw GRPCClient.Failure.invalidResponse }
    }
}

extension KeyValue {
    init(_ state: Mvccpb_KeyValue) {
        self.init(
            key: [UInt8](state.key), value: [UInt8](state.value), created: state.createRevision,
            modified: state.modRevision,
            version: state.version, lease: state.lease)
    }
}
