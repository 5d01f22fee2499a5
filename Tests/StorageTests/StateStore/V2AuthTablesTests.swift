import Auth
import Codec
import Raft
import SQLite
import TestSupport
import Testing
import V2Store

@testable import StateStore
@testable import StorageFiles

private func name(_ text: String) -> AuthName { AuthName(text.utf8) }

@Suite("v2 users and roles in the state database")
struct V2AuthTablesTests {
    private let directory: TemporaryDirectory
    private var path: String { "\(directory.path)/tree.db" }

    init() throws { directory = try TemporaryDirectory() }

    private static let commands: [V2AuthCommand] = [
        .setUser(name: name("root"), password: name("h1")),
        .createRole(Role(name: name("dev"), permissions: Permissions(read: [name("/b/*"), name("/a")]))),
        .createRole(Role(name: name("none"), permissions: Permissions(read: [], write: []))),
        .createUser(User(name: name("alice"), password: name("h2"), roles: [name("dev"), name("missing")])),
        .enable,
    ]

    private func entry(_ index: UInt64, _ command: V2AuthCommand, client: String = "root@1.2.3.4:5") -> LogEntry {
        LogEntry(
            index: Index(index), term: 1,
            payload: V2AuthCodec.encode(command, time: 5, client: name(client), request: index))
    }

    private func key(_ index: UInt64, _ path: String, client: String, recursive: Bool = false) -> LogEntry {
        var command = Command(.set, TreePath(path))
        command.isRecursive = recursive
        return LogEntry(
            index: Index(index), term: 1,
            payload: CommandCodec.encode(command, time: 5, client: name(client), request: index))
    }

    @Test("Users and roles survive a restart unchanged and appear in the SQL view")
    func usersAndRolesSurviveRestartAndAppearInView() throws {
        var expected = AuthStores()
        do {
            let store = try StateWriter(path, maxV2Events: 10)
            let stateMachine = try StateMachine(reader: store.reader(), maxV2Events: 10)
            for (position, command) in Self.commands.enumerated() {
                _ = try stateMachine.apply(entry(UInt64(position) + 1, command))
                _ = expected.v2.apply(command)
                if position % 2 == 0 { try stateMachine.flush(to: store) }
            }
            try stateMachine.flush(to: store)
            #expect(stateMachine.access == expected)
            try store.close()
        }
        let store = try StateWriter(path, maxV2Events: 10)
        #expect(try store.reader().access() == expected)
        #expect(try StateMachine(reader: store.reader(), maxV2Events: 10).access == expected)
        try store.close()
        let rows = try Shell.run(
            path,
            "SELECT user || ' ' || role || ' ' || ifnull(type || ' ' || pattern, '-') FROM v2_permissions ORDER BY 1")
        #expect(
            rows.contains("alice dev read /b/*") && rows.contains("alice missing -")
                && rows.contains("(guests) guest write /*"))
    }

    @Test(
        "A row modified outside the server fails the next start",
        arguments: [
            "UPDATE v2_auth SET enabled = 0", "UPDATE v2_users SET password = 'x' WHERE name = 'root'",
            "DELETE FROM v2_user_roles WHERE user = 'alice'",
            "UPDATE v2_role_permissions SET pattern = '/*' WHERE pattern = '/a'",
            "UPDATE v2_roles SET has_write = 1 WHERE name = 'dev'",
        ])
    func externallyModifiedRowFailsNextStart(sql: String) throws {
        do {
            let store = try StateWriter(path, maxV2Events: 10)
            let stateMachine = try StateMachine(reader: store.reader(), maxV2Events: 10)
            for (position, command) in Self.commands.enumerated() {
                _ = try stateMachine.apply(entry(UInt64(position) + 1, command))
            }
            try stateMachine.flush(to: store)
            try store.close()
        }
        let connection = try Connection(path, as: .stateWriter)
        try connection.execute(sql)
        try connection.checkpoint(.truncate)
        connection.close()
        #expect(throws: StorageError.self) { try StateWriter(path, maxV2Events: 10) }
    }

    @Test("A permission revoked before an entry is applied denies that entry")
    func permissionIsCheckedAtApplyTime() throws {
        let store = try StateWriter(":memory:", maxV2Events: 10)
        let stateMachine = try StateMachine(reader: store.reader(), maxV2Events: 10)
        for (position, command) in Self.commands.enumerated() {
            _ = try stateMachine.apply(entry(UInt64(position) + 1, command))
        }
        var index: UInt64 = 5
        func outcome(_ make: (UInt64) -> LogEntry) throws -> AppliedOutcome {
            index += 1
            return try stateMachine.apply(make(index))
        }
        func isDenied(_ outcome: AppliedOutcome) -> Bool { if case .denied = outcome { true } else { false } }
        #expect(try !isDenied(outcome { key($0, "/x", client: "1.2.3.4:5") }), "a guest still has all permissions")
        #expect(try isDenied(outcome { key($0, "/x", client: "alice@1.2.3.4:5") }))
        #expect(try isDenied(outcome { entry($0, .disable, client: "alice@1.2.3.4:5") }))
        #expect(try isDenied(outcome { entry($0, .disable, client: "1.2.3.4:5") }))
        _ = try outcome {
            entry($0, .updateRole(name: name("dev"), grant: Permissions(write: [name("/w/*")]), revoke: nil))
        }
        #expect(try !isDenied(outcome { key($0, "/w/a", client: "alice@1.2.3.4:5") }))
        #expect(try !isDenied(outcome { key($0, "/w", client: "alice@1.2.3.4:5") }), "it may have been sent as /w/")
        _ = try outcome { entry($0, .deleteUser(name("alice"))) }
        #expect(try isDenied(outcome { key($0, "/w/a", client: "alice@1.2.3.4:5") }))
        #expect(try !isDenied(outcome { key($0, "/a", client: "root@@") }))
        #expect(try !isDenied(outcome { key($0, "/a", client: "") }), "an internal entry has no client")
    }
}
