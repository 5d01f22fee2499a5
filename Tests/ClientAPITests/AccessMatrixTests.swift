import Auth
import EtcdProto
import Foundation
import HTTPTransport
import History
import InspectProto
import MVCC
import NIOCore
import NIOPosix
import ReplicaCore
import ReplicaRuntime
import Testing

@testable import APICommon
@testable import ClientAPI
@testable import V3API

/// The state of both authentication switches and of the `--open-*-keys` flags. The users of both APIs exist in every
/// setting.
private struct Setting: Sendable {
    let isV2On: Bool
    let isV3On: Bool
    let isOpened: Bool

    static let all = [false, true].flatMap { v2 in
        [false, true].flatMap { v3 in [false, true].map { Setting(isV2On: v2, isV3On: v3, isOpened: $0) } }
    }

    /// Both APIs have a user named root, with different passwords. A failure to hash leaves a password that never
    /// matches.
    private static let hashes = ["two", "three"].map { PasswordHash(cost: 4).make(Array($0.utf8)) ?? [] }
    static let secrets = ["root": "RRRRRRRRRRRRRRRR", "bob": "BBBBBBBBBBBBBBBB"]

    var policy: AccessPolicy {
        var policy = AccessPolicy()
        if isOpened { policy.openKeys = [.v2, .v3] }
        return policy
    }

    func install(in replica: FakeReplica) {
        let root = BuiltIn.root
        let all = Array("all".utf8)
        let ann = Array("ann".utf8)
        let bob = Array("bob".utf8)
        let two = Self.hashes[0]
        let three = Self.hashes[1]
        let ranges = V3AuthStore(
            isEnabled: isV3On, revision: 9,
            users: [
                V3User(name: root, password: three, roles: [root]), V3User(name: bob, password: three, roles: [all]),
            ],
            roles: [V3Role(name: all, grants: [.everything])])
        let users = [
            User(name: root, password: two), User(name: ann, password: two, roles: [all]),
            User(name: Array("admin".utf8), password: two, roles: [root]),
        ]
        replica.authStores = AuthStores(
            v2: V2AuthStore(isEnabled: isV2On, users: users, roles: [Role(name: all, permissions: .everything)]),
            v3: ranges)
        for (user, secret) in Self.secrets { replica.tokens[SimpleToken.digest(Array(secret.utf8))] = Array(user.utf8) }
    }
}

private enum TestCaller: CaseIterable {
    case anonymous, impostor, v2User, v2Root, v3User, v3Root

    var token: String? {
        switch self {
        case .impostor: "XXXXXXXXXXXXXXXX.1"
        case .v3User: Setting.secrets["bob"].map { $0 + ".1" }
        case .v3Root: Setting.secrets["root"].map { $0 + ".1" }
        case .anonymous, .v2User, .v2Root: nil
        }
    }

    var password: String? {
        switch self {
        case .anonymous: nil
        case .impostor: "root:wrong"
        case .v2User: "ann:two"
        case .v2Root: "root:two"
        case .v3User: "bob:three"
        case .v3Root: "root:three"
        }
    }

    var commonName: String { self == .v2User ? "ann" : self == .v2Root ? "admin" : "" }
}

/// The expected callers, written out for each setting. This uses neither `AccessRule` nor `AccessPolicy`.
private enum Audience {
    case everyone, v2Keys, v3Keys, v2Info, v3Info, administration, v2Users, v3Users, ownV3Account

