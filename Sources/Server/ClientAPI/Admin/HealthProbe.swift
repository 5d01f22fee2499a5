import HTTPTransport
import NIOCore
import ReplicaRuntime
import V2Store

/// Serves `/health`. A member is healthy if it is ready, has free disk space, knows a leader, and completes a quorum read within
/// a second.
final class HealthProbe {
    /// Nil until the replica exists.
    var replica: (any V2Backend)?
    /// Whether the member serves clients.
    var isReady = false
    /// Whether the member is replacing its state database, or catching up after that.
    var isHealing = false
    private(set) var successes: UInt64 = 0
    private(set) var failures: UInt64 = 0

    /// A key that is never created, so that the read is one lookup and no listing. "Not found" counts as success.
    private static let path = TreePath("/_etclite/health")
    private static let timeout = TimeAmount.seconds(1)

    private static let healthy = ByteBuffer(string: "{\"health\":\"true\"}")
    private static let unhealthy = ByteBuffer(string: "{\"health\":\"false\"}\n")
    /// etcd raises this alarm when its quota is full, and exits when its disk is full. The `reason` field follows etcd 3.5.
    private static let full = ByteBuffer(string: "{\"health\":\"false\",\"reason\":\"ALARM NOSPACE\"}\n")

    private static let corrupt = ByteBuffer(string: "{\"health\":\"false\",\"reason\":\"ALARM CORRUPT\"}\n")

    private static let starting = ByteBuffer(string: "{\"health\":\"false\",\"reason\":\"NOT READY, STARTING\"}\n")
    private static let healing = ByteBuffer(string: "{\"health\":\"false\",\"reason\":\"NOT READY, HEALING\"}\n")
    private static let leaderless = ByteBuffer(string: "{\"health\":\"false\",\"reason\":\"NOT READY, NO LEADER\"}\n")

    func respond(to request: HTTPRequest, query: Range<Int>?, on exchange: HTTPExchange) {
        guard let replica else { return finish(false, isHealing ? Self.healing : Self.starting, on: exchange) }
        if replica.isQuarantined { return finish(false, Self.corrupt, on: exchange) }
        let status = replica.status
        if !isReady { return finish(false, status.leader == 0 ? Self.leaderless : Self.starting, on: exchange) }
        let query = ProbeQuery(request, query)
        let alarms = (replica as? any MaintenanceBackend)?.alarms ?? []
        if let stall = status.writeStall, stall != .diskFull {
            return finish(
                false, ByteBuffer(string: "{\"health\":\"false\",\"reason\":\"\(V3Error(stall).message)\"}\n"), on: exchange)
        }
        let isFull = status.writeStall != nil || alarms.contains { $0.kind == .noSpace }
        if isFull, !query.excluded.contains("NOSPACE") { return finish(false, Self.full, on: exchange) }
        if alarms.contains(where: { $0.kind == .corrupt }), !query.excluded.contains("CORRUPT") {
            return finish(false, Self.corrupt, on: exchange)
        }
        if query.isSerializable { return finish(true, on: exchange) }
        confirmQuorum(on: exchange) { [self] problem in finish(problem == nil, on: exchange) }
    }

    /// Performs a linearizable read to confirm that this member is up to date.
    ///
    /// - Parameter body: Called once, with the reason for a failure or nil, unless the client disconnects first.
    func confirmQuorum(on exchange: HTTPExchange, _ body: @escaping (String?) -> Void) {
        guard let replica, isReady, replica.status.leader != 0 else { return body("etcdserver: no leader") }
        // The read races with the timer; the first to finish wins.
        var isCompleted = false
        let complete = { (problem: String?) in
            if isCompleted || !exchange.isOpen { return }
            isCompleted = true
            body(problem)
        }
        let bound = NIOLoopBound(complete, eventLoop: exchange.eventLoop)
        let timer = exchange.eventLoop.scheduleTask(in: Self.timeout) { bound.value("context deadline exceeded") }
        replica.read(Self.path, recursive: false, quorum: true) { result in
            timer.cancel()
            if case .unavailable(let reason) = result.outcome { complete(V3Error(reason).message) } else { complete(nil) }
        }
    }

    /// Runs the local part of a check and returns the reason for its failure, if any.
    func problem(with check: ReadinessHandler.Check) -> String? {
        switch check {
        case .dataCorruption:
            let alarms = (replica as? any MaintenanceBackend)?.alarms ?? []
            return replica?.isQuarantined == true || alarms.contains { $0.kind == .corrupt } ? "alarm activated: CORRUPT" : nil
        // This is the liveness check, and a restart would begin the healing again.
        case .serializableRead: return isReady || isHealing ? nil : "not ready"
        case .linearizableRead: return isReady ? nil : "not ready"
        }
    }

    private func finish(_ isHealthy: Bool, _ reason: ByteBuffer = unhealthy, on exchange: HTTPExchange) {
        guard exchange.isOpen else { return }
        if isHealthy {
            successes &+= 1
            exchange.respond(.ok, .text, body: Self.healthy)
        } else {
            failures &+= 1
            exchange.respond(.serviceUnavailable, .text, body: reason, fields: HTTPResponses.addNoSniff)
        }
    }
}
