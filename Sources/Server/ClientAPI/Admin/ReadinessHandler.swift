import HTTPTransport
import NIOCore
import ReplicaRuntime

/// Serves `/livez`, `/readyz` and the individual checks under them, like etcd since 3.5.11. `?exclude=NAME` skips a check, and
/// `?verbose` also lists the checks that passed.
final class ReadinessHandler {
    enum Check: String, CaseIterable {
        /// No member has raised the CORRUPT alarm.
        case dataCorruption = "data_corruption"
        /// This member can serve local reads.
        case serializableRead = "serializable_read"
        /// A quorum confirms that this member is up to date.
        case linearizableRead = "linearizable_read"

        static let liveness: [Check] = [.serializableRead]
    }

    private let health: HealthProbe

    init(health: HealthProbe) { self.health = health }

    /// - Parameter checks: All checks of the endpoint, or the single one that was requested.
    func respond(to request: HTTPRequest, _ checks: [Check], query: Range<Int>?, on exchange: HTTPExchange) {
        let query = ProbeQuery(request, query)
        let included = checks.filter { !query.excluded.contains($0.rawValue) }
        let local = included.filter { $0 != .linearizableRead }.map { ($0, health.problem(with: $0)) }
        guard included.contains(.linearizableRead) else { return finish(local, isVerbose: query.isVerbose, on: exchange) }
        health.confirmQuorum(on: exchange) { [self] problem in
            finish(local + [(.linearizableRead, problem)], isVerbose: query.isVerbose, on: exchange)
        }
    }

    private func finish(_ results: [(check: Check, problem: String?)], isVerbose: Bool, on exchange: HTTPExchange) {
        var lines = ""
        for (check, problem) in results {
            lines += problem.map { "[-]\(check.rawValue) failed: \($0)\n" } ?? "[+]\(check.rawValue) ok\n"
        }
        let allPassed = results.allSatisfy { $0.problem == nil }
        let body = ByteBuffer(string: allPassed ? (isVerbose ? lines : "") + "ok\n" : lines + "\n")
        exchange.respond(allPassed ? .ok : .serviceUnavailable, .text, body: body, fields: HTTPResponses.addNoSniff)
    }
}

/// The query parameters of a probe.
struct ProbeQuery {
    private(set) var excluded: Set<String> = []
    private(set) var isVerbose = false
    /// Whether to check only this member, without a quorum read.
    private(set) var isSerializable = false

    init(_ request: HTTPRequest, _ query: Range<Int>?) {
        guard let query else { return }
        for part in request.withTarget({ String(decoding: $0.extracting(query).array, as: UTF8.self) }).split(separator: "&") {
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
