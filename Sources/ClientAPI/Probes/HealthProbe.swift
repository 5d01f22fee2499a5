import HTTPTransport
import Keyspace
import NIOCore
import ReplicaHost

/// `/health`: the member serves, the disk has room, a leader is known, and a quorum confirms within a second that it still leads
/// (server.md §5.1).
final class HealthProbe {
    /// Nil before there is one.
    var replica: (any ReplicaDoor)?
    /// The member serves clients.
    var isReady = false
    private(set) var successes: UInt64 = 0
    private(set) var failures: UInt64 = 0

    /// Never made by anyone, so that the read costs a look and no listing; "not found" is as good an answer as any.
    private static let path = TreePath("/_etclite/health")
    private static let limit = TimeAmount.seconds(1)

    private static let healthy = ByteBuffer(string: "{\"health\":\"true\"}")
    private static let unhealthy = ByteBuffer(string: "{\"health\":\"false\"}\n")
    /// etcd goes on with a full quota, under an alarm of this name; with a full disk it ends. The reason is how 3.5 tells it.
    private static let full = ByteBuffer(string: "{\"health\":\"false\",\"reason\":\"ALARM NOSPACE\"}\n")

    private static let corrupt = ByteBuffer(string: "{\"health\":\"false\",\"reason\":\"ALARM CORRUPT\"}\n")

    private static let starting = ByteBuffer(string: "{\"health\":\"false\",\"reason\":\"NOT READY, STARTING\"}\n")
    private static let leaderless = ByteBuffer(string: "{\"health\":\"false\",\"reason\":\"NOT READY, NO LEADER\"}\n")

    func respond(to request: HTTPRequest, query: Range<Int>?, on exchange: HTTPExchange) {
        guard let replica else { return finish(false, Self.starting, on: exchange) }
        if replica.isQuarantined { return finish(false, Self.corrupt, on: exchange) }
        let status = replica.status
        if !isReady { return finish(false, status.leader == 0 ? Self.leaderless : Self.starting, on: exchange) }
        let query = ProbeQuery(request, query)
        let alarms = (replica as? any OperatorDoor)?.alarms ?? []
        if let hindrance = status.hindrance, hindrance != .diskFull {
            return finish(false, ByteBuffer(string: "{\"health\":\"false\",\"reason\":\"\(V3Error(hindrance).message)\"}\n"), on: exchange)
        }
        let isFull = status.hindrance != nil || alarms.contains { $0.kind == .noSpace }
        if isFull, !query.excluded.contains("NOSPACE") { return finish(false, Self.full, on: exchange) }
        if alarms.contains(where: { $0.kind == .corrupt }), !query.excluded.contains("CORRUPT") { return finish(false, Self.corrupt, on: exchange) }
        if query.isSerializable { return finish(true, on: exchange) }
        confirm(on: exchange) { [self] problem in finish(problem == nil, on: exchange) }
    }

    /// Asks a majority whether this member knows everything.
    ///
    /// - Parameter body: gets the reason why not; is called once, unless the client goes first.
    func confirm(on exchange: HTTPExchange, _ body: @escaping (String?) -> Void) {
        guard let replica, isReady, replica.status.leader != 0 else { return body("etcdserver: no leader") }
        // Whoever comes first answers.
        var isAnswered = false
        let answer = { (problem: String?) in
            if isAnswered || !exchange.isOpen { return }
            isAnswered = true
            body(problem)
        }
        let bound = NIOLoopBound(answer, eventLoop: exchange.eventLoop)
        let timer = exchange.eventLoop.scheduleTask(in: Self.limit) { bound.value("context deadline exceeded") }
        replica.read(Self.path, recursive: false, quorum: true) { result in
            timer.cancel()
            if case .unavailable(let reason) = result.outcome { answer(V3Error(reason).message) } else { answer(nil) }
        }
    }

    /// What this member can tell by itself.
    func problem(with check: ReadyPage.Check) -> String? {
        switch check {
        case .dataCorruption:
            let alarms = (replica as? any OperatorDoor)?.alarms ?? []
            return replica?.isQuarantined == true || alarms.contains { $0.kind == .corrupt } ? "alarm activated: CORRUPT" : nil
        case .serializableRead, .linearizableRead: return isReady ? nil : "not ready"
        }
    }

    private func finish(_ isHealthy: Bool, _ reason: ByteBuffer = unhealthy, on exchange: HTTPExchange) {
        guard exchange.isOpen else { return }
        if isHealthy {
            successes &+= 1
            exchange.respond(.ok, .text, body: Self.healthy)
        } else {
            failures &+= 1
            exchange.respond(.serviceUnavailable, .text, body: reason, fields: PlainAnswers.addNoSniff)
        }
    }
}
