import GRPCTransport
import HTTPTransport
import Synchronization

/// A server address.
package struct V3Endpoint: Equatable, Sendable {
    /// The address as the user wrote it.
    package let text: String
    package let url: HTTPURL

    package init(text: String, url: HTTPURL) {
        self.text = text
        self.url = url
    }

    package func explain(_ error: any Error) -> String { "\(text): \(url.explain(error))" }
}

/// The choice of an endpoint for each call: the one that served the last call, or else the first that sends its HTTP/2
/// SETTINGS.
///
/// An accepted connection proves nothing, because the kernel of a frozen member accepts too. The endpoints are dialed
/// side by side, each a little later than the one before it, as in Happy Eyeballs (RFC 8305).
final class EndpointSelector: Sendable {
    private struct State {
        /// In order of preference. Empty only without endpoints.
        var trusted: [V3Endpoint] = []
        /// The endpoints at which a call has failed, the latest last.
        var suspects: [V3Endpoint] = []
        /// The endpoints whose failure has been reported, and that have served no call since.
        var reported: Set<String> = []
    }

    static let retryDelay = Duration.milliseconds(100)
    private static let stagger = Duration.milliseconds(50)
    /// The head start of the trusted endpoints. Without it, a near member that has no leader would always beat a
    /// distant one.
    private static let suspectDelay = Duration.seconds(1)

    let endpoints: [V3Endpoint]
    private let grpc: GRPCClient
    private let settings: V3Client.Settings
    private let state: Mutex<State>

    init(_ endpoints: [V3Endpoint], grpc: GRPCClient, settings: V3Client.Settings) {
        self.endpoints = endpoints
        self.grpc = grpc
        self.settings = settings
        var initial = State()
        for endpoint in endpoints where !initial.trusted.contains(endpoint) { initial.trusted.append(endpoint) }
        state = Mutex(initial)
    }

    /// The distinct endpoints, in order of preference.
    var order: [V3Endpoint] { state.withLock { $0.trusted + $0.suspects } }

    /// Returns an endpoint that has an open connection. A sole endpoint is returned without one, since only a client
    /// that does not wait for SETTINGS gets the status of a member that is out of service.
    ///
    /// - Parameter waits: Dials again until the deadline, and reports the failures. Otherwise each endpoint is tried
    ///   once.
    /// - Throws: `V3CallError` or `CancellationError`.
    func choose(until deadline: ContinuousClock.Instant, waits: Bool) async throws -> V3Endpoint {
        let (order, trustedCount) = state.withLock { ($0.trusted + $0.suspects, $0.trusted.count) }
        guard let first = order.first else { throw V3CallError.unreachable("there is no endpoint") }
        if order.count == 1 { return first }
        if try await grpc.hasIdleConnection(to: first.url) { return first }
        let chosen = try await race(order, trustedCount: trustedCount, until: deadline, waits: waits)
        state.withLock { state in
            state.trusted = [chosen] + state.trusted.filter { $0 != chosen }
            state.suspects.removeAll { $0 == chosen }
        }
        return chosen
    }

    private func race(_ order: [V3Endpoint], trustedCount: Int, until deadline: ContinuousClock.Instant, waits: Bool)
        async throws
        -> V3Endpoint
    {
        @Sendable func dial(_ index: Int, after delay: Duration) async throws -> (Int, V3CallError?) {
            try await Task.sleep(until: min(.now + delay, deadline))
            return (index, try await connect(to: order[index], until: deadline))
        }
        return try await withThrowingTaskGroup(of: (Int, V3CallError?).self) { group in
            defer { group.cancelAll() }
            for index in order.indices {
                let delay = Self.stagger * index + (index < trustedCount ? .zero : Self.suspectDelay)
                group.addTask { try await dial(index, after: delay) }
            }
            var failures = [V3CallError?](repeating: nil, count: order.count)
            while let (index, failure) = try await group.next() {
                guard let failure else { return order[index] }
                let isFirstFailure = failures[index] == nil
                failures[index] = failure
                // Only the endpoints that are skipped concern the user, not those behind one that may still respond.
                let skipped = Array(zip(order, failures.prefix { $0 != nil }.compactMap { $0 }))
                if skipped.count == order.count {
                    if let (_, invalid) = skipped.first(where: { !$0.1.isTransient }) { throw invalid }
                    if !waits { throw V3CallError.unreachable(skipped.map { $0.explain($1) }.joined(separator: "; ")) }
                }
                if isFirstFailure, index < trustedCount, skipped.count >= trustedCount {
                    for suspect in trustedCount..<order.count {
                        group.addTask { try await dial(suspect, after: Self.stagger * (suspect - trustedCount)) }
                    }
                }
                guard waits else { continue }
                for (endpoint, failure) in skipped where failure.isTransient { report(failure, at: endpoint) }
                if failure.isTransient, .now + Self.retryDelay < deadline {
                    group.addTask { try await dial(index, after: Self.retryDelay) }
                }
            }
            throw V3CallError.deadlineExceeded
        }
    }

    /// Returns nil once the endpoint has sent its SETTINGS.
    func connect(to endpoint: V3Endpoint, until deadline: ContinuousClock.Instant) async throws -> V3CallError? {
        do {
            let total = min(deadline - .now, settings.dialTimeout + settings.callTimeout)
            try await grpc.connect(
                to: endpoint.url, deadlines: HTTPClientDeadlines(connect: settings.dialTimeout, total: total))
            return nil
        } catch {
            guard let failure = V3CallError(error, at: endpoint) else { throw error }
            reloadCertificates()
            return failure
        }
    }

    /// Makes later calls prefer the other endpoints, and use a new connection for this one.
    func suspect(_ endpoint: V3Endpoint) {
        grpc.closeIdleConnections(to: endpoint.url)
        reloadCertificates()
        state.withLock { state in
            state.trusted.removeAll { $0 == endpoint }
            state.suspects = state.suspects.filter { $0 != endpoint } + [endpoint]
            guard state.trusted.isEmpty else { return }
            let count = max(state.suspects.count - 1, 1)
            state.trusted = Array(state.suspects.prefix(count))
            state.suspects.removeFirst(count)
        }
    }

    /// Reports the first failure of an outage.
    func report(_ failure: V3CallError, at endpoint: V3Endpoint) {
        if state.withLock({ $0.reported.insert(endpoint.text).inserted }) { settings.report(endpoint.explain(failure)) }
    }

    func noteResponse(from endpoint: V3Endpoint) { state.withLock { _ = $0.reported.remove(endpoint.text) } }

    /// A watch or a lock may outlive its certificate. If the new files are invalid, the old ones stay in use.
    private func reloadCertificates() { _ = grpc.http.tls.poll() }
}
