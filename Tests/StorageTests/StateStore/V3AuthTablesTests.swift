import Auth
import Codec
import MVCC
import Raft
import SQLite
import TestSupport
import Testing

@testable import StateStore
@testable import StorageFiles

private func name(_ text: String) -> AuthName { AuthName(text.utf8) }

@Suite("v3 users and roles in the state database")
struct V3AuthTablesTests {
    private let directory: TemporaryDirectory
    private var path: String { "\(directory.path)/tree.db" }

    init() throws { directory = try TemporaryDirectory() }

    private static let commands: [V3AuthCommand] = [
        .addUser(BuiltIn.root, password: name("h1")), .grantRole(BuiltIn.root, to: BuiltIn.root),
        .addUser(name("cn"), password: nil),
        .addRole(name("dev")),
        .grantRange(RangePermission(.read, KeyRange(name("/a"), .before(name("/b")))), to: name("dev")),
        .grantRange(RangePermission(.write, KeyRange([0, 255])), to: name("dev")),
        .grantRange(RangePermission(.readWrite, KeyRange(name("x"), .open)), to: name("dev")),
        .addRole(name("none")), .grantRole(name("dev"), to: name("cn")), .enable,
    ]

    private func entry(_ index: UInt64, _ command: V3AuthCommand, client: String = "root@1.2.3.4:5") -> LogEntry {
        LogEntry(
            index: Index(index), term: 1,
            payload: V3AuthCodec.encode(command, time: 5, client: name(client), request: index))
    }

    private func fill() throws {
        let store = try StateWriter(path, maxV2Events: 10)
        let stateMachine = try StateMachine(reader: store.reader(), maxV2Events: 10)
        for (position, command) in Self.commands.enumerated() {
            _ = try stateMachine.apply(entry(UInt64(position) + 1, command))
            if position % 3 == 0 { try stateMachine.flush(to: store) }
        }
        try stateMachine.flush(to: store)
        try store.close()
    }

    @Test("Users and roles survive a restart and appear in the SQL view; v2 auth is unaffected")
    func usersAndRolesSurviveRestartAndAppearInView() throws {
        try fill()
        var expected = V3AuthStore()
        for command in Self.commands { _ = expected.apply(command) }
        let store = try StateWriter(path, maxV2Events: 10)
        #expect(try store.reader().access().v3 == expected)
        #expect(
            try StateMachine(reader: store.reader(), maxV2Events: 10).access
                == AuthStores(v3: expected))
        try store.close()
        let rows = try Shell.run(path, "SELECT * FROM v3_permissions ORDER BY user, type")
        #expect(
            rows == "cn|dev|read|/a|/b\ncn|dev|readwrite|x|X'00'\ncn|dev|write|X'00FF'|\nroot|root|readwrite||X'00'\n")
    }

    @Test(
        "A row modified outside the server fails the next start",
        arguments: [
            "UPDATE v3_auth SET enabled = 0", "UPDATE v3_users SET password = 'x' WHERE name = 'cn'",
            "INSERT INTO v3_user_roles VALUES ('cn', 'root')",
            "UPDATE v3_role_permissions SET range_end = x'00' WHERE key = CAST('/a' AS BLOB)",
            "UPDATE v3_role_permissions SET type = 'readwrite'", "DELETE FROM v3_roles WHERE name = 'none'",
        ])
    func externallyModifiedRowFailsNextStart(sql: String) throws {
        try fill()
        let connection = try Connection(path, as: .stateWriter)
        try connection.execute(sql)
        try connection.checkpoint(.truncate)
        connection.close()
        #expect(throws: StorageError.self) { try StateWriter(path, maxV2Events: 10) }
    }

    @Test("Only root may change auth, checked at apply time; logging in does not require root")
    func onlyRootChangesAuthButLoginNeedsNoRoot() throws {
        let store = try StateWriter(":memory:", maxV2Events: 10)
        let stateMachine = try StateMachine(reader: store.reader(), maxV2Events: 10)
        for (position, command) in Self.commands.enumerated() {
            _ = try stateMachine.apply(entry(UInt64(position) + 1, command))
        }
        var index = UInt64(Self.commands.count)
        func isDenied(_ command: V3AuthCommand, _ client: String) throws -> Bool {
            index += 1
            if case .denied = try stateMachine.apply(entry(index, command, client: client)) { return true }
            return false
        }
        #expect(
            try isDenied(.disable, "cn@1.2.3.4:5") && isDenied(.disable, "1.2.3.4:5") && !isDenied(.disable, "root@@"))
        #expect(
            try !isDenied(.enable, "1.2.3.4:5")
                && !isDenied(.logIn(BuiltIn.root, revision: 1, digest: [1]), "1.2.3.4:5"))
    }
}
