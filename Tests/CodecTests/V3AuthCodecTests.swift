import Auth
import Codec
import MVCC
import Testing

@Suite("v3 auth entries")
struct V3AuthCodecTests {
    private static func name(_ text: String) -> AuthName { AuthName(text.utf8) }

    private static let commands: [V3AuthCommand] = [
        .addUser(name("u\n\\x y"), password: name("$2a$10$a\\b")), .addUser(name("/"), password: nil),
        .addUser([], password: []),
        .changePassword(name("h"), of: name("u")), .deleteUser(name("u")), .grantRole(name("r\n"), to: name("u")),
        .revokeRole(name("r"), from: name("u")), .addRole(name("r")), .deleteRole(name("r")), .enable, .disable,
        .grantRange(RangePermission(.read, KeyRange([0, 10, 92, 255])), to: name("r")),
        .grantRange(RangePermission(.write, KeyRange([], .open)), to: name("r")),
        .grantRange(RangePermission(.readWrite, KeyRange(name("a"), .before(name("b")))), to: name("r")),
        .revokeRange(KeyRange(name("a"), .before([10])), from: name("r")),
        .revokeRange(KeyRange(name("a")), from: name("r")),
        .logIn(name("u"), revision: .max, digest: name("0123")),
    ]

    @Test("Every command round-trips", arguments: commands)
    func everyCommandRoundTrips(command: V3AuthCommand) {
        let payload = V3AuthCodec.encode(command, time: 7, client: [1], request: 9)
        #expect(V3AuthCodec.decode(payload) == command)
        #expect(payload.time == 7 && payload.client == [1] && payload.request == 9 && payload.kind == 5)
    }

    @Test("The released encoding never changes")
    func encodingMatchesGoldenBytes() {
        let grant = RangePermission(.readWrite, KeyRange(Self.name("a"), .before(Self.name("b"))))
        let payload = V3AuthCodec.encode(.grantRange(grant, to: Self.name("dev")), time: 0, client: [], request: 0)
        #expect(payload.operation == 8 && payload.version == 1 && payload.path == Self.name("/roles/dev"))
        #expect(payload.value == Self.name("acts readwrite\nkey a\nbefore b"))
    }

    @Test("Malformed payloads are rejected", arguments: ["what", "role \\x", "key a", "acts all\nkey a"])
    func malformedPayloadIsRejected(value: String) {
        var payload = V3AuthCodec.encode(.grantRange(.everything, to: [1]), time: 0, client: [], request: 0)
        payload.value = Self.name(value)
        #expect(V3AuthCodec.decode(payload) == nil)
        payload = V3AuthCodec.encode(.deleteUser(Self.name("u")), time: 0, client: [], request: 0)
        payload.path = Self.name("/roles/u")
        #expect(V3AuthCodec.decode(payload) == nil)
    }
}
