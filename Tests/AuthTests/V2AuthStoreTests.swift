import Auth
import Testing

private func name(_ text: String) -> AuthName { AuthName(text.utf8) }
private func names(_ texts: [String]) -> [AuthName] { texts.map(name) }

extension V2AuthStore {
    fileprivate mutating func mustApply(_ command: V2AuthCommand) throws { _ = try apply(command).get() }

    fileprivate mutating func applyError(_ command: V2AuthCommand) -> V2AuthError? {
        if case .failure(let error) = apply(command) { return error }
        return nil
    }
}

/// Returns a store with authentication on, the root user, and the user alice with the role dev.
private func secured(read: [String] = [], write: [String] = []) throws -> V2AuthStore {
    var state = V2AuthStore()
    try state.mustApply(.createUser(User(name: name("root"), password: name("h"))))
    try state.mustApply(
        .createRole(Role(name: name("dev"), permissions: Permissions(read: names(read), write: names(write)))))
    try state.mustApply(.createUser(User(name: name("alice"), password: name("h"), roles: [name("dev")])))
    try state.mustApply(.enable)
    return state
}

@Suite("v2 users and roles")
struct V2AuthStoreTests {
    @Test("Prefix and exact patterns grant access; only prefixes apply to recursive requests")
    func prefixAndExactPatternsGrantAccess() throws {
        let state = try secured(read: ["/pub/*", "/one"], write: ["/w/*"])
        let cases: [(key: String, act: PermissionType, recursive: Bool, allowed: Bool)] = [
            ("/pub/a", .read, false, true), ("/pub/", .read, false, true), ("/pub", .read, false, false),
            ("/pub/", .read, true, true), ("/pub", .read, true, false), ("/public", .read, false, false),
            ("/one", .read, false, true), ("/one", .read, true, false), ("/one/", .read, false, false),
            ("/one/a", .read, false, false),
            ("/pub/a", .write, false, false), ("/w/a", .write, false, true), ("/w/a", .read, false, false),
            ("/w/", .write, true, true),
            ("", .read, false, false), ("/", .read, false, false), ("/priv", .read, false, false),
        ]
        for testCase in cases {
            #expect(
                state.allows(name("alice"), testCase.act, name(testCase.key), recursive: testCase.recursive)
                    == testCase.allowed,
                "\(testCase)")
            #expect(
                state.allows(name("root"), testCase.act, name(testCase.key), recursive: testCase.recursive),
                "\(testCase)")
            #expect(
                !state.allows(name("nobody"), testCase.act, name(testCase.key), recursive: testCase.recursive),
                "\(testCase)")
        }
    }

    @Test("Guests have the guest role's permissions regardless of `recursive`, and none without that role")
    func guestsUseGuestRoleIgnoringRecursive() throws {
        var state = try secured()
        #expect(state.allows(nil, .write, name("/a"), recursive: true))
        #expect(
            !state.allows(nil, .read, name(""), recursive: false), "/* does not match the empty key")
        try state.mustApply(.updateRole(name: name("guest"), grant: nil, revoke: .everything))
        #expect(!state.allows(nil, .read, name("/a"), recursive: false))
        try state.mustApply(.updateRole(name: name("guest"), grant: Permissions(read: names(["/only"])), revoke: nil))
        #expect(state.allows(nil, .read, name("/only"), recursive: true))
        try state.mustApply(.deleteRole(name("guest")))
        #expect(!state.allows(nil, .read, name("/only"), recursive: false))
    }

    @Test("Everything is allowed while authentication is off")
    func everythingIsAllowedWhileDisabled() throws {
        var state = try secured()
        #expect(!state.isRoot(nil) && !state.isRoot(name("alice")) && state.isRoot(name("root")))
        try state.mustApply(.disable)
        #expect(state.isRoot(nil) && state.allows(nil, .write, name("/a"), recursive: true))
        #expect(state.applyError(.disable) == .alreadyDisabled)
    }

    @Test("Enabling requires root, gives guests all permissions, and cannot be repeated")
    func enableRequiresRootAndCreatesGuestRole() throws {
        var state = V2AuthStore()
        #expect(state.applyError(.enable) == .noRootUser)
        try state.mustApply(.createUser(User(name: name("root"), password: name("h"))))
        try state.mustApply(.enable)
        #expect(state.role(name("guest"))?.permissions == .everything)
        #expect(state.applyError(.enable) == .alreadyEnabled)
        #expect(state.applyError(.deleteUser(name("root"))) == .cannotDeleteRootUser)
        try state.mustApply(.disable)
        try state.mustApply(.deleteUser(name("root")))
    }

    @Test("Enabling keeps an existing restricted guest role")
    func enableKeepsRestrictedGuestRole() throws {
        var state = V2AuthStore()
        try state.mustApply(.createUser(User(name: name("root"), password: name("h"))))
        try state.mustApply(.createRole(Role(name: name("guest"))))
        try state.mustApply(.enable)
        #expect(!state.allows(nil, .read, name("/a"), recursive: false))
    }

    @Test("Users can be created, updated, granted and revoked roles, and deleted")
    func usersCanBeCreatedUpdatedAndDeleted() throws {
        var state = V2AuthStore()
        #expect(state.applyError(.setUser(name: name("u"), password: nil)) == .emptyPassword(name("u")))
        #expect(
            state.apply(.setUser(name: name("u"), password: name("h")))
                == .success(.user(User(name: name("u"), password: name("h")), isNew: true)))
        #expect(state.user(name("u"))?.roles == nil)
        try state.mustApply(.setUser(name: name("u"), password: name("h2")))
        #expect(state.user(name("u")) == User(name: name("u"), password: name("h2"), roles: []))
        #expect(state.applyError(.setUser(name: name("u"), password: nil)) == .userNotChanged)
        func update(grant: [String] = [], revoke: [String] = []) -> V2AuthCommand {
            .updateUser(name: name("u"), password: nil, grant: names(grant), revoke: names(revoke))
        }
        try state.mustApply(update(grant: ["z", "a"]))
        #expect(state.user(name("u"))?.roles == names(["a", "z"]))
        #expect(state.applyError(update(grant: ["a"])) == .roleGranted(name("a"), user: name("u")))
        #expect(state.applyError(update(revoke: ["b"])) == .roleNotGranted(name("b"), user: name("u")))
        try state.mustApply(update(grant: ["b"], revoke: ["a", "z", "b"]))
        #expect(state.user(name("u"))?.roles == [])
        #expect(
            state.applyError(.createUser(User(name: name("u"), password: name("h"), roles: [])))
                == .userExists(name("u")))
        try state.mustApply(.deleteUser(name("u")))
        #expect(state.applyError(.deleteUser(name("u"))) == .noUserToDelete(name("u")))
        #expect(state.applyError(update(grant: ["a"])) == .noSuchUser(name("u")))
    }

    @Test("A rejected command is not even partly applied")
    func rejectedCommandChangesNothing() throws {
        var state = try secured(read: ["/a"])
        let before = state
        let both = Permissions(read: names(["/new"]), write: names(["/w", "/w"]))
        #expect(
            state.applyError(.updateRole(name: name("dev"), grant: both, revoke: nil))
                == .permissionExists(name("/w"), isRead: false))
        #expect(
            state.applyError(
                .updateUser(name: name("alice"), password: name("x"), grant: names(["r"]), revoke: names(["none"])))
                != nil)
        #expect(state == before)
    }

    @Test("Role patterns are stored as given and sorted after an update; null differs from empty")
    func rolePatternsAreSortedAfterUpdate() throws {
        var state = V2AuthStore()
        try state.mustApply(.createRole(Role(name: name("r"), permissions: Permissions(read: names(["/z", "/a"])))))
        #expect(state.role(name("r"))?.permissions == Permissions(read: names(["/z", "/a"])))
        try state.mustApply(.updateRole(name: name("r"), grant: Permissions(read: names(["/b"])), revoke: nil))
        #expect(state.role(name("r"))?.permissions == Permissions(read: names(["/a", "/b", "/z"]), write: []))
        let none = V2AuthCommand.updateRole(name: name("r"), grant: nil, revoke: Permissions(read: names(["/none"])))
        #expect(state.applyError(none) == .roleNotChanged)
        for command in [V2AuthCommand.deleteRole(BuiltIn.root), .createRole(Role(name: BuiltIn.root))] {
            #expect(state.applyError(command) == .roleIsBuiltIn(BuiltIn.root))
        }
        #expect(state.allRoles.map(\.name) == names(["r", "root"]))
    }

    @Test("Each of many users is found by name")
    func manyUsersAreFoundByName() throws {
        var state = V2AuthStore()
        for number in (0..<300).reversed() {
            try state.mustApply(.createUser(User(name: name("u\(number)"), password: name("h"))))
        }
        for number in 0..<300 { #expect(state.user(name("u\(number)")) != nil) }
        #expect(state.user(name("u300")) == nil && state.user(name("")) == nil)
        #expect(state.users.map(\.name) == state.users.map(\.name).sorted { $0.lexicographicallyPrecedes($1) })
    }
}

@Suite("The requester of a log entry")
struct RequesterTests {
    @Test(
        "Names that contain an at sign and Unix socket addresses survive a round trip",
        arguments: [
            (nil, "127.0.0.1:1"), ("alice", "127.0.0.1:1"), ("a@b", "[::1]:1"), (nil, "@"), ("bob", "@"), ("x@", "@"),
            (nil, ""),
        ]
            as [(String?, String)])
    func requesterSurvivesRoundTrip(user: String?, address: String) {
        let requester = Requester(user: user.map(name), address: name(address))
        #expect(Requester(requester.client) == requester)
    }
}
