import APICommon
import HTTPTransport
import NIOCore
import ReplicaCore
import ReplicaRuntime
import V2Store

/// Serves `/health`. A member is healthy if it is ready, has no fault, knows a leader, and completes a quorum read in
/// time. With `?serializable=true` it is a liveness probe, which needs neither a quorum nor a finished start.
final class HealthProbe {
    /// Nil until the replica exists.
    var replica: (any ReplicaBackend)? { didSet { overdueReads = 0 } }
    /// Whether the member serves clients.
    var isReady = false
    /// Whether the member is replacing its state database, or catching up after that.
    var isHealing = false
    private(set) var successes: UInt64 = 0
    private(set) var failures: UInt64 = 0
    /// The reads that have outlasted `timeout`. Withdrawing them would not take them out of a stalled apply thread's
    /// queue.
    private var overdueReads = 0

    /// A key that is never created, so that the read is one lookup and no listing. "Not found" counts as success.
    private static let path = TreePath("/_etclite/health")
    private static let maxOverdueReads = 64

    private let timeout: TimeAmount
    private let healthy: ByteBuffer
    /// Whether a failure has a `reason`, as since etcd 3.5.
    private let hasReasons: Bool

    init(configuration: ClientAPIConfiguration) {
        timeout = .milliseconds(Int64(configuration.probeTimeoutMilliseconds))
        hasReasons = ReportedVersion(server: configuration.serverVersion).isAtLeast(.etcd35)
        // Scripts that were written for the v2 API compare the whole text.
        let hasEmptyReason = hasReasons && !configuration.isV2Enabled
        healthy = ByteBuffer(string: hasEmptyReason ? #"{"health":"true","reason":""}"# : #"{"health":"true"}"#)
    }

    func respond(to request: HTTPRequest, query: Range<Int>?, on exchange: HTTPExchange) {
        let query = ProbeQuery(request, query)
        if let reason = localProblem(excluding: query.excluded) { return fail(reason, on: exchange) }
        if query.isSerializable { return succeed(on: exchange) }
        if let fault = replica?.status.fault, fault != .diskFull { return fail(V3Error(fault).message, on: exchange) }
        guard let replica else { return fail(isHealing ? "NOT READY, HEALING" : "NOT READY, STARTING", on: exchange) }
        if replica.status.leader == 0 { return fail("RAFT NO LEADER", on: exchange) }
        guard isReady else { return fail("NOT READY, STARTING", on: exchange) }
        confirmQuorum(on: exchange) { [self] problem in
            guard let problem else { return succeed(on: exchange) }
            fail("RANGE ERROR:\(problem)", on: exchange)
        }
    }

    private var alarms: [MemberAlarm] { replica?.alarms ?? [] }

    private var isCorrupt: Bool { replica?.isQuarantined == true || alarms.contains { $0.kind == .corrupt } }

    /// The alarm or the fault of this member's files that fails the liveness probe too, if any. A restart cures neither
    /// a hanging disk nor a lag.
    private func localProblem(excluding excluded: Set<String>) -> String? {
        if isCorrupt, !excluded.contains("CORRUPT") { return "ALARM CORRUPT" }
        let fault = replica?.status.fault
        if let fault, fault == .filesLocked || fault == .filesRemoved { return V3Error(fault).message }
        // etcd raises this alarm when its quota is full, and exits when its disk is full.
        let isFull = fault == .diskFull || alarms.contains { $0.kind == .noSpace }
        return isFull && !excluded.contains("NOSPACE") ? "ALARM NOSPACE" : nil
    }

    /// Performs a linearizable read to confirm that this member is up to date.
    ///
    /// - Parameter body: Called once, with the reason for a failure or nil, unless the client disconnects first.
    func confirmQuorum(on exchange: HTTPExchange, _ body: @escaping (String?) -> Void) {
        guard let replica, isReady, replica.status.leader != 0 else { return body("etcdserver: no leader") }
        guard overdueReads < Self.maxOverdueReads else { return body("context deadline exceeded") }
        // The read races with the timer; the first to finish wins.
        var isCompleted = false
        let complete = { (problem: String?) in if exchange.isOpen { body(problem) } }
        let timer = exchange.eventLoop.assumeIsolated().scheduleTask(in: timeout) { [self] in
            if Swift.exchange(&isCompleted, with: true) { return }
            overdueReads += 1
            complete("context deadline exceeded")
        }
        replica.read(Self.path, recursive: false, quorum: true, encoder: nil) { [self] result in
            if Swift.exchange(&isCompleted, with: true) {
                overdueReads -= 1
                return
            }
            timer.cancel()
            if case .unavailable(let reason) = result.outcome {
                complete(V3Error(reason).message)
            } else {
                complete(nil)
            }
        }
    }

    /// Runs the local part of a check and returns the reason for its failure, if any.
    func problem(with check: ReadinessHandler.Check) -> String? {
        switch check {
        case .dataCorruption: isCorrupt ? "alarm activated: CORRUPT" : nil
        // This is the liveness check. A restart does not help a member that waits for a quorum, and begins a healing
        // again.
        case .serializableRead: nil
        case .linearizableRead: replica?.status.fault.map { V3Error($0).message }
        case .nonLearner: replica?.isLearner == true ? "not supported for learner" : nil
        }
    }

    private func succeed(on exchange: HTTPExchange) {
        guard exchange.isOpen else { return }
        successes &+= 1
        exchange.respond(.ok, .text, body: healthy)
    }

    private func fail(_ reason: String, on exchange: HTTPExchange) {
        guard exchange.isOpen else { return }
        failures &+= 1
        var body = ByteBuffer(string: #"{"health":"false""#)
        if hasReasons { body.writeJSONString(reason, after: #","reason":"#) }
        body.writeStaticString("}\n")
        exchange.respond(.serviceUnavailable, .text, body: body, fields: HTTPResponses.noSniff)
    }
}
