import Access
import Revisions
import Wire

/// What `state.checksum` says: that the rows of `state` and `members`, users and roles, and the ends of `events` are of one moment.
///
/// So are the counters of the store with revisions, and its leases.
///
/// The state hash covers the nodes and keys. Whether a membership entry counts is decided by the members, and what a node gets as its index by
/// `keys_index`; with either of another moment, this member would answer and hash otherwise than all others.
struct StateChecksum {
    /// The first and last index in `events`; zeros when there is none.
    typealias EventRange = (first: Int64, last: Int64)

    /// Members, users and roles change seldom, so their part comes first and is kept.
    private(set) var seldom: UInt32

    init(_ members: [Member], _ access: AccessState) {
        var sum = CRC32C()
        for member in members {
            for text in [
                member.id.description, member.name, member.peerURLs.joined(separator: ","), member.clientURLs.joined(separator: ","),
                member.isLearner ? "1" : "0", member.isRemoved ? "1" : "0",
            ] { StateChecksum.add(text, to: &sum) }
            for alarm in member.alarms { StateChecksum.add(alarm.rawValue, to: &sum) }
        }
        if !access.isUntouched { StateChecksum.add(access, to: &sum) }
        if !access.ranges.isUntouched { StateChecksum.add(access.ranges, to: &sum) }
        seldom = sum.value
    }

    private static func add(_ access: AccessState, to sum: inout CRC32C) {
        add(access.isEnabled ? "enabled" : "disabled", to: &sum)
        func addAll(_ lists: [[AccessName]?]) {
            for list in lists {
                add(list.map { "\($0.count)" } ?? "-", to: &sum)
                for name in list ?? [] { sum.update(name + [0]) }
            }
        }
        for user in access.users { addAll([[user.name, user.password], user.roles]) }
        for role in access.roles { addAll([[role.name], role.permissions.read, role.permissions.write]) }
    }

    private static func add(_ access: RangeAccess, to sum: inout CRC32C) {
        add("ranges \(access.isEnabled ? "enabled" : "disabled") \(access.revision)", to: &sum)
        for user in access.users {
            add("user \(user.password == nil ? "-" : "password") \(user.roles.count)", to: &sum)
            for text in [user.name, user.password ?? []] + user.roles { sum.update(text + [0]) }
        }
        for role in access.roles {
            add("role \(role.grants.count)", to: &sum)
            sum.update(role.name + [0])
            for grant in role.grants {
                add("\(grant.acts.rawValue) \(grant.range.start.count)", to: &sum)
                sum.update(grant.range.start + grant.range.rangeEnd)
            }
        }
    }

    /// Leases by id with their seconds, in any order.
    static func sum(of leases: [Int64: Int64]) -> UInt64 {
        leases.reduce(0) { total, lease in
            var sum = CRC32C()
            sum.update(UInt64(bitPattern: lease.key))
            sum.update(UInt64(bitPattern: lease.value))
            return total &+ UInt64(sum.value)
        }
    }

    /// - Parameter leases: what `sum(of:)` gives.
    func value(_ state: TreeState, events: EventRange, leases: UInt64) -> UInt32 {
        var sum = CRC32C(seed: seldom)
        // A directory whose store with revisions nobody has used has the checksum that it had before there was one.
        if !state.revisions.isUntouched || leases != 0 {
            for number in [state.revisions.current, state.revisions.compacted, state.revisions.change] { StateChecksum.add("\(number)", to: &sum) }
            StateChecksum.add("\(leases)", to: &sum)
        }
        for text in [
            "\(state.applied.index)", "\(state.applied.term)", "\(state.time)", "\(state.keysIndex)", state.hash.hex, state.clusterVersion,
            "\(events.first)", "\(events.last)",
        ] { StateChecksum.add(text, to: &sum) }
        return sum.value
    }

    private static func add(_ text: String, to sum: inout CRC32C) { sum.update(Array(text.utf8) + [0]) }
}
