import Auth
import ReplicaCore
import V2Store

/// The read permission on which a v2 watch depends. It is rechecked whenever users or roles change, and the watch ends if it was
/// revoked.
struct WatchPermission {
    /// Nil for a guest.
    let user: AuthName?
    /// The key as the client sent it.
    let key: AuthName
    let recursive: Bool

    func isGranted(in access: V2AuthStore, policy: AccessPolicy) -> Bool {
        policy.allows(.keys(.v2), in: access) && access.allows(user, .read, key, recursive: recursive)
    }
}

/// Tracks the open v2 watches and the permissions that they were opened with. Confined to the event loop.
final class WatchGuard {
    private var watches: [ObjectIdentifier: (watch: WatchResponder, right: WatchPermission)] = [:]

    func add(_ watch: WatchResponder, _ permission: WatchPermission) { watches[ObjectIdentifier(watch)] = (watch, permission) }

    func remove(_ watch: WatchResponder) { watches[ObjectIdentifier(watch)] = nil }

    /// Ends the watches that would no longer be allowed. A password change also ends a user's watches, which were opened with the
    /// old password.
    func revokeUnauthorized(_ access: V2AuthStore, policy: AccessPolicy, changedUsers: Set<AuthName>) {
        let revoked = watches.values.filter { _, permission in
            if access.isEnabled, let user = permission.user, changedUsers.contains(user) { return true }
            return !permission.isGranted(in: access, policy: policy)
        }
        for (watch, _) in revoked { watch.revoke() }
    }
}
