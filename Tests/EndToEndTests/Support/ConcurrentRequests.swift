import Foundation

/// Runs named requests concurrently, each on its own thread and connection, and collects the responses.
final class ConcurrentRequests: @unchecked Sendable {
    // `@unchecked`: `lock` guards `responses` and `failures`.
    private let lock = NSLock()
    private let group = DispatchGroup()
    private var responses: [String: HTTPClient.Response] = [:]
    private var failures: [String] = []

    func start(_ name: String, _ port: UInt16, _ body: @escaping @Sendable (HTTPClient) throws -> HTTPClient.Response) {
        group.enter()
        Thread.detachNewThread {
            do {
                let response = try body(HTTPClient(port: port))
                self.lock.withLock { self.responses[name] = response }
            } catch {
                self.lock.withLock { self.failures.append("\(name): \(error)") }
            }
            self.group.leave()
        }
    }

    func awaitResponses(within seconds: Double) throws -> [(String, HTTPClient.Response)] {
        guard group.wait(timeout: .now() + seconds) == .success else {
            throw Failure("timed out waiting for responses")
        }
        return try lock.withLock {
            guard failures.isEmpty else { throw Failure("\(failures)") }
            return responses.sorted { $0.key < $1.key }
        }
    }
}
