import Auth
import Codec
import Testing

@Suite("v2 auth entries")
struct V2AuthCodecTests {
    private static func name(_ text: String) -> AuthName { AuthName(text.utf8) }

    private static let commands: [V2AuthCommand] = [
        .createUser(User(name: name("u\n\\x y"), password: name("$2a$10$a\\b"), roles: [name("a\nb"), name("")])),
        .createUser(User(name: name("u"), password: name("h"))),
        .createUser(User(name: name("u"), password: name("h"), roles: [])),
        .setUser(name: name("/a/b"), password: nil), .setUser(name: name("u"), password: name("h")),
        .updateUser(name: name("u"), password: nil, grant: [name("g")], revoke: [name("r"), name("s")]),
        .deleteUser(name("u")),
        .createRole(Role(name: name("r"))),
        .createRole(Role(name: name("r"), permissions: Permissions(read: [], write: [name("/a b/*"), [0xff]]))),
        .updateRole(name: name("r"), grant: nil, revoke: nil),
        .updateRole(
            name: name("r"), grant: Permissions(read: [], write: [name("/w")]),
            revoke: Permissions(read: [name("/r")], write: [])
        ),
        .deleteRole(name("r")), .enable, .disable,
    ]

    @Test("Every command round-trips", arguments: commands)
    func everyCommandRoundTrips(command: V2AuthCommand) {
        let payload = V2AuthCodec.encode(command, time: 7, client: [1], request: 9)
        #expect(V2AuthCodec.decode(payload) == command)
        #expect(payload.time == 7 && payload.client == [1] && payload.request == 9 && payload.kind == 3)
    }

    @Test("The released encoding never changes")
    func encodingMatchesGoldenBytes() {
        let role = Role(name: Self.name("dev"), permissions: Permissions(read: [Self.name("/a/*")], write: []))
        let payload = V2AuthCodec.encode(.createRole(role), time: 0, client: [], request: 0)
        #expect(payload.operation == 5 && payload.version == 1 && payload.path == Self.name("/roles/dev"))
        #expect(payload.value == Self.name("reads\nread /a/*\nwrites"))
    }

    @Test("Malformed payloads are rejected", arguments: ["what", "role \\x", "role a\\"])
    func malformedPayloadIsRejected(value: String) {
        var payload = V2AuthCodec.encode(.enable, time: 0, client: [], request: 0)
        payload.value = Self.name(value)
        #expect(V2AuthCodec.decode(payload) == nil)
        payload.value = []
        payload.operation = 99
        #expect(V2AuthCodec.decode(payload) == nil)
        payload = V2AuthCodec.encode(.deleteUser(Self.name("u")), time: 0, client: [], request: 0)
        payload.path = Self.name("/roles/u")
        #expect(V2AuthCodec.decode(payload) == nil)
    }
}
