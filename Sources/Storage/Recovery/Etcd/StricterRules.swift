import Auth
import Bcrypt

/// The rules of authorization that etcd lacks, or has only in its latest patch releases; see docs/migration.md.
///
/// etcd's files record neither its patch release nor its clients' reads, so the users and the switches decide which
/// rules are named.
enum StricterRules {
    /// Returns a warning for each way in which a client that etcd admitted is rejected after the import.
    static func notices(about access: AuthStores, hasV2Keys: Bool, hasV3Keys: Bool) -> [String] {
        var notices: [String] = []
        if access.v2.isEnabled != access.v3.isEnabled, access.v2.isEnabled ? hasV3Keys : hasV2Keys {
            let (on, off) = access.v2.isEnabled ? ("v2", "v3") : ("v3", "v2")
            notices.append(
                "only \(on) authentication is enabled, which closes the \(off) keys to all clients; "
                    + "to keep them open as in etcd, start every member with --open-\(off)-keys")
        }
        let hashes = access.v2.users.map(\.password) + access.v3.users.compactMap(\.password)
        if let cost = hashes.compactMap({ BcryptHash($0)?.cost }).max(), cost > BcryptHash.maxForeignCost {
            notices.append(
                "some passwords have a bcrypt cost of \(cost); to accept them, start every member with --bcrypt-cost \(cost)"
            )
        }
        if access.v2.isEnabled || access.v3.isEnabled {
            notices.append(
                "the member list, the status and the alarm list need a user, but Patroni before 4.1.1 and RabbitMQ 3.10 ask "
                    + "without one; \(legacyAdvice)")
            notices.append(
                "snapshots, maintenance and changes of members and alarms need root through both APIs, and an empty password "
                    + "never authenticates; check the credentials of your scripts")
        }
        return access.v3.isEnabled ? notices + v3Notices(about: access.v3) : notices
    }

    private static let legacyAdvice = "if you have such clients, start every member with --legacy-auth"

    private static func v3Notices(about store: V3AuthStore) -> [String] {
        let forAll = [
            "renewing a lease needs a valid login with write permission on its keys, but an older Patroni renews with its token "
                + "from etcd; \(legacyAdvice)",
            "the other lease calls need a user, and a change of password also ends the user's JWTs; "
                + "check that your clients log in again when their token is rejected",
        ]
        guard store.users.contains(where: { !store.isRoot($0.name) }) else { return forAll }
        return forAll + [
            "users other than root cannot compact, as kube-apiserver does, or list the leases of keys that they may not read; "
                + legacyAdvice,
            "users other than root need permissions for nested transactions, previous values and the keys of a lease that they "
                + "inspect, and a watch ends with its permission; check their roles",
        ]
    }
}
