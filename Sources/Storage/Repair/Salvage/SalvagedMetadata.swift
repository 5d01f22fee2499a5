import Auth
import Codec
import History
import Members
import StateStore
import StorageFiles

/// The leases, users, roles and members of a corrupt state database, as far as they are known.
struct SalvagedMetadata {
    var ttlClockOffset: Int64 = 0
    private(set) var format = FormatVersion.initial
    private(set) var access = AuthStores()
    private(set) var members: [Member] = []
    private(set) var leases: [Int64: Int64] = [:]
    private(set) var hasAllMembers = true
    private var hasAllLeases = true
    private var hasAllV2Access = true
    private var hasAllV3Access = true

    /// Long enough for an operator to check the cluster before the keys of a lease expire.
    private static let secondsOfLostLease: Int64 = 3600

    /// The metadata before the first log entry.
    init() {}

    /// - Parameter isVerified: Whether the readable rows match `StateChecksum`, so that the unreadable pages held none.
    init(_ tables: ReadableTables, _ reader: StateReader, isVerified: Bool) throws(StorageError) {
        access = try reader.access()
        members = try reader.members()
        leases = try reader.leaseTTLs()
        format = tables.format
        guard !isVerified else { return }
        hasAllMembers = tables.isComplete("members")
        hasAllLeases = tables.isComplete("leases")
        hasAllV2Access = tables.isComplete("v2_auth", "v2_users", "v2_user_roles", "v2_roles", "v2_role_permissions")
        hasAllV3Access = tables.isComplete("v3_auth", "v3_users", "v3_user_roles", "v3_roles", "v3_role_permissions")
        // Authentication cannot be enabled without a root user. If it can have been, and the switch is lost, it is on.
        if !tables.isComplete("v2_auth"), !tables.isComplete("v2_users") || access.v2.user(BuiltIn.root) != nil {
            access.v2 = V2AuthStore(isEnabled: true, users: access.v2.users, roles: access.v2.roles)
        }
        if !tables.isComplete("v3_auth"), !tables.isComplete("v3_users") || access.v3.user(BuiltIn.root) != nil {
            access.v3 = V3AuthStore(isEnabled: true, revision: 1, users: access.v3.users, roles: access.v3.roles)
        }
    }

    var isComplete: Bool { hasAllLeases && hasAllV2Access && hasAllV3Access }

    /// Repeats an entry that took effect.
    mutating func apply(_ payload: EntryPayload) {
        switch EntryKind(rawValue: payload.kind) {
        case .v2Auth: if let command = V2AuthCodec.decode(payload) { _ = access.v2.apply(command) }
        case .clock: ttlClockOffset = ClockCodec.decode(payload)?.ttlClockOffset ?? ttlClockOffset
        case .v3Auth: if let command = V3AuthCodec.decode(payload) { _ = access.v3.apply(command) }
        case .membership:
            guard let change = MembershipCodec.decode(payload) else { return }
            members = MembershipRules.applying(change, to: members)
            if case .format(let next) = change { format = max(format, next) }
        case .mvcc: applyLeaseChange(payload)
        case .empty, .keys, nil: break
        }
    }

    /// Unlike other changes, these can be repeated from any earlier entry on.
    mutating func applyLeaseChange(_ payload: EntryPayload) {
        switch MVCCCodec.decode(payload) {
        case .grant(let lease, let seconds): leases[lease] = seconds
        case .revoke(let revoked, _): for lease in revoked { leases[lease] = nil }
        default: break
        }
    }

    /// Makes the metadata usable, and describes what is missing. A missing row can only take a permission away.
    ///
    /// - Parameters:
    ///   - attached: The leases that keys are attached to.
    ///   - mayDropAuth: Whether to turn authentication off if nobody could administer the cluster, instead of throwing.
    mutating func complete(attached: Set<Int64>, mayDropAuth: Bool) throws(StorageError) -> [String] {
        var problems: [String] = []
        let unknown = attached.subtracting(leases.keys)
        for lease in unknown { leases[lease] = SalvagedMetadata.secondsOfLostLease }
        if !hasAllLeases || !unknown.isEmpty {
            problems.append(
                "the leases are partly unreadable: \(unknown.count) that have keys were granted again with a TTL of "
                    + "\(SalvagedMetadata.secondsOfLostLease) s, and those without keys may be missing")
        }
        let apis = [
            (KeySpace.v2, hasAllV2Access, access.v2.isEnabled, access.v2.user(BuiltIn.root) != nil),
            (KeySpace.v3, hasAllV3Access, access.v3.isEnabled, access.v3.isRoot(BuiltIn.root)),
        ]
        for (space, isComplete, isEnabled, hasRoot) in apis where !isComplete {
            let api = "v\(space.rawValue)"
            guard isEnabled, !hasRoot else {
                problems.append(
                    "the \(api) users and roles are partly unreadable, so some users, roles or permissions may be missing; "
                        + "authentication is \(isEnabled ? "on" : "off, as it was")")
                continue
            }
            guard mayDropAuth else {
                throw .rejected(
                    "the \(api) root user is unreadable, and authentication is or may be on. To create a cluster in which \(api) "
                        + "authentication is off, run this command again with --without-auth, start the member on loopback only, "
                        + "and create the users again before clients connect")
            }
            if space == .v2 {
                access.v2 = V2AuthStore()
            } else {
                access.v3 = V3AuthStore()
            }
            problems.append(
                "the \(api) users and roles are lost, and \(api) AUTHENTICATION IS OFF: create them again before clients connect"
            )
        }
        return problems
    }
}
