import DequeModule
import NIOCore

/// Signs and verifies JWTs off the event loop, one at a time, and caches the claims of verified tokens.
///
/// Verifying a token takes longer than serving most requests, and any client can ask for it. The queue is therefore bounded, and
/// one client address can fill only a part of it. Confined to the event loop.
final class JWTWorker {
    /// The result of checking a signature. It depends neither on the time nor on the users and roles.
    enum Verdict: Equatable {
        case signed(JWTProvider.Claims)
        case invalid
    }

    let provider: JWTProvider
    private let loop: any EventLoop
    private let loopCount: Int
    private var cache: [[UInt8]: JWTProvider.Claims] = [:]
    /// The calls that wait for each token, in the order of their arrival.
    private var waiters: [[UInt8]: [(Verdict?) -> Void]] = [:]
    private var waiterCount = 0
    /// Starts each job. The first one is running.
    private var jobs = Deque<() -> Void>()
    private var jobCountByHost: [[UInt8]: Int] = [:]

    private static let maxCachedTokens = 4096
    private static let maxJobs = 2048
    static let maxJobsPerAddress = 512
    private static let maxWaiters = 65_536

    /// - Parameter loopCount: The number of workers, which divide the limits of the queue between them.
    init(_ provider: JWTProvider, loop: any EventLoop, loopCount: Int = 1) {
        self.loopCount = loopCount
        self.provider = provider
        self.loop = loop
    }

    /// The verdict on `token`, if it is known without verifying.
    func knownVerdict(on token: [UInt8]) -> Verdict? {
        if let claims = cache[token] { return .signed(claims) }
        return JWTProvider.isPlausible(token) ? nil : .invalid
    }

    /// Calls `completion` once and never before returning; with nil if the queue is full. Calls with the same token share one
    /// verification and complete in order.
    func verify(_ token: [UInt8], from address: [UInt8], _ completion: @escaping (Verdict?) -> Void) {
        guard waiterCount < Self.maxWaiters, waiters[token] != nil || submitVerification(of: token, from: address) else {
            return loop.assumeIsolated().execute { completion(nil) }
        }
        waiters[token, default: []].append(completion)
        waiterCount += 1
    }

    /// Calls `completion` once, possibly before returning.
    func sign(_ claims: JWTProvider.Claims, from address: [UInt8], _ completion: @escaping (Result<String, V3Error>) -> Void) {
        let isQueued = submit(from: address) { [provider] in
            await provider.sign(claims)
        } done: { [self] (token: String?) in
            guard let token else {
                return completion(.failure(V3Error(.unknown, "auth: token signing attempted with verify-only key")))
            }
            // Other members would reject the token.
            guard token.utf8.count <= JWTProvider.maxTokenBytes else { return completion(.failure(.requestTooLarge)) }
            remember(claims, of: Array(token.utf8))
            completion(.success(token))
        }
        if !isQueued { completion(.failure(.tooManyRequests)) }
    }

    private func submitVerification(of token: [UInt8], from address: [UInt8]) -> Bool {
        submit(from: address) { [provider] in
            await provider.verify(token)
        } done: { [self] (claims: JWTProvider.Claims?) in
            if let claims { remember(claims, of: token) }
            let completions = waiters.removeValue(forKey: token) ?? []
            waiterCount -= completions.count
            for completion in completions { completion(claims.map(Verdict.signed) ?? .invalid) }
        }
    }

    private func remember(_ claims: JWTProvider.Claims, of token: [UInt8]) {
        if cache.count >= Self.maxCachedTokens { cache = [:] }
        cache[token] = claims
    }

    /// Runs `work` in a task and passes its result to `done` on the event loop. Returns false, and calls neither, if the queue is
    /// full.
    private func submit<Value: Sendable>(
        from address: [UInt8], _ work: @escaping @Sendable () async -> Value?, done: @escaping (Value?) -> Void
    ) -> Bool {
        let host = PasswordHasher.host(of: address)
        guard jobs.count < Self.maxJobs / loopCount, jobCountByHost[host, default: 0] < Self.maxJobsPerAddress / loopCount else {
            return false
        }
        jobCountByHost[host, default: 0] += 1
        let start = { [self] in
            let promise = loop.makePromise(of: Value?.self)
            // The callback is added first, so that it cannot run before `submit` returns.
            promise.futureResult.assumeIsolated().whenSuccess { [self] value in
                finishJob(of: host)
                done(value)
            }
            promise.completeWithTask { await work() }
        }
        jobs.append(start)
        if jobs.count == 1 { start() }
        return true
    }

    private func finishJob(of host: [UInt8]) {
        let remaining = jobCountByHost[host, default: 1] - 1
        jobCountByHost[host] = remaining == 0 ? nil : remaining
        _ = jobs.removeFirst()
        if let startNext = jobs.first { startNext() }
    }
}
