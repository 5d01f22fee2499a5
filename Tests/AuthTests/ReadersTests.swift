import Auth
import MVCC
import Testing

@Suite("Since when a user has had its permissions")
struct ReadersTests {
    private let user = AuthName("alice".utf8)
    private let role = AuthName("app".utf8)

    private func range(_ start: String, _ end: String) -> KeyRange {
        KeyRange(key: Array(start.utf8), rangeEnd: Array(end.utf8))
    }

    @Test func onlyFurtherReadableKeysMoveTheTimeOfAV3User() {
        var access = AuthStores()
        let steps: [(V3AuthCommand, since: Int64?)] = [
            (.addUser(user, password: nil), nil), (.addRole(role), nil),
            (.grantRange(RangePermission(.read, range("b", "f")), to: role), nil), (.grantRole(role, to: user), 3),
            (.grantRange(RangePermission(.readWrite, range("c", "d")), to: role), 3),
            (.grantRange(RangePermission(.write, range("x", "y")), to: role), 3),
            (.grantRange(RangePermission(.read, range("x", "y")), to: role), 6),
            (.revokeRange(range("b", "f"), from: role), 6),
            (.grantRange(RangePermission(.read, range("b", "f")), to: role), 8),
            (.grantRole(BuiltIn.root, to: user), 9),
            (.revokeRole(BuiltIn.root, from: user), 9), (.deleteUser(user), nil),
        ]
        for (revision, (command, since)) in steps.enumerated() {
            let before = access.v3
            _ = access.v3.apply(command)
            access.updateReaders(after: command, from: before, at: Int64(revision))
            #expect(access.readers.v3[user] == since, "\(command)")
        }
    }

    @Test func onlyFurtherReadableKeysMoveTheTimeOfAV2UserOrGuest() {
        func reading(_ pattern: String) -> Permissions { Permissions(read: [AuthName(pattern.utf8)]) }
        var access = AuthStores()
        let steps: [(V2AuthCommand, user: Int64?, guest: Int64?)] = [
            (.createUser(User(name: user, password: [1], roles: [role])), nil, nil),
            (.createRole(Role(name: role, permissions: reading("/app/*"))), 1, nil),
            (.setUser(name: user, password: [2]), 1, nil),
            (.updateRole(name: role, grant: reading("/app/x*"), revoke: nil), 1, nil),
            (.updateRole(name: role, grant: reading("/app*"), revoke: nil), 4, nil),
            (.createUser(User(name: BuiltIn.root, password: [1])), 4, nil), (.enable, 4, 6),
            (.updateUser(name: user, password: nil, grant: [BuiltIn.guest], revoke: []), 7, 6),
            (.deleteUser(user), nil, 6),
        ]
        for (index, step) in steps.enumerated() {
            let before = access.v2
            _ = access.v2.apply(step.0)
            access.updateReaders(after: step.0, from: before, at: Int64(index))
            #expect(access.readers.v2[user] == step.user && access.readers.v2[[]] == step.guest, "\(step.0)")
        }
    }
}
