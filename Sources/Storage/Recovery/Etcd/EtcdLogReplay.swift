import Auth
import EtcdFormats
import MVCC
import StateStore
import StorageFiles

/// Applies the v3 requests that are in etcd's log but not yet in its database.
///
/// The log also has the requests that etcd rejected when it applied them, so each is authorized again.
struct EtcdLogReplay {
    /// The users and roles after the requests so far.
    private(set) var auth: V3AuthStore
    var alarms: EtcdAlarmReplay
    private let database: MVCCDatabase

    init(_ database: MVCCDatabase, log: EtcdWAL?) throws(StorageError) {
        self.database = database
        auth = database.auth
        alarms = try EtcdAlarmReplay(database, log: log)
    }

    mutating func apply(_ change: LoggedAuthChange, by requester: LoggedRequester, seed: String) throws(StorageError) {
        guard auth.isRoot(requester.user) else { return }
        if auth.apply(change.command(seed: seed)) == .failure(.limitExceeded) { throw undecidable }
    }

    func apply(_ command: MVCCCommand, by requester: LoggedRequester, to new: StateImport) throws(StorageError) {
        guard let isRejected = alarms.rejects(command) else { throw undecidable }
        if !isRejected, try wasAllowed(command, requester, new) { try new.apply(command) }
    }

    /// etcd's rules became stricter over time. A request is applied if it passes the strictest, and skipped if it fails
    /// the most lenient.
    private func wasAllowed(_ command: MVCCCommand, _ requester: LoggedRequester, _ new: StateImport)
        throws(StorageError) -> Bool
    {
        guard auth.isEnabled else { return true }
        let isCurrent = requester.authRevision >= auth.revision
        switch command {
        case .compact, .grant, .checkpoint, .forget: return true
        case .revoke(let leases, _):
            var keys: [[UInt8]] = []
            for lease in leases { keys += try new.keys(ofLease: lease) }
            guard keys.allSatisfy({ auth.allows(requester.user, .write, KeyRange($0)) }) else { return false }
            if isCurrent || keys.isEmpty { return true }
            if !auth.isRoot(requester.user) { return false }
        case .operation(let operation):
            let isAllowed = try auth.allows(requester.user, command) { (lease) throws(StorageError) in
                try new.keys(ofLease: lease)
            }
            if isCurrent, isAllowed { return true }
            let writes = Self.unnestedWrites(of: operation)
            if writes.contains(where: { !isCurrent || !auth.allows(requester.user, .write, $0) }) { return false }
        }
        throw undecidable
    }

    private static func unnestedWrites(of operation: Operation, isNested: Bool = false) -> [KeyRange] {
        switch operation {
        case .range: []
        case .put(let request): [KeyRange(request.key)]
        case .delete(let request): [request.range]
        case .txn(let txn):
            isNested ? [] : (txn.success + txn.failure).flatMap { unnestedWrites(of: $0, isNested: true) }
        }
    }

    private var undecidable: StorageError {
        .rejected(
            "\(database.path) does not contain the last entries of the WAL, and only etcd can determine whether they were rejected: "
                + "start etcd again, put or delete any key with `ETCDCTL_API=3 etcdctl`, stop it, and retry")
    }
}

/// The alarms under which etcd applied the entries after its database's consistent index.
///
/// Up to etcd 3.4, that index advances only with a change of keys, so the stored alarms may be those of a later entry.
/// If one was raised later, that does no harm: the entries before it changed no key. If one was disarmed later, only
/// the log shows that it rejected them.
struct EtcdAlarmReplay {
    private(set) var raised: Set<EtcdAlarm>
    /// Alarms that may or may not be in force.
    private var uncertain: Set<EtcdAlarm> = []

    init(_ database: MVCCDatabase, log: EtcdWAL?) throws(StorageError) {
        raised = database.alarms
        guard let log else { return }
        var earlier: [EtcdAlarm: Bool] = [:]
        for offset in 0..<log.count {
            guard case (let index, .alarm(let alarm, let isRaised)) = try log.effect(of: offset) else { continue }
            if index <= database.applied {
                earlier[alarm] = isRaised
            } else if !isRaised, !raised.contains(alarm) {
                if earlier[alarm] == true { raised.insert(alarm) }
                if earlier[alarm] == nil, log.position(of: 0).index > 1 { uncertain.insert(alarm) }
            }
        }
    }

    mutating func set(_ alarm: EtcdAlarm, isRaised: Bool) {
        uncertain.remove(alarm)
        if isRaised {
            raised.insert(alarm)
        } else if raised.remove(alarm) != nil, !raised.contains(where: { $0.kind == alarm.kind }) {
            // Before 3.6, the end of one kind of alarm also lifts the other, until the member restarts.
            uncertain.formUnion(raised)
        }
    }

    /// Whether an alarm rejected the command; nil if the files do not tell.
    ///
    /// The size of the database does not matter: etcd applies the write that exceeds the quota, although it responds
    /// with an error.
    func rejects(_ command: MVCCCommand) -> Bool? {
        func forbids(_ alarm: EtcdAlarm) -> Bool { alarm.kind == .corrupt || Self.needsSpace(command) }
        if raised.subtracting(uncertain).contains(where: forbids) { return true }
        return uncertain.contains(where: forbids) ? nil : false
    }

    /// etcd overlooks the puts of a nested transaction, and acknowledges them.
    private static func needsSpace(_ command: MVCCCommand) -> Bool {
        switch command {
        case .grant, .operation(.put): true
        case .operation(.txn(let txn)):
            (txn.success + txn.failure).contains { if case .put = $0 { true } else { false } }
        case .operation, .compact, .revoke, .checkpoint, .forget: false
        }
    }
}
