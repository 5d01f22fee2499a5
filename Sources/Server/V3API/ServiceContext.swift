import APICommon
import GoCompat
import HTTPTransport
import MVCC
import NIOCore
import ReplicaCore
import ReplicaRuntime

/// The state that all v3 services share. Confined to the event loop.
package final class ServiceContext {
    package let replica: any ReplicaBackend
    package let kv: any KVBackend
    package let cluster: any MaintenanceBackend
    package let authorizer: V3Authorizer
    package let gate: AccessGate
    let leaseChanges = RequestWindow(permits: 1024)
    let lockWrites = RequestWindow(permits: 4)
    let leaseAuthorizer: LeaseAuthorizer
    let events = EventEncodings()
    package let settings: V3Settings
    package let shared: SharedClientState
    package let traffic: TrafficMonitor
    package let metrics: V3Metrics
    /// The listener's memory budget, once there is a listener.
    package var budget = MemoryBudget()
    package let loop: any EventLoop

    /// - Parameter hasher: Shared by both APIs, so that only one password is hashed at a time.
    package init(
        _ backend: any ReplicaBackend, settings: V3Settings, policy: AccessPolicy = AccessPolicy(),
        hasher: PasswordHasher,
        loop: any EventLoop
    ) {
        replica = backend
        kv = backend
        cluster = backend
        shared = hasher.shared
        traffic = hasher.shared.traffic
        let jwt = settings.jwtProvider.map { JWTWorker($0, loop: loop, permits: hasher.shared.tokens) }
        authorizer = V3Authorizer(backend, hasher: hasher, jwt: jwt, policy: policy)
        gate = AccessGate(backend, authorizer: authorizer, hasher: hasher)
        leaseAuthorizer = LeaseAuthorizer(backend)
        self.settings = settings
        metrics = V3Metrics(
            slowRequests: SlowRequestLog(settings.slowRequests, shared: shared, write: settings.logSlowRequest))
        self.loop = loop
    }

    /// Tells the budget whether authentication is on, and returns that.
    @discardableResult
    package func publishHasUsers() -> Bool {
        let hasUsers = gate.hasUsers
        if budget.hasUsers.load(ordering: .relaxed) != hasUsers { budget.hasUsers.store(hasUsers, ordering: .relaxed) }
        return hasUsers
    }

    /// - Parameter revision: Nil for methods that do not involve the MVCC store.
    func header(_ revision: Int64?) -> V3Header {
        let origin = replica.origin
        return V3Header(cluster: origin.clusterID, member: origin.memberID, revision: revision ?? 0, term: origin.term)
    }

    /// A header with the current revision.
    var header: V3Header { header(kv.revisions.current) }

    package var version: ReportedVersion {
        ReportedVersion(server: settings.serverVersion, agreed: replica.status.clusterVersion)
    }

    /// The error for a call that requires a leader, if this member knows none.
    func missingLeaderError(for caller: Caller) -> V3Error? {
        caller.requiresLeader && replica.status.leader == 0 ? .noLeader : nil
    }

    func authorize(_ caller: Caller, _ permission: RequiredPermission) throws(V3Error) {
        if let error = missingLeaderError(for: caller) { throw error }
        try authorizer.authorize(caller, permission)
    }

    /// Executes a read with a small result, and denies it if the caller has lost permission by the time it completes.
    func read(
        _ operation: Operation, isSerializable: Bool, _ caller: Caller,
        _ completion: @escaping (MVCCResult<OperationResult>) -> Void
    ) {
        kv.readAll(caller.makeCursor(operation), isSerializable: isSerializable, admit: caller.makeCursorAdmission()) {
            [self] in
            withdraw($0, onCancelOf: caller)
        } completion: { [authorizer, replica] result in
            caller.trace.add(replica.takeTiming())
            if case .done = result, !authorizer.mayStillRead(caller, operation) { return completion(.denied) }
            completion(result)
        }
    }

    /// Whether a request may be rejected because of stale permissions or alarms, and this member has a leader to catch
    /// up with.
    var mayRejectOnStaleState: Bool {
        (gate.hasUsers || !cluster.alarms.isEmpty) && replica.status.leader != 0
    }

    /// The alarms in the log, and CORRUPT for each quarantined member. Only the former restrict writes.
    package var reportedAlarms: [MemberAlarm] {
        let logged = cluster.alarms
        return logged
            + replica.quarantinedMembers.map { MemberAlarm(member: $0, kind: .corrupt) }.filter { !logged.contains($0) }
    }

    /// Checks the alarms and the quota before a write.
    ///
    /// - Parameter adds: The number of bytes that the write adds to the store; nil if it does not grow the store.
    func checkAlarms(adds bytes: Int?) throws(V3Error) {
        for alarm in cluster.alarms {
            if alarm.kind == .corrupt { throw .corrupt }
            if bytes != nil { throw .noSpace }
        }
        if let bytes, !cluster.mayGrow(by: bytes) { throw .noSpace }
    }
}

/// The operator's settings for the v3 API.
package struct V3Settings: Sendable {
    /// The maximum size of a write request (`--max-request-bytes`).
    package var maxRequestBytes = 3 << 19
    /// The maximum size of the keys that a write returns.
    package var maxResultBytes: Int = 128 << 20
    /// The maximum number of operations in each list of a transaction (`--max-txn-ops`).
    package var maxTxnOps = 128
    package var compactionRetention = CompactionRetention.all
    /// Whether `/metrics` includes call latency histograms (`--metrics`).
    package var recordsLatency = false
    package var slowRequests = SlowRequestThresholds()
    /// Writes a warning to the server log.
    package var logSlowRequest: @Sendable (ZapEntry) -> Void = { _ in }
    /// The etcd version reported to clients (`Status`, `/version`).
    package var serverVersion = "3.7.1"
    /// Signs tokens (`--auth-token`); nil for simple tokens, which are random and replicated through the log.
    package var jwtProvider: JWTProvider?
    /// The format of the Snapshot call (`--snapshot-format`); nil for etclite's own.
    package var snapshotFormat: (any SnapshotFormat)?
    /// The maximum number of JSON calls in progress (`--max-concurrent-streams`); nil for no limit.
    package var maxJSONCalls: Int?

    package init() {}

    /// The maximum size of any received message.
    package var maxMessageBytes: Int { maxRequestBytes + 512 << 10 }

    /// The limit on all lists of a transaction together, including nested ones. etcd limits only each of the three
    /// lists.
    var maxTotalTxnOps: Int {
        min(max(Self.defaultTotalTxnOps, 3 * min(maxTxnOps, Self.highestTxnOps)), Self.highestTxnOps)
    }

    /// The maximum size of a request in JSON. Base64 makes a message longer by a third, and field names and escapes add
    /// to that, most of all for many small operations.
    package var maxJSONBytes: Int { 2 * maxMessageBytes + 128 * (maxTotalTxnOps - Self.defaultTotalTxnOps) }

    /// The maximum number of brackets and commas of a request in JSON. The largest transaction fits.
    var maxJSONTokens: Int { 200_000 * maxTotalTxnOps / Self.defaultTotalTxnOps }

    private static let defaultTotalTxnOps = 16_384
    /// The highest effective values of the two limits. Such a request still fits into a log entry that members can
    /// replicate.
    package static let highestTxnOps = 500_000
    package static let highestRequestBytes = 200 << 20
}
