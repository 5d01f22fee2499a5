import Auth
import Codec
import MVCC
import Members

/// The `state.checksum` column. It shows that these come from the same transaction: the `state` and `members` rows,
/// users and roles, the first and last event index, and the MVCC counters and leases.
///
/// The state hash covers only nodes and keys. But the members decide whether a membership entry takes effect, and
/// `keys_index` decides a node's index. If either came from another transaction, this member's responses and hashes
/// would diverge.
struct StateChecksum {
    /// The first and last index in `events`; zeros if it is empty.
    typealias EventRange = (first: Int64, last: Int64)

    /// The checksum of members, users and roles. They rarely change, so they come first and their part is cached.
    private(set) var cachedPart: UInt32

    init(_ members: [Member], _ access: AuthStores) {
        var sum = CRC32C()
        for member in members {
            for text in [
                member.id.description, member.name, member.peerURLs.joined(separator: ","),
                member.clientURLs.joined(separator: ","),
                member.isLearner ? "1" : "0", member.isRemoved ? "1" : "0",
            ] { StateChecksum.add(text, to: &sum) }
            for alarm in member.alarms { StateChecksum.add(alarm.rawValue, to: &sum) }
            if member.hasOperatorAlarm { StateChecksum.add("operator", to: &sum) }
        }
        if !access.v2.isUntouched { StateChecksum.add(access.v2, to: &sum) }
        if !access.v3.isUntouched { StateChecksum.add(access.v3, to: &sum) }
        for (api, user, since) in access.readers.rows {
            StateChecksum.add("reader \(api) \(since) \(user.count)", to: &sum)
            sum.update(user)
        }
        cachedPart = sum.value
    }

    private static func add(_ access: V2AuthStore, to sum: inout CRC32C) {
        add(access.isEnabled ? "enabled" : "disabled", to: &sum)
        func addAll(_ lists: [[AuthName]?]) {
            for list in lists {
                add(list.map { "\($0.count)" } ?? "-", to: &sum)
                for name in list ?? [] { sum.update(name + [0]) }
            }
        }
        for user in access.users { addAll([[user.name, user.password], user.roles]) }
        for role in access.roles { addAll([[role.name], role.permissions.read, role.permissions.write]) }
    }

    private static func add(_ access: V3AuthStore, to sum: inout CRC32C) {
        add("ranges \(access.isEnabled ? "enabled" : "disabled") \(access.revision)", to: &sum)
        for user in access.users {
            add("user \(user.password == nil ? "-" : "password") \(user.roles.count)", to: &sum)
            for text in [user.name, user.password ?? []] + user.roles { sum.update(text + [0]) }
        }
        for role in access.roles {
            add("role \(role.grants.count)", to: &sum)
            sum.update(role.name + [0])
            for grant in role.grants {
                add("\(grant.kind.rawValue) \(grant.range.start.count)", to: &sum)
                sum.update(grant.range.start + grant.range.rangeEnd)
            }
        }
    }

    /// - Parameter leases: `StoredLeases.checksum`.
    func value(_ state: StateMetadata, events: EventRange, leases: UInt64) -> UInt32 {
        var sum = CRC32C(seed: cachedPart)
        if !state.revisions.isInitial || leases != 0 {
            for number in [state.revisions.current, state.revisions.compacted, state.revisions.change] {
                StateChecksum.add("\(number)", to: &sum)
            }
            StateChecksum.add("\(leases)", to: &sum)
            let skipped = state.revisions.skipped
            if !skipped.isEmpty { StateChecksum.add("\(skipped.lowerBound)-\(skipped.upperBound)", to: &sum) }
        }
        if state.forgetting != Forgetting() {
            StateChecksum.add("\(state.forgetting.entry) \(state.forgetting.upTo)", to: &sum)
        }
        if state.ttlClockOffset != 0 { StateChecksum.add("\(state.ttlClockOffset)", to: &sum) }
        for text in [
            "\(state.applied.index)", "\(state.applied.term)", "\(state.time)", "\(state.keysIndex)", state.hash.hex,
            state.clusterVersion,
            "\(events.first)", "\(events.last)",
        ] { StateChecksum.add(text, to: &sum) }
        return sum.value
    }

    private static func add(_ text: String, to sum: inout CRC32C) { sum.update(Array(text.utf8) + [0]) }
}
