import EtcdFormats
import MVCC
import StorageFiles

/// The alarms under which etcd applied the entries after its database's consistent index.
///
/// Up to etcd 3.4, that index advances only with a change of keys, so the stored alarms may be those of a later entry. If one
/// was raised later, that does no harm: the entries before it changed no key. If one was disarmed later, only the log shows that
/// it rejected them.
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
    /// The size of the database does not matter: etcd applies the write that exceeds the quota, although it responds with an error.
    func rejects(_ command: MVCCCommand) -> Bool? {
        func forbids(_ alarm: EtcdAlarm) -> Bool { alarm.kind == .corrupt || Self.needsSpace(command) }
        if raised.subtracting(uncertain).contains(where: forbids) { return true }
        return uncertain.contains(where: forbids) ? nil : false
    }

    /// etcd overlooks the puts of a nested transaction, and acknowledges them.
    private static func needsSpace(_ command: MVCCCommand) -> Bool {
        switch command {
        case .grant, .operation(.put): true
        case .operation(.txn(let txn)): (txn.success + txn.failure).contains { if case .put = $0 { true } else { false } }
        case .operation, .compact, .revoke, .checkpoint, .forget: false
        }
    }
}
