import Auth
import ReplicaCore

/// The replica's interface for v3 users and roles. Confined to one event loop, like `ReplicaBackend`.
package protocol AuthBackend: AnyObject {
    /// The users and roles as applied on this member.
    var v3AuthStore: V3AuthStore { get }
    /// A fast path for `v3AuthStore.isEnabled`, which every request checks.
    var isV3AuthEnabled: Bool { get }

    /// Changes users or roles, and completes when the change is applied on this member.
    ///
    /// - Parameter client: The caller, encoded by `Requester`.
    func changeV3Auth(_ command: V3AuthCommand, client: [UInt8], completion: @escaping (V3AuthChangeResult) -> Void)

    /// Returns the user who obtained the token with this digest from any member, or nil if the token is unknown or has
    /// expired. A lookup resets the token's idle timeout.
    func user(ofToken digest: [UInt8]) -> AuthName?

    /// An upper bound for the index of every response that this member has sent so far.
    var appliedIndex: UInt64 { get }
}