    func callers(in setting: Setting) -> [TestCaller] {
        let all = TestCaller.allCases
        let v2: [TestCaller] = [.v2User, .v2Root]
        let v3: [TestCaller] = [.v3User, .v3Root]
        switch (setting.isV2On, setting.isV3On, self) {
        case (false, false, _), (_, _, .everyone), (true, false, .v2Info): return all
        case (true, _, .v2Keys): return v2
        case (_, true, .v3Keys), (_, true, .ownV3Account), (false, true, .v3Info): return v3
        case (false, true, .v2Keys), (true, false, .v3Keys): return setting.isOpened ? all : []
        case (false, true, .v2Info): return setting.isOpened ? all : v3
        case (true, false, .v3Info): return setting.isOpened ? all : v2
        case (true, true, .v2Info): return setting.isOpened ? all : v2 + v3
        case (true, true, .v3Info): return v2 + v3
        case (true, true, .administration): return [.v2Root, .v3Root]
        case (true, false, _), (true, true, .v2Users): return [.v2Root]
        case (false, true, _), (true, true, .v3Users): return [.v3Root]
        }
    }
}

private final class RecordingResponseStream: ResponseStream {
    let isWritable = true
    var text = ""

    func send(_ message: ByteBuffer) { text += String(buffer: message) }
    func send(_ message: ByteBuffer, events: [OutputPiece]) { send(message) }
    func flush() {}
    func finish(_ error: V3Error?) { text += error?.message ?? "" }
    func pauseRequests() {}
    func resumeRequests() {}
}

@Suite("Every route and method, for every caller, with authentication on and off in each API")
struct AccessMatrixTests {
    private static let paths =
        RouteTable.rows.map { String(decoding: $0.path, as: UTF8.self) }.filter { $0 != "/v2/keys" }
        + ["/v2/keys/a", "/v2/members/7", "/v2/auth/users/x", "/v2/auth/roles/x", "/v2/auth/users/x/y"]

    /// Has no `default`: a new route needs a case here.
    private static func audience(of route: Route, _ verb: HTTPVerb) -> Audience {
        switch route {
        case .keys: .v2Keys
        case .machines, .leader, .statsSelf, .statsLeader, .statsStore: .v2Info
        case .members: verb == .get ? .v2Info : .administration
        case .authEnable: verb == .get ? .everyone : .v2Users
        case .authUsers, .authRoles, .authUser, .authRole: .v2Users
        case .localLog, .backup, .traffic, .upgrade: .administration
        case .forget: .v3Users
        case .inspect(_, let space): space == .v2 ? .v2Keys : .v3Keys
        case .version, .health, .metrics, .checks, .debugVariables, .authInvalid, .v3: .everyone
        }
    }

    private static let authErrors = [
        "permission denied", "user name is empty", "invalid auth token", "user name not found", "user not found",
    ]

    private static let methods: [(Audience, String)] = [
        (.everyone, "Authenticate AuthStatus Check Health/Watch"),
        (
            .v3Keys,
            "Range RangeStream Put DeleteRange Txn Watch/Watch Lock Unlock Campaign Proclaim Leader Resign Observe"
        ),
        (.v3Keys, "LeaseGrant LeaseRevoke LeaseTimeToLive LeaseLeases LeaseKeepAlive"),
        (.v3Info, "MemberList Status Alarm"),
        (.administration, "MemberAdd MemberRemove MemberUpdate MemberPromote"),
        (.administration, "Defragment Hash HashKV MoveLeader Downgrade Snapshot"),
        (.v3Users, "Compact AuthEnable AuthDisable UserAdd UserList UserDelete UserChangePassword UserGrantRole"),
        (.v3Users, "UserRevokeRole RoleAdd RoleList RoleDelete RoleGrantPermission RoleRevokePermission"),
        (.ownV3Account, "UserGet RoleGet"),
    ]

