import Background
import NIOCore

/// Signs and verifies JWTs off the event loop, and caches the claims of verified tokens.
///
/// Verifying a token takes longer than serving most requests, and any client can ask for it. Clients therefore take
/// turns. Confined to the event loop.
package final class JWTWorker {
    /// The result of checking a signature. It depends neither on the time nor on the users and roles.
    enum Verdict: Equatable {
        case signed(JWTProvider.Claims)
        case invalid
    }

    let provider: JWTProvider
    private let loop: any EventLoop
    private let permits: FairSemaphore
    private var cache: [[UInt8]: JWTProvider.Claims] = [:]
    private let waiting: SharedChecks<[UInt8], Verdict>

    private static let maxCachedTokens = 4096

    package init(_ provider: JWTProvider, loop: any EventLoop, permits: FairSemaphore) {
        self.provider = provider
        self.loop = loop
        self.permits = permits
        waiting = SharedChecks(permits, loop: loop)
    }

    /// The verdict on `token`, if it is known without verifying.
    func knownVerdict(on token: [UInt8]) -> Verdict? {
        if let claims = cache[token] { return .signed(claims) }
        return JWTProvider.isPlausible(token) ? nil : .invalid
    }

    /// Calls `completion` in a later tick, unless the caller cancels first.
    func verify(_ token: [UInt8], for caller: Caller, _ completion: @escaping (Verdict) -> Void) {
        let check = { [self, provider] (permit: FairSemaphore.Permit) in
            run(with: permit, { await provider.verify(token) }) { [self] claims in
                if let claims { remember(claims, of: token) }
                waiting.complete(token, claims.map(Verdict.signed) ?? .invalid)
            }
        }
        waiting.add(token, of: caller, check: check, completion: completion)
    }

    /// Calls `completion` in a later tick, unless the caller cancels first.
    func sign(
        _ claims: JWTProvider.Claims, for caller: Caller, _ completion: @escaping (Result<String, V3Error>) -> Void
    ) {
        caller.waitForTurn(at: permits, on: loop) { [self, provider] permit in
            run(with: permit, { await provider.sign(claims) }) { [self] token in
                if caller.isCancelled { return }
                guard let token else {
                    return completion(.failure(V3Error(.unknown, "auth: token signing attempted with verify-only key")))
                }
                // Other members would reject the token.
                guard token.utf8.count <= JWTProvider.maxTokenBytes else {
                    return completion(.failure(.requestTooLarge))
                }
                remember(claims, of: Array(token.utf8))
                completion(.success(token))
            }
        }
    }

    private func remember(_ claims: JWTProvider.Claims, of token: [UInt8]) {
        if cache.count >= Self.maxCachedTokens { cache = [:] }
        cache[token] = claims
    }

    /// Runs `work` in the background, and passes its result to `done` on the event loop.
    private func run<Value: Sendable>(
        with permit: FairSemaphore.Permit, _ work: @escaping @Sendable () async -> Value?,
        done: @escaping (Value?) -> Void
    ) {
        let promise = loop.makePromise(of: Value?.self)
        promise.futureResult.assumeIsolated().whenSuccess { value in withExtendedLifetime(permit) { done(value) } }
        Task(executorPreference: BackgroundPool.requests) { promise.succeed(await work()) }
    }
}
