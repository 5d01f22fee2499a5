import APICommon
import ClientAPI
import NIOPosix
import TestSupport
import Testing

@testable import FuzzTargets
@testable import V3API

@Suite("Misuse of every route", .blocking)
struct RouteFloodTests {
    /// From the server's own tables, so that a new route is covered.
    private var routes: [String] {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let services = V3Services(
            ServiceContext(FakeReplica(), settings: V3Settings(), hasher: PasswordHasher(loop: loop), loop: loop))
        var routes = RouteTable.rows.flatMap { row in
            row.methods.map { "\($0) \(String(decoding: row.path, as: UTF8.self))" }
        }
        for method in services.methods.values {
            let name = method.name.split(separator: "/").last ?? ""
            routes.append("GRPC \(method.name) \(name)")
            guard let path = method.paths.first else { continue }
            routes.append("POST /v3/\(path) \(name)")
            if case .stream = method.handler { routes.append("WEBSOCKET /v3/\(path) \(name)") }
        }
        return routes.sorted()
    }

    @Test func honestClientGetsEveryAnswerAndMemberStaysWithin256MiB() throws { try run(["every_route"] + routes) }

    @Test(arguments: ["unread_responses", "long_keys", "long_tokens", "pipelined_requests", "cancelled_watches"])
    func clientHoldsNoMemoryOutsideTheBudget(scenario: String) throws { try run([scenario]) }

    @Test func smallWritesOverLargeValuesTakeBoundedMemory() throws { try run(["old_values"]) }

    @Test func stalledFlushLeavesMemoryBoundedAndReadsServed() throws { try run(["stalled_flush"]) }

    @Test func putsThatKeepTheirValueStopAtTheQuota() throws { try run(["kept_values"]) }

    @Test func rightPasswordWaitsBehindTheGuessesOfItsHost() throws { try run(["guessed_password"]) }

    private func run(_ scenario: [String]) throws {
        try Program.skipUnlessMemoryIsMeasurable()
        let testDir = try TestDirectory()
        let arguments = try [Program.server, testDir("."), "\(Ports.free())", "\(Ports.free())"] + scenario
        let script = Repository.endToEndTests + "/Clients/floods.py"
        let environment: [String: String] = Soak.isEnabled ? ["ETCLITE_SOAK": "1"] : [:]
        let run = try Run("python3", [script] + arguments, environment: environment, seconds: 900)
        #expect(run.succeeded, "\(run.text.suffix(3000))")
    }
}
