import Auth
import ReplicaCore

/// The read permission on which a v2 watch depends. It is rechecked whenever users or roles change, and the watch ends if it was
/// revoked.
struct WatchPermission {
    /// Nil for a guest.
    let user: AuthName?
    /// The key as the client sent it.
    let key: AuthName
    let recursive: Bool

    func isGranted(in access: AuthStores, policy: AccessPolicy) -> Bool {
        policy.allows(.keys(.v2), in: access) && access.v2.allows(user, .read, key, recursive: recursive)
    }
}
