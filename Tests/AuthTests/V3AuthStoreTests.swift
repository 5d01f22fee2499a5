import MVCC
import Testing

@testable import Auth

private func name(_ text: String) -> AuthName { AuthName(text.utf8) }
/// Parses `a` (one key), `a-c` (a range) or `b-*` (all keys from b on).
private func range(_ text: String) -> KeyRange {
    let parts = text.split(separator: "-", maxSplits: 1).map { name(String($0)) }
    return KeyRange(key: parts[0], rangeEnd: parts.count == 1 ? [] : parts[1] == name("*") ? [0] : parts[1])
}

extension V3AuthStore {
    fileprivate mutating func mustApply(_ commands: V3AuthCommand...) throws {
        for command in commands { _ = try apply(command).get() }
    }

    fileprivate mutating func applyError(_ command: V3AuthCommand) -> V3AuthError? {
        if case .failure(let error) = apply(command) { return error }
        return nil
    }
}

/// Returns a store with authentication on, the root user, and the user u with the roles r and s.
private func secured(read: [String] = [], write: [String] = []) throws -> V3AuthStore {
    var access = V3AuthStore()
    try access.mustApply(
        .addUser(BuiltIn.root, password: name("h")), .grantRole(BuiltIn.root, to: BuiltIn.root),
        .addUser(name("u"), password: name("h")),
        .addRole(name("r")), .addRole(name("s")), .grantRole(name("s"), to: name("u")),
        .grantRole(name("r"), to: name("u")),
        .enable)
    for (index, text) in read.enumerated() {
        try access.mustApply(.grantRange(RangePermission(.read, range(text)), to: name(index % 2 == 0 ? "r" : "s")))
    }
    for text in write { try access.mustApply(.grantRange(RangePermission(.write, range(text)), to: name("r"))) }
    return access
}

