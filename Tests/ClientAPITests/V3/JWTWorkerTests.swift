import NIOCore
import NIOPosix
import Testing

@testable import ClientAPI

@Suite("The JWT queue and cache")
struct JWTWorkerTests {
    private struct Outcome: Equatable {
        let position: Int
        let verdict: JWTWorker.Verdict?
        let isCached: Bool
    }

    private static func token(_ revision: Int) -> [UInt8] {
        Array(ForeignToken.make(user: "u", revision: UInt64(revision), secret: "s").utf8)
    }

    /// Submits all requests in one tick, and returns their outcomes in the order of completion.
    private func verify(_ requests: [(token: [UInt8], address: String)]) async throws -> [Outcome] {
        let provider = try JWTProvider(method: "HS256", publicKey: nil, privateKey: Array("s".utf8), ttlSeconds: 1)
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let promise = loop.makePromise(of: [Outcome].self)
        loop.execute {
            let worker = JWTWorker(provider, loop: loop)
            var outcomes: [Outcome] = []
            for (position, request) in requests.enumerated() {
                worker.verify(request.token, from: Array(request.address.utf8)) { verdict in
                    let isCached = worker.knownVerdict(on: request.token) != nil
                    outcomes.append(Outcome(position: position, verdict: verdict, isCached: isCached))
                    if outcomes.count == requests.count { promise.succeed(outcomes) }
                }
            }
        }
        return try await promise.futureResult.get()
    }

    @Test("Calls with one token take one place in the queue and complete in order")
    func callsWithOneTokenCompleteInOrder() async throws {
        let count = JWTWorker.maxJobsPerAddress * 2
        let outcomes = try await verify(Array(repeating: (Self.token(1), "a:1"), count: count))
        let claims = JWTProvider.Claims(username: "u", revision: 1, exp: 4_102_444_800)
        #expect(outcomes == (0..<count).map { Outcome(position: $0, verdict: .signed(claims), isCached: true) })
    }

    @Test("An address that has used its share of the queue is refused, and another address is not")
    func addressIsRefusedBeyondItsShare() async throws {
        let limit = JWTWorker.maxJobsPerAddress
        let flood = (0...limit).map { (token: Array("a.b.\($0)".utf8), address: "a:\($0)") }
        let outcomes = try await verify(flood + [(token: Self.token(1), address: "b:1")])
        #expect(outcomes.filter { $0.verdict == nil }.map(\.position) == [limit])
        #expect(outcomes.filter(\.isCached).map(\.position) == [limit + 1])
    }

    @Test("A cancelled call is not resumed")
    func cancelledCallIsNotResumed() {
        let caller = V3Caller(address: [])
        var values: [Int] = []
        let first = caller.unlessCancelled { (value: Int) in values.append(value) }
        let second = caller.unlessCancelled { (value: Int) in values.append(value) }
        first(1)
        caller.cancel()
        second(2)
        #expect(values == [1])
    }
}
