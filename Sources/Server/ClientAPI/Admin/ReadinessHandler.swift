import APICommon
import GoCompat
import HTTPTransport
import NIOCore

/// Serves `/livez`, `/readyz` and the individual checks under them, like etcd since 3.5.11. `?exclude=NAME` skips a
/// check, and `?verbose` also lists the checks that passed.
final class ReadinessHandler {
    enum Check: String, CaseIterable {
        /// No member has raised the CORRUPT alarm.
        case dataCorruption = "data_corruption"
        /// This member can serve local reads.
        case serializableRead = "serializable_read"
        /// This member has no fault, and a quorum confirms that it is up to date.
        case linearizableRead = "linearizable_read"
        /// This member votes. A learner rejects nearly all calls.
        case nonLearner = "non_learner"
    }

    enum Endpoint: String, CaseIterable {
        case livez, readyz

        var checks: [Check] { self == .livez ? [.serializableRead] : Check.allCases }
    }

    /// The meaning of a path: all checks of an endpoint, or a single one.
    struct Probe: Hashable {
        let endpoint: Endpoint
        let check: Check?

        static let all = Endpoint.allCases.flatMap { endpoint in
            [Probe(endpoint: endpoint, check: nil)] + endpoint.checks.map { Probe(endpoint: endpoint, check: $0) }
        }

        var path: String { "/" + endpoint.rawValue + (check.map { "/" + $0.rawValue } ?? "") }
    }

    /// The outcomes of one check of one endpoint, for `/metrics`.
    struct Outcomes {
        var successes: UInt64 = 0
        var failures: UInt64 = 0
        var isPassing = false
        var lastRun = NIODeadline.distantPast

        func adding(_ other: Outcomes) -> Outcomes {
            var sum = lastRun < other.lastRun ? other : self
            sum.successes = successes &+ other.successes
            sum.failures = failures &+ other.failures
            return sum
        }
    }

    private(set) var outcomes: [Probe: Outcomes] = [:]
    private let health: HealthProbe

    init(health: HealthProbe) { self.health = health }

    func respond(to request: HTTPRequest, _ probe: Probe, query: Range<Int>?, on exchange: HTTPExchange) {
        let query = ProbeQuery(request, query)
        // A single check cannot be excluded.
        let included =
            probe.check.map { [$0] } ?? probe.endpoint.checks.filter { !query.excluded.contains($0.rawValue) }
        let respond = { [self] (quorumProblem: String?) in
            let results = included.map {
                ($0, health.problem(with: $0) ?? ($0 == .linearizableRead ? quorumProblem : nil))
            }
            for (check, problem) in results {
                record(Probe(endpoint: probe.endpoint, check: check), hasPassed: problem == nil)
            }
            finish(results, isVerbose: query.isVerbose, on: exchange)
        }
        // A member with a fault fails this check anyway, and its read would often wait for the whole timeout.
        guard included.contains(.linearizableRead), health.problem(with: .linearizableRead) == nil else {
            return respond(nil)
        }
        health.confirmQuorum(on: exchange, respond)
    }

    private func record(_ probe: Probe, hasPassed: Bool) {
        var counts = outcomes[probe] ?? Outcomes()
        if hasPassed { counts.successes &+= 1 } else { counts.failures &+= 1 }
        counts.isPassing = hasPassed
        counts.lastRun = .now()
        outcomes[probe] = counts
    }

    private func finish(_ results: [(check: Check, problem: String?)], isVerbose: Bool, on exchange: HTTPExchange) {
        var lines = ""
        for (check, problem) in results {
            lines += problem.map { "[-]\(check.rawValue) failed: \($0)\n" } ?? "[+]\(check.rawValue) ok\n"
        }
        let allPassed = results.allSatisfy { $0.problem == nil }
        let body = ByteBuffer(string: allPassed ? (isVerbose ? lines : "") + "ok\n" : lines + "\n")
        exchange.respond(allPassed ? .ok : .serviceUnavailable, .text, body: body, fields: HTTPResponses.noSniff)
    }

    /// Writes the outcomes of the checks that have run, as etcd does.
    static func writeMetrics(_ outcomes: [Probe: Outcomes], into page: inout ByteBuffer) {
        let rows = Probe.all.compactMap { probe -> (name: String, type: String, counts: Outcomes)? in
            guard let check = probe.check, let counts = outcomes[probe] else { return nil }
            return (check.rawValue, probe.endpoint.rawValue, counts)
        }
        if rows.isEmpty { return }
        page.writeMetricHeader(
            "etcd_server_healthcheck", .gauge, help: "Whether a check passed (1) or failed (0) when it last ran.")
        for (name, type, counts) in rows {
            page.writeString("etcd_server_healthcheck{name=\"\(name)\",type=\"\(type)\"} \(counts.isPassing ? 1 : 0)\n")
        }
        page.writeMetricHeader(
            "etcd_server_healthchecks_total", .counter, help: "Number of times that a check passed or failed.")
        for (name, type, counts) in rows {
            for (status, count) in [("error", counts.failures), ("success", counts.successes)] {
                page.writeString(
                    "etcd_server_healthchecks_total{name=\"\(name)\",status=\"\(status)\",type=\"\(type)\"} \(count)\n")
            }
        }
    }
}

/// The query parameters of a probe.
struct ProbeQuery {
    /// The rest is ignored. All meaningful parameters together take less than 200 bytes.
    private static let maxBytes = 4096

    private(set) var excluded: Set<String> = []
    private(set) var isVerbose = false
    /// Whether to check only this member, without a quorum read.
    private(set) var isSerializable = false

    init(_ request: HTTPRequest, _ query: Range<Int>?) {
        guard let query else { return }
        let bytes = request.withTarget { $0.extracting(query.prefix(Self.maxBytes)).array }
        for part in String(escapingNonASCII: bytes).split(separator: "&") {
            let sides = part.split(separator: "=", maxSplits: 1)
            switch sides.first {
            case "exclude": if sides.count == 2 { excluded.insert(String(sides[1])) }
            case "verbose": isVerbose = true
            case "serializable": isSerializable = sides.count == 2 && sides[1] == "true"
            default: break
            }
        }
    }
}
