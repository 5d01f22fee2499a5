import MVCC
import Members
import V2Store

/// The entry that a leader logs instead of a request that an alarm forbids: an empty entry with the request's number,
/// and the alarm in `operation`. Every version applies it as a no-op.
package enum AlarmRejection {
    /// The raw values are stored (`log.operation`); never renumber.
    enum Operation: UInt8 {
        case noSpace = 1
        case corrupt = 2
    }

    /// The entry to log for `payload` while `alarms` are raised: the payload itself if they allow it.
    ///
    /// As in etcd, CORRUPT forbids every v3 write, and NOSPACE forbids puts, transactions that contain one, and lease
    /// grants. NOSPACE also forbids v2 writes that add data.
    package static func entry(for payload: EntryPayload, under alarms: [Member.Alarm]) -> EntryPayload {
        let v2 = CommandCodec.decode(payload)
        let v3 = MVCCCodec.decode(payload)
        let operation: Operation
        if alarms.contains(.corrupt), v3?.isClientWrite == true {
            operation = .corrupt
        } else if alarms.contains(.noSpace), v3?.addsData == true || v2?.addsData == true {
            operation = .noSpace
        } else {
            return payload
        }
        return EntryPayload(
            kind: .empty, operation: operation.rawValue, time: payload.time, client: payload.client,
            request: payload.request,
            proposer: payload.proposer)
    }

    /// Returns the error that an empty entry represents, or nil for the no-op entry that starts a term.
    package static func rejection(of payload: EntryPayload) -> MVCCError? {
        switch Operation(rawValue: payload.operation) {
        case .noSpace: .noSpace
        case .corrupt: .corrupt
        case nil: nil
        }
    }
}

extension MVCCCommand {
    /// False for the leader's own lease maintenance.
    fileprivate var isClientWrite: Bool {
        if case .revoke(_, let isExpiry) = self { return !isExpiry }
        if case .compact = self { return true }
        if case .forget = self { return true }
        if case .operation = self { return true }
        return addsData
    }

    /// Whether the command may put a key or grants a lease.
    package var addsData: Bool {
        if case .grant = self { return true }
        if case .operation(let operation) = self { return operation.containsPut }
        return false
    }
}

extension Operation {
    fileprivate var containsPut: Bool {
        switch self {
        case .put: true
        case .range, .delete: false
        case .txn(let txn): txn.success.contains(where: \.containsPut) || txn.failure.contains(where: \.containsPut)
        }
    }
}

extension Command {
    /// Whether the quota applies. Deletes free space, and a refresh only moves an expiration, so that locks survive a
    /// full store.
    package var addsData: Bool {
        switch operation {
        case .set, .create, .createInOrder, .update, .compareAndSwap: !isRefresh
        case .delete, .compareAndDelete, .expire: false
        }
    }
}
