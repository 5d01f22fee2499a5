import History
import InspectProto

extension FuzzTarget {
    /// The changes that `etclitectl` receives from a member.
    static let changes = FuzzTarget(
        name: "changes",
        seeds: {
            let change = KeyChange(
                space: .v2, key: bytes("/k"), index: 1, revision: 2, time: 3, user: bytes("root"), client: [],
                action: .set,
                before: nil, after: KeyState(value: bytes("v"), created: 2, modified: 2, expiration: 4))
            return [PackedChanges.encode([change, change])]
        },
        run: { input in
            guard let decoded = PackedChanges.decode(input, in: .v2) else { return false }
            precondition(PackedChanges.decode(PackedChanges.encode(decoded), in: .v2) == decoded)
            return true
        })
}
