import Auth
import ClientAPI
import HTTPTransport
import NIOConcurrencyHelpers
import NIOPosix
import TestSupport
import Testing

@Suite("Work that grows with watches, users or leases")
struct BulkWorkTests {
    private let server: APIServer

    init() throws {
        var limits = HTTPServerLimits()
        limits.maxBufferedBytes = 4 << 20
        server = try APIServer(limits: limits, isReady: false)
        try server.withRouter { $0.startServing($1) }
    }

    private func enableAuthentication() throws {
        try server.onLoop { replica in
            let root = Array("root".utf8)
            for command in [V3AuthCommand.addUser(root, password: nil), .addRole(root), .grantRole(root, to: root)] {
                _ = replica.authStores.v3.apply(command)
            }
            replica.changeV3Auth(.enable, client: []) { _ in }
        }
    }

    @Test(arguments: [false, true])
    func revokedV2WatchesEndInSlicesAndGetNoEventMeanwhile(hasEvent: Bool) throws {
        let clients = try (0..<110).map { number in
            let client = try server.client()
            client.send(APIServer.request("GET", "/v2/keys/a?wait=true&stream=\(number % 2 == 0)"))
            _ = try client.receive(through: "\r\n\r\n")
            return client
        }
        try server.onLoop {
            $0.held = []
            $0.heldBulkWork = []
        }
        let writer = try server.client()
        writer.send(APIServer.request("PUT", "/v2/keys/a", form: "value=secret"))
        try #require(try server.eventually { $0.held?.count == 1 })
        try enableAuthentication()
        #expect(try server.onLoop { $0.watcherCount } > 0)
        try server.onLoop { hasEvent ? $0.applyHeld() : $0.runHeldBulkWork() }
        for client in clients { try #require(try client.receive(through: "\r\n") == "0\r\n") }
        withExtendedLifetime(writer) {}
    }

    @Test(arguments: ["users", "roles"])
    func v2ListWaitsForItsTurnAndIsAuthorizedAgain(list: String) throws {
        try server.onLoop { $0.heldBulkWork = [] }
        let client = try server.client()
        client.send(APIServer.request("GET", "/v2/auth/\(list)"))
        try #require(try server.eventually { $0.heldBulkWork?.isEmpty == false })
        try enableAuthentication()
        try server.onLoop { $0.runHeldBulkWork() }
        #expect(try client.receiveResponse().status == 401)
    }

    /// The whole response would have more than the 4 GiB that a buffer can hold.
    @Test(arguments: ["users", "users/u"])
    func v2UsersWithMoreRolesThanFitInMemoryAreAnError(path: String) throws {
        try server.onLoop { replica in
            let patterns = (0..<600).map { Array("/\($0)".utf8) + AuthName(repeating: 97, count: 4000) }
            replica.authStores.v2 = V2AuthStore(
                isEnabled: false,
                users: [User(name: Array("u".utf8), password: [1], roles: Array(repeating: [114], count: 1000))],
                roles: [Role(name: [114], permissions: Permissions(read: patterns, write: patterns))])
        }
        #expect(try server.send("GET", "/v2/auth/\(path)").prefix(1000).contains("response is too large"))
    }

    @Test func leasesAreSortedOffTheEventLoop() throws {
        let wasOnLoop = NIOLockedValueBox<Bool?>(nil)
        try server.onLoop { replica in
            replica.propose(.grant(lease: 7, seconds: 600), client: []) { _ in }
            replica.store.onLeaseList = {
                wasOnLoop.withLockedValue { $0 = MultiThreadedEventLoopGroup.currentEventLoop != nil }
            }
        }
        #expect(try server.send("POST", "/v3/lease/leases", form: "{}").contains(#"[{"ID":"7"}]"#))
        #expect(wasOnLoop.withLockedValue { $0 } == false)
    }
}
