import ClientAPI
import FoundationEssentials
import GoCompat
import HTTPTransport
import Members
import NIOConcurrencyHelpers
import NIOCore
import TLS

/// A cluster as one of its members reports it on the peer port.
struct RunningCluster: Equatable, Sendable {
    struct Member: Codable, Equatable, Sendable {
        let id: UInt64
        let peerURLs: [String]
        var name: String?
        var clientURLs: [String]?

        /// Whether the member has published client URLs, that is, has served clients under this ID.
        var isPublished: Bool { !(clientURLs ?? []).isEmpty }
    }

    let clusterID: UInt64
    let members: [Member]
    /// The `FormatVersion`; nil when it was not requested or not reported.
    var format: Int?
    /// Whether the reporting member was imported from etcd; false when that was not requested.
    var isImported = false

    /// Whether the cluster has had a leader. False while its initial members still wait for each other.
    var isBootstrapped: Bool { members.contains(where: \.isPublished) }

    func requireSupportedFormat() throws(StartupError) {
        guard let format, format > FormatVersion.latest else { return }
        throw .fatal("incompatible with current running cluster, which has format \(format): \(FormatVersion.advice)")
    }

    /// The structure in Go's formatting, as etcd prints it.
    var text: String {
        let list = members.map { member in
            let urls = (member.clientURLs ?? []).joined(separator: " ")
            return
                "&{ID:\(MemberIdentity.text(member.id)) RaftAttributes:{PeerURLs:[\(member.peerURLs.joined(separator: " "))]"
                + " IsLearner:false} Attributes:{Name:\(member.name ?? "") ClientURLs:[\(urls)]}}"
        }
        return
            "{ClusterID:\(MemberIdentity.text(clusterID)) Members:[\(list.joined(separator: " "))] RemovedMemberIDs:[]}"
    }
}

/// An HTTP client for the peer ports of other members, used while there is no replica.
struct PeerClient: Sendable {
    let loop: any EventLoop
    /// Used for `https` peer URLs.
    var tls = TLSPolicy.system
    /// See `PeerLimits.localAddress`.
    var localAddress: SocketAddress?
    /// `--election-timeout`, the operator's measure of the distance between members.
    var electionMilliseconds = 1000
    /// Whether the process is shutting down. Polled before and during each request.
    var isCancelled: @Sendable () -> Bool = { false }

    struct ResponseError: Error, CustomStringConvertible {
        let description: String
    }

    /// The least time that a request to another member is given. With TLS it takes up to four round trips, and an
    /// election timeout is at least five; the rest is for name lookups and a lost packet.
    var timeoutSeconds: Int { 1 + (2 * max(electionMilliseconds, 1000) + 999) / 1000 }

    /// - Parameter url: A peer URL.
    func cluster(at url: String, seconds: Int = 0) async throws -> RunningCluster {
        let response = try await get("/members", at: url, seconds)
        guard response.status == 200, let id = response.headers["X-Etcd-Cluster-Id"].flatMap({ UInt64($0, radix: 16) })
        else {
            throw ResponseError(description: "status \(response.status)")
        }
        let members = try CheckedJSON.decode([RunningCluster.Member].self, from: response.body)
        if members.isEmpty { throw ResponseError(description: "it does not know the members yet") }
        return RunningCluster(clusterID: id, members: members)
    }

    /// The same with `format`, which is nil if its request fails. The handshake then finds a format that is too new.
    func clusterWithFormat(at url: String, seconds: Int) async throws -> RunningCluster {
        var found: RunningCluster = try await cluster(at: url, seconds: seconds)
        if let response = try? await get(PeerHandler.formatPath, at: url, seconds), response.status == 200 {
            found.format = Int(String(decoding: response.body, as: UTF8.self))
        }
        return found
    }

    /// - Parameter seconds: Raises the timeout above `timeoutSeconds`, for a request whose failure is costly.
    func get(_ target: String, at url: String, _ seconds: Int = 0, headers: HTTPClientHeaders = [:]) async throws
        -> HTTPClientResponse
    {
        try await send("GET", target, at: url, headers: headers, body: nil, seconds: max(seconds, timeoutSeconds))
    }

    /// Sends `message` as JSON, and waits `extraSeconds` longer than `timeoutSeconds`.
    func post(
        _ message: some Encodable, to target: String, at url: String, headers: HTTPClientHeaders, extraSeconds: Int = 0
    )
        async throws -> HTTPClientResponse
    {
        let body: [UInt8] = Array(try JSONEncoder().encode(message))
        return try await send(
            "POST", target, at: url, headers: headers, body: body, seconds: extraSeconds + timeoutSeconds)
    }

    var http: HTTPClient { HTTPClient(eventLoop: loop, tls: tls, localAddress: localAddress) }

    private func send(
        _ method: String, _ target: String, at url: String, headers: HTTPClientHeaders, body: [UInt8]?, seconds: Int
    ) async throws -> HTTPClientResponse {
        let request: HTTPClientRequest = try HTTPClientRequest(
            method: method, url: HTTPURL(parsing: url).with(target: target), headers: headers, body: body,
            deadlines: HTTPClientDeadlines(
                connect: .seconds(seconds), head: .seconds(seconds), total: .seconds(seconds)))
        return try await http.response(to: request, maxBodyBytes: 1 << 20)
    }

    /// Sends a request to all peers at once, and returns the successful responses.
    static func responses<Peer: Sendable, Value: Sendable>(
        of peers: some Sequence<Peer>, _ request: @escaping @Sendable (Peer) async throws -> Value?
    ) async -> [Value] {
        await withTaskGroup(of: Value?.self) { group in
            for peer in peers { group.addTask { try? await request(peer) } }
            var values: [Value] = []
            for await value in group { if let value { values.append(value) } }
            return values
        }
    }

    /// - Throws: `CancellationError`.
    func pause(milliseconds: Int) throws { try wait { try await Task.sleep(for: .milliseconds(milliseconds)) } }

    /// Runs `operation` and blocks the calling thread, which must not be the event loop's, until it completes.
    ///
    /// - Throws: `CancellationError` when `isCancelled` becomes true first.
    func wait<Value: Sendable>(for operation: @escaping @Sendable () async throws -> Value) throws -> Value {
        // Check here too, or a series of short operations would never notice the cancellation.
        if isCancelled() { throw CancellationError() }
        let result = loop.makeFutureWithTask(operation)
        let isComplete = ConditionLock(value: false)
        result.whenComplete { _ in
            isComplete.lock()
            isComplete.unlock(withValue: true)
        }
        while !isComplete.lock(whenValue: true, timeoutSeconds: 0.1) {
            if isCancelled() { throw CancellationError() }
        }
        isComplete.unlock()
        return try result.wait()
    }
}
