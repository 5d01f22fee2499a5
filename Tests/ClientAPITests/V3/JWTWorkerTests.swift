import Background
import NIOCore
import NIOEmbedded
import NIOPosix
import Testing

@testable import APICommon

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
            let worker = JWTWorker(provider, loop: loop, permits: FairSemaphore(limit: 1))
            var outcomes: [Outcome] = []
            for (position, request) in requests.enumerated() {
                worker.verify(request.token, for: Caller(address: Array(request.address.utf8))) { verdict in
                    let isCached = worker.knownVerdict(on: request.token) != nil
                    outcomes.append(Outcome(position: position, verdict: verdict, isCached: isCached))
                    if outcomes.count == requests.count { promise.succeed(outcomes) }
                }
            }
        }
        return try await promise.futureResult.get()
    }

    @Test("Calls with one token share one check and complete in order")
    func callsWithOneTokenCompleteInOrder() async throws {
        let count = 1000
        let outcomes = try await verify(Array(repeating: (Self.token(1), "a:1"), count: count))
        let claims = JWTProvider.Claims(username: "u", revision: 1, exp: 4_102_444_800)
        #expect(outcomes == (0..<count).map { Outcome(position: $0, verdict: .signed(claims), isCached: true) })
    }

    @Test func floodOfOneAddressIsServedAndDoesNotDelayAnother() async throws {
        let flood = (0..<2100).map { (token: Array("a.b.\($0)".utf8), address: "a:\($0)") }
        let outcomes = try await verify(flood + [(token: Self.token(1), address: "b:1")])
        #expect(outcomes.count { $0.verdict == .invalid } == flood.count)
        #expect(outcomes.firstIndex(where: \.isCached) == 2)
    }

    @Test func cancelledCallIsNotResumedAndLeavesItsCheckToTheNext() {
        let loop = EmbeddedEventLoop()
        let semaphore = FairSemaphore(limit: 1)
        let checks = SharedChecks<String, Bool>(semaphore, loop: loop)
        var running: FairSemaphore.Permit? = semaphore.acquire(from: [], on: loop) { _ in }
        let callers = (0..<3).map { _ in Caller(address: []) }
        var steps: [String] = []
        for (number, caller) in callers.enumerated() {
            checks.add("token", of: caller) { permit in
                running = permit
                steps.append("check \(number)")
            } completion: { _ in
                steps.append("done \(number)")
            }
        }
        callers[0].cancel()
        _ = running.take()
        loop.run()
        checks.complete("token", true)
        #expect(steps == ["check 1", "done 1", "done 2"] && !semaphore.hasWaiters)
    }
}
