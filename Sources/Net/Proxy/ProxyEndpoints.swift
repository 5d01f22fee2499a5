import HTTPTransport
import Logging
import NIOCore

/// The client URLs of the members and their availability. Confined to the proxy's event loop.
package final class ProxyEndpoints {
    package struct Endpoint: Sendable {
        package let url: HTTPURL
        /// The endpoint is skipped until this time.
        fileprivate(set) var unavailableUntil: NIODeadline?
    }

    private(set) var all: [Endpoint] = []
    private let failureWait: TimeAmount
    private let log: Logger
    private var hasLoggedEndpoints = false
    private var hasLoggedNoEndpoints = false

    init(failureWait: TimeAmount, log: Logger) {
        self.failureWait = failureWait
        self.log = log
    }

    /// The available endpoints, in the order in which to try them.
    package func available() -> [HTTPURL] {
        for index in all.indices {
            guard let end = all[index].unavailableUntil, end <= .now() else { continue }
            all[index].unavailableUntil = nil
            log.info("marked endpoint \(all[index].url.text) available")
        }
        let urls = all.filter { $0.unavailableUntil == nil }.map(\.url)
        if urls.isEmpty, !hasLoggedNoEndpoints { log.warning("zero endpoints currently available") }
        hasLoggedNoEndpoints = urls.isEmpty
        return urls
    }

    /// Replaces the endpoints, shuffled so that proxies spread their load. Endpoints that recently failed stay
    /// unavailable.
    func replace(_ texts: [String]) {
        let unavailable = Dictionary(
            all.map { ($0.url.text, $0.unavailableUntil) }, uniquingKeysWith: { first, _ in first })
        all = texts.shuffled().compactMap { text in
            do throws(HTTPClientError) {
                return Endpoint(url: try HTTPURL(parsing: text), unavailableUntil: unavailable[text] ?? nil)
            } catch {
                log.warning("a member publishes the client URL \(text), which cannot be used: \(error)")
                return nil
            }
        }
        guard !hasLoggedEndpoints, !all.isEmpty else { return }
        hasLoggedEndpoints = true
        log.info("endpoints found [\(all.map { "\"\($0.url.text)\"" }.joined(separator: " "))]")
    }

    /// Moves an endpoint to the end of the order, after it accepted a connection and failed a request.
    ///
    /// It stays available, because the request may have been the cause: a watch that outlasts the read timeout fails on
    /// every member.
    func demote(_ url: HTTPURL, because reason: String) {
        guard let index = all.firstIndex(where: { $0.url == url }) else { return }
        log.warning("failed to direct request to \(url.text): \(reason)")
        all.append(all.remove(at: index))
    }

    /// Skips an endpoint for `failureWait` after a failed connection attempt.
    func markUnavailable(_ url: HTTPURL, because reason: String) {
        guard let index = all.firstIndex(where: { $0.url == url }), all[index].unavailableUntil == nil else { return }
        log.warning("failed to direct request to \(url.text): \(reason)")
        guard failureWait > .zero else { return }
        all[index].unavailableUntil = .now() + failureWait
        log.info("marked endpoint \(url.text) unavailable for \(failureWait.nanoseconds / 1_000_000) ms")
    }
}
