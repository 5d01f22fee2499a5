import Auth
import History
import ReplicaCore
import Synchronization

import struct NIOConcurrencyHelpers.NIOLockedValueBox

/// An immutable copy of the replica's state that requests read without waiting. Whatever decides a request here
/// must also change the `StateStamp`, or it stays stale until the next tick.
final class ReplicaView: Sendable {
    /// Increases with each view.
    let number: UInt64
    let status: ReplicaStatus
    /// `status.now` minus the boot time, with which it advances.
    let clockOffset: Int64
    let authStores: AuthStores
    let authVersion: UInt64
    let members: [MemberRecord]
    let isLearner: Bool
    let reads: ReadView
    let alarms: [MemberAlarm]
    let quotaBytes: UInt64
    let isQuarantined: Bool
    let quarantinedMembers: [UInt64]
    let storeBytes: (total: UInt64, inUse: UInt64)

    init(of service: ReplicaService, number: UInt64) {
        let replica = service.replica
        self.number = number
        status = replica.statistics.status
        clockOffset = status.now - WallClock.bootTime
        authStores = replica.accounts.store
        authVersion = replica.accounts.version
        members = replica.membership.records
        reads = replica.reads.view
        isLearner = replica.membership.isLearner
        alarms = replica.alarms.active
        quotaBytes = replica.alarms.quotaBytes
        isQuarantined = replica.quarantine.isActive
        quarantinedMembers = replica.quarantine.members
        storeBytes = service.queues.storeBytes
    }
}

/// The latest view. Only the replica's loop publishes.
final class PublishedView: Sendable {
    private let view: NIOLockedValueBox<ReplicaView>
    /// Spares the readers the lock while nothing has changed.
    private let number: Atomic<UInt64>

    init(_ first: ReplicaView) {
        view = NIOLockedValueBox(first)
        number = Atomic(first.number)
    }

    var latest: ReplicaView { view.withLockedValue { $0 } }

    func publish(_ new: ReplicaView) {
        // Under the lock, or one loop could answer from a view that another, asked later, does not know to exist.
        view.withLockedValue { view in
            number.store(new.number, ordering: .sequentiallyConsistent)
            view = new
        }
    }

    func view(newerThan known: ReplicaView) -> ReplicaView? {
        number.load(ordering: .sequentiallyConsistent) > known.number ? latest : nil
    }
}

/// The statistics that are too costly for a view, and are fetched when a client asks for them.
struct ReplicaStatistics: Sendable {
    var counters = ReplicaCounters()
    var store = StoreStatistics()
    var peers: [PeerRecord] = []
    var followers: [FollowerRecord]?
    var appendCounts: (received: UInt64, sent: UInt64) = (0, 0)
    var archiver = ArchiverStatus()
}
