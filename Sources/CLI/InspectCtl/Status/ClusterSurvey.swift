import Ctl
import EtcdProto
import GoCompat
import HTTPTransport
import InspectProto

/// The answers of one member on `/metrics` and `/health`, which need neither a user nor a quorum.
struct MemberReading: Sendable {
    let metrics: ScrapedMetrics
    /// The reason why it does not serve clients; nil if it has completed a quorum read.
    let fault: String?

    /// 0 until the member has opened its files.
    var id: UInt64 { ids(metrics.samples("etcd_server_id"), "server_id").first ?? 0 }
    var release: String? { metrics.samples("etclite_version").first?["version"] }
    /// Includes this one.
    var knownMembers: Set<UInt64> { ids(metrics.samples("etcd_network_known_peers"), "Remote") }
    var connectedPeers: Set<UInt64> {
        ids(metrics.samples("etcd_network_active_peers").filter { $0.value == 1 }, "Remote")
    }
    var committed: Double { metrics["etcd_server_proposals_committed_total"] }
    var applied: Double { metrics["etcd_server_proposals_applied_total"] }

    private func ids(_ samples: [ScrapedMetrics.Sample], _ label: String) -> Set<UInt64> {
        Set(samples.compactMap { UInt64($0[label], radix: 16) })
    }
}

/// The answers of a cluster to `etclitectl status`, from two rounds of concurrent requests: the first to the given
/// endpoints, and the second to the URLs that the members advertise.
struct ClusterSurvey: Sendable {
    /// The result of asking one address.
    struct Answer: Sendable {
        let address: String
        /// The member that advertises the address; nil for an endpoint that none does, such as a load balancer.
        var owner: UInt64?
        var reading: MemberReading?
        /// The reason why there is no reading.
        var failure = ""
        /// Whether that reason is that the member has not opened its files.
        var isStarting = false
    }

    private struct Health: Decodable {
        let health: String
        let reason: String?
    }

    /// If the list could not be read, only the IDs, from a member's metrics.
    private(set) var members: [Etcdserverpb_Member] = []
    private(set) var listFailure: String?
    private(set) var answers: [Answer] = []

    private let client: V3.Client
    private let roundTimeout: Duration

    private static let maxPageBytes = 4 << 20

    /// - Parameter authorization: A token, or Basic credentials, which need no quorum as a login does. Only the given
    ///   endpoints receive it.
    init(_ given: V3.Client, authorization: String?, roundTimeout: Duration) async {
        var settings = V3.Client.Settings()
        settings.dialTimeout = roundTimeout
        settings.callTimeout = roundTimeout
        settings.waitsForCluster = false
        client = V3.Client(endpoints: given.endpoints, http: given.http, settings: settings, token: authorization)
        self.roundTimeout = roundTimeout
        await askEndpoints()
        await askMembers()
    }

    private mutating func askEndpoints() async {
        let lists = client.endpoints.map { endpoint in
            Task { [client] in try await client.at(endpoint).call(.memberList).members }
        }
        answers = await ask(client.endpoints.map { ($0, nil) })
        // A member without a quorum may have an old list.
        let started = zip(answers, lists).filter { $0.0.reading != nil }
        guard let (answer, list) = started.first(where: { $0.0.reading?.fault == nil }) ?? started.first else { return }
        do { members = try await list.value.sorted { $0.name.utf8.lexicographicallyPrecedes($1.name.utf8) } } catch {
            listFailure = "\(answer.address): \(error)"
            members = (answer.reading?.knownMembers ?? []).sorted().map { id in .with { $0.id = id } }
        }
    }

    private mutating func askMembers() async {
        var targets: [(V3.Endpoint, UInt64?)] = []
        for member in members {
            for endpoint in member.clientUrls.compactMap(InspectClient.advertisedEndpoint) {
                let given = client.endpoints.firstIndex {
                    $0.url.address == endpoint.url.address && $0.url.isEncrypted == endpoint.url.isEncrypted
                }
                if let given, answers[given].owner == nil {
                    answers[given].owner = member.id
                } else {
                    targets.append((endpoint, member.id))
                }
            }
        }
        answers += await ask(targets)
    }

    private func ask(_ targets: [(V3.Endpoint, UInt64?)]) async -> [Answer] {
        var answers: [Answer] = []
        let tasks = targets.map { endpoint, owner in Task { await ask(endpoint, of: owner) } }
        for task in tasks { answers.append(await task.value) }
        return answers
    }

    private func ask(_ endpoint: V3.Endpoint, of owner: UInt64?) async -> Answer {
        var answer = Answer(address: endpoint.text, owner: owner)
        async let fault = fault(at: endpoint)
        do {
            let page = try await get("/metrics", at: endpoint)
            var reading = MemberReading(metrics: ScrapedMetrics(page: page.body), fault: await fault)
            // Only after its quorum read has the member applied each write that the archive should have.
            if reading.fault == nil, reading.archives.contains(where: { $0.lag == 0 }) {
                let current: HTTPClientResponse = try await get("/metrics", at: endpoint)
                reading = MemberReading(metrics: ScrapedMetrics(page: current.body), fault: nil)
            }
            if reading.release == nil {
                answer.failure =
                    "it has no metrics of an etclite member (HTTP \(page.status)); "
                    + "for etcd, run: etclitectl endpoint health --cluster"
            } else if reading.id == 0 || reading.knownMembers.isEmpty {
                answer.isStarting = true
                answer.failure = "it is starting or healing, and its log says what it waits for"
            } else {
                answer.reading = reading
            }
        } catch { answer.failure = explain(error, at: endpoint) }
        return answer
    }

    /// An alarm would end the probe before its quorum read, and the metrics have the alarms.
    private func fault(at endpoint: V3.Endpoint) async -> String? {
        do {
            let response = try await get("/health?exclude=NOSPACE&exclude=CORRUPT", at: endpoint)
            let body: Health? = Inspect.decode(response.body)
            guard response.status != 200 || body?.health != "true" else { return nil }
            return body?.reason ?? "/health returns HTTP \(response.status)"
        } catch { return "/health: " + explain(error, at: endpoint) }
    }

    private func get(_ path: String, at endpoint: V3.Endpoint) async throws -> HTTPClientResponse {
        let request = HTTPClientRequest(
            method: "GET", url: endpoint.url(of: path), headers: ["User-Agent": "etclitectl"],
            deadlines: HTTPClientDeadlines(connect: roundTimeout, total: roundTimeout))
        return try await client.http.response(to: request, maxBodyBytes: Self.maxPageBytes)
    }

    private func explain(_ error: any Error, at endpoint: V3.Endpoint) -> String {
        guard case .timedOut? = error as? HTTPClientError else { return endpoint.url.explain(error) }
        return "no answer within \(GoFormat.duration(roundTimeout))"
    }
}