@Suite("v3 users and roles")
struct V3AuthStoreTests {
    @Test("A range is allowed if the permissions of all the user's roles cover it together")
    func unionOfRolePermissionsCoversRange() throws {
        let access = try secured(read: ["a-c", "c-e", "k", "m-*", "p-q", "x-b"])
        let cases: [(String, Bool)] = [
            ("a", true), ("a-e", true), ("b-d", true), ("a-f", false), ("e", false), ("a-*", false), ("k", true),
            ("k\0", false),
            ("k-k\0", true),
            ("k-l", false), ("m", true), ("m-*", true), ("q-z", true), ("l-*", false), ("0", false), ("0-b", false),
            ("d\u{ff}", true), ("c-a", true),
            ("z-a", true), ("f-a", false),
        ]
        for (text, isAllowed) in cases {
            #expect(access.allows(name("u"), .read, range(text)) == isAllowed, "\(text)")
            #expect(
                !access.allows(name("u"), .write, range(text)) && !access.allows(name("v"), .read, range(text)),
                "\(text)")
            #expect(
                access.allows(BuiltIn.root, .write, range(text)) && !access.allows(nil, .read, range(text)), "\(text)")
        }
    }

    @Test("Merged random ranges cover exactly what per-key checks allow")
    func mergedRangesMatchPerKeyModel() {
        var state: UInt64 = 7
        func next(_ bound: Int) -> Int {
            state = state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
            return Int(state >> 33) % bound
        }
        func random() -> KeyRange {
            let start = [UInt8(next(12))]
            return KeyRange(
                start,
                [.single, .before([UInt8(next(13))]), .before([UInt8(next(13))]), next(8) == 0 ? .open : .single][
                    next(4)])
        }
        for _ in 0..<3000 {
            let granted = (0..<next(6)).map { _ in random() }
            let merged = MergedRanges(granted)
            let requested = random()
            if case .before(let end) = requested.end, !requested.start.lexicographicallyPrecedes(end) { continue }
            // One-byte keys and two-byte successors suffice to distinguish a single key from a prefix.
            let keys = (0..<16).flatMap { [[UInt8($0)], [UInt8($0), 0], [UInt8($0), 5]] }.filter {
                requested.contains($0)
            }
            let isOpenCovered = requested.end != .open || granted.contains { $0.end == .open }
            #expect(
                merged.covers(requested)
                    == (isOpenCovered && keys.allSatisfy { key in granted.contains { $0.contains(key) } }),
                "\(requested) in \(granted)")
        }
    }

    @Test("A transaction needs permissions for both branches and nested transactions; prev_kv needs read permission")
    func txnNeedsPermissionsForAllOperations() throws {
        let access = try secured(read: ["r-s", "x"], write: ["w", "x"])
        func allows(_ operation: Operation) -> Bool { access.allows(name("u"), operation) }
        func put(_ key: String, previous: Bool = false) -> Operation {
            var request = PutRequest(key: name(key), value: [])
            request.wantsPrevious = previous
            return .put(request)
        }
        func delete(_ text: String, previous: Bool = false) -> Operation {
            var request = DeleteRequest(range(text))
            request.wantsPrevious = previous
            return .delete(request)
        }
        #expect(
            allows(put("w")) && !allows(put("w", previous: true)) && allows(put("x", previous: true))
                && !allows(put("r")))
        #expect(
            allows(delete("w")) && !allows(delete("w", previous: true)) && allows(delete("x", previous: true))
                && !allows(delete("w-y")))
        #expect(allows(.range(RangeRequest(range("r-s")))) && !allows(.range(RangeRequest(range("w")))))
        let compare = Compare(range("ra"), .equal, .version(0))
        #expect(allows(.txn(Txn(compares: [compare], success: [put("w")], failure: [put("x")]))))
        #expect(!allows(.txn(Txn(compares: [Compare(range("o"), .equal, .version(0))], success: [put("w")]))))
        #expect(!allows(.txn(Txn(success: [put("w")], failure: [put("o")]))))
        #expect(
            !allows(.txn(Txn(success: [.txn(Txn(failure: [put("o")]))]))), "etcd does not check nested transactions")
        #expect(!allows(.txn(Txn(success: [put("w", previous: true)]))))
    }

    @Test("Attaching to or revoking a lease requires write permission on all its keys")
    func leaseUseRequiresWriteOnAllItsKeys() throws {
        let access = try secured(write: ["w"])
        func allows(_ user: AuthName?, _ command: MVCCCommand, keys: [String]) -> Bool {
            access.allows(user, command) { lease in lease == 7 ? keys.map(name) : [] }
        }
        var request = PutRequest(key: name("w"), value: [])
        request.lease = 7
        for command in [
            MVCCCommand.operation(.put(request)), .operation(.txn(Txn(failure: [.put(request)]))),
            .revoke(leases: [1, 7], isExpiry: false),
        ] {
            #expect(allows(name("u"), command, keys: ["w"]) && !allows(name("u"), command, keys: ["w", "o"]))
            #expect(
                allows(BuiltIn.root, command, keys: ["o"]) && !allows(nil, command, keys: [])
                    && !allows(name("v"), command, keys: []))
        }
        #expect(allows(name("u"), .compact(revision: 1), keys: []) && !allows(nil, .compact(revision: 1), keys: []))
    }

    @Test("Changes that would lock out root are rejected")
    func rootLockoutIsRejected() throws {
        var access = V3AuthStore()
        #expect(access.applyError(.enable) == .noRootUser)
        try access.mustApply(.addUser(BuiltIn.root, password: nil))
        #expect(access.applyError(.enable) == .rootHasNoRole)
        try access.mustApply(.grantRole(BuiltIn.root, to: BuiltIn.root), .enable, .enable)
        #expect(
            access.applyError(.deleteUser(BuiltIn.root)) == .cannotRemoveRoot
                && access.applyError(.deleteRole(BuiltIn.root)) == .cannotRemoveRoot)
        #expect(access.applyError(.revokeRole(BuiltIn.root, from: BuiltIn.root)) == .cannotRemoveRoot)
        try access.mustApply(.disable, .disable, .deleteUser(BuiltIn.root))
        #expect(access.allows(nil, .write, range("a-*")) && access.isRoot(nil) && !access.isUntouched)
    }

    @Test("Rejected commands change nothing, and the auth revision counts only changes")
    func rejectedCommandsKeepStateAndRevision() throws {
        var access = try secured(read: ["a"])
        let before = access
        let u = name("u")
        let v = name("v")
        let r = name("r")
        let t = name("t")
        let rejected: [(V3AuthCommand, V3AuthError)] = [
            (.addUser(u, password: nil), .userExists), (.addUser([], password: nil), .userNameIsEmpty),
            (.deleteUser(v), .noSuchUser),
            (.changePassword(u, of: v), .noSuchUser), (.grantRole(t, to: u), .noSuchRole),
            (.grantRole(r, to: v), .noSuchUser),
            (.revokeRole(t, from: u), .roleNotGranted), (.revokeRole(r, from: v), .noSuchUser),
            (.addRole(r), .roleExists),
            (.addRole([]), .roleNameIsEmpty), (.deleteRole(t), .noSuchRole),
            (.grantRange(.everything, to: t), .noSuchRole),
            (.revokeRange(range("a"), from: t), .noSuchRole), (.revokeRange(range("a-b"), from: r), .rangeNotGranted),
            (.logIn(u, revision: 2, digest: [1]), .oldRevision),
        ]
        for (command, error) in rejected { #expect(access.applyError(command) == error, "\(command)") }
        try access.mustApply(.grantRole(r, to: u), .enable, .logIn(u, revision: before.revision, digest: [1]))
        #expect(access == before)
        try access.mustApply(.changePassword(name("new"), of: u))
        #expect(access.revision == before.revision + 1 && access.user(u)?.password == name("new"))
    }

    @Test("A grant replaces the permission for the same range; a deleted role stays revoked when it is recreated")
    func grantReplacesSameRangeAndDeletedRoleIsRevoked() throws {
        var access = try secured(read: ["b-c", "b", "a"])
        try access.mustApply(.grantRange(RangePermission(.readWrite, range("b-c")), to: name("r")))
        #expect(
            access.role(name("r"))?.grants == [
                RangePermission(.read, range("a")), RangePermission(.readWrite, range("b-c")),
            ])
        #expect(access.allows(name("u"), .write, range("b")))
        try access.mustApply(.revokeRange(range("b-c"), from: name("r")))
        #expect(
            !access.allows(name("u"), .write, range("b")) && access.allows(name("u"), .read, range("b")),
            "role s also grants it")
        try access.mustApply(.deleteRole(name("r")), .addRole(name("r")), .grantRange(.everything, to: name("r")))
        #expect(access.user(name("u"))?.roles == [name("s")] && !access.allows(name("u"), .read, range("a")))
        let stored = V3AuthStore(
            isEnabled: access.isEnabled, revision: access.revision, users: access.users.reversed(),
            roles: access.roles.reversed()
        )
        #expect(stored == access)
    }
}