    @Test func httpRoutesAdmitExactlyTheExpectedCallers() throws {
        let verbs: [(String, HTTPVerb)] = [
            ("GET", .get), ("HEAD", .head), ("PUT", .put), ("POST", .post), ("DELETE", .delete),
        ]
        for isOpened in [false, true] {
            let settings = Setting.all.filter { $0.isOpened == isOpened }
            var configuration = ClientAPIConfiguration()
            configuration.accessPolicy = settings[0].policy
            let server = try APIServer(configuration)
            for path in Self.paths {
                let route = try #require(Route(Array(path.utf8), isV2Enabled: true, isJSONEnabled: true))
                for (name, verb) in verbs where route.accepts(verb) {
                    for setting in settings {
                        let admitted = try TestCaller.allCases.filter { caller in
                            try server.onLoop { setting.install(in: $0) }
                            var credentials = caller.password.map { "Basic \(Data($0.utf8).base64EncodedString())" }
                            // The v3 keys take a token, not a password.
                            if case .inspect(_, .v3) = route { credentials = caller.token ?? credentials }
                            let field = credentials.map { "Authorization: \($0)\r\n" }
                            return try server.send(name, path, fields: field ?? "").status != 401
                        }
                        #expect(
                            admitted == Self.audience(of: route, verb).callers(in: setting),
                            "\(name) \(path), \(setting)")
                    }
                }
            }
        }
    }

    @Test func v3MethodsAdmitExactlyTheExpectedCallers() throws {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        // Some handlers pass work to other threads, which they can do only from their loop.
        let results = try loop.submit { try Self.callAllMethods(on: loop) }.wait()
        for (call, admitted, expected) in results { #expect(admitted == expected, "\(call)") }
    }

    private typealias Admission = (call: String, admitted: [TestCaller], expected: [TestCaller]?)

    private static func callAllMethods(on loop: any EventLoop) throws -> [Admission] {
        var results: [Admission] = []
        let hasher = PasswordHasher(loop: loop)
        var raise = Etcdserverpb_AlarmRequest()
        raise.action = .activate
        for setting in Setting.all {
            let replica = FakeReplica()
            let services = V3Services(
                ServiceContext(replica, settings: V3Settings(), policy: setting.policy, hasher: hasher, loop: loop))
            func admitted(to method: V3Method, _ message: ByteBuffer) -> [TestCaller] {
                TestCaller.allCases.filter { caller in
                    setting.install(in: replica)
                    let text = Self.call(method, message, as: caller)
                    return !Self.authErrors.contains { text.contains($0) }
                }
            }
            for (path, method) in services.methods {
                let row = Self.methods.first { _, names in
                    names.split(separator: " ").contains { path.hasSuffix($0.contains("/") ? ".\($0)" : "/\($0)") }
                }
                results.append(
                    ("\(path), \(setting)", admitted(to: method, request(for: path)), row?.0.callers(in: setting)))
            }
            let alarm = try #require(services.methods["/etcdserverpb.Maintenance/Alarm"])
            results.append(
                (
                    "raising an alarm, \(setting)", admitted(to: alarm, raise.encoded),
                    Audience.administration.callers(in: setting)
                )
            )
        }
        return results
    }

    /// An empty request, except where the handler would reject that with an authorization error.
    private static func request(for path: String) -> ByteBuffer {
        // Field 1 is the name in each of these, and the create request of a watch.
        if path.contains("Auth/User") { return ByteBuffer(string: "\n\u{3}bob") }
        if path.hasSuffix("/RoleGet") { return ByteBuffer(string: "\n\u{3}all") }
        return path.hasSuffix("Watch/Watch") ? ByteBuffer(bytes: [0x0a, 0]) : ByteBuffer()
    }

    /// The error and the stream messages of a call, as text. Admission is synchronous: no caller sends a password.
    private static func call(_ method: V3Method, _ message: ByteBuffer, as caller: TestCaller) -> String {
        let client = Caller(
            address: [], commonName: Array(caller.commonName.utf8), token: Array((caller.token ?? "").utf8))
        defer { client.cancel() }
        let responseStream = RecordingResponseStream()
        // Logging in verifies a password on another thread; `CrossAPIAccessTests` covers it.
        if method.name.hasSuffix("/Authenticate") { return "" }
        switch method.handler {
        case .unary(let serve):
            serve(message, client) { if case .failure(let error) = $0 { responseStream.finish(error) } }
        case .stream(let open): open(client, responseStream).receive(message)
        }
        return responseStream.text
    }
}
