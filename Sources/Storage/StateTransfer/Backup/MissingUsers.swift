import Auth
import StorageFiles

/// The note in a recording that its cluster has authentication, whose users a watch cannot see.
///
/// It is an empty v3 role, so every copy of the state has it, every release can read it, and it takes no revision.
package enum MissingUsers {
    private static let role: AuthName = Array("etclite-recorded-without-users".utf8)

    /// The command that makes the note.
    package static var note: V3AuthCommand { .addRole(role) }

    /// The users and roles of a state that has only the note.
    package static var noted: AuthStores {
        var access: AuthStores = AuthStores()
        _ = access.v3.apply(note)
        return access
    }

    package static func isNoted(in access: AuthStores) -> Bool { !access.v3.isEnabled && access.v3.role(role) != nil }

    /// The users and roles for a cluster that is made from a state with these.
    ///
    /// - Throws: `rejected` if that cluster would be open although the recorded one was not, unless `mayDropAuth`.
    package static func accept(_ access: AuthStores, mayDropAuth: Bool) throws(StorageError) -> AuthStores {
        guard isNoted(in: access) else { return access }
        guard mayDropAuth else {
            throw .rejected(
                "these keys were recorded from a cluster with authentication, but without its users, so a cluster that is made "
                    + "from them is open to everyone. To accept that, give --without-auth to etcliteutl restore, replay, export or "
                    + "salvage, and keep clients away until you have turned authentication on")
        }
        var accepted: AuthStores = access
        _ = accepted.v3.apply(.deleteRole(role))
        return accepted
    }
}
