import GoCompat
import HTTPTransport

/// A directory in another cluster where the initial members of a new cluster register and find each other: a discovery
/// URL in the v2 store, or a token in the v3 store.
///
/// The directory is reread after each change instead of counting events. So a registration that an operator deletes is
/// forgotten, and one made before a crash is found again.
package struct DiscoveryToken: Sendable {
    /// The URL or the endpoints, as given.
    package let text: String
    private let keys: any DiscoveryRegistry
    private let log: @Sendable (String) -> Void

    /// The retry delay doubles up to this power of two, in seconds.
    private let maxBackoffExponent: Int

    /// - Parameters:
    ///   - proxy: The HTTP proxy for requests to the URL, with or without a scheme; empty for none.
    ///   - log: Receives progress messages in etcd's wording.
    package init(
        parsing text: String, proxy: String, http: HTTPClient, log: @escaping @Sendable (String) -> Void
    ) throws(DiscoveryError) {
        self.text = text
        self.log = log
        maxBackoffExponent = 8
        do throws(HTTPClientError) {
            var url = try HTTPURL(parsing: text)
            var path = url.target.prefix { $0 != "?" }
            while path.hasSuffix("/") { path.removeLast() }
            url = url.with(target: String(path))
            if !proxy.isEmpty {
                url = try url.through(try HTTPURL(parsing: proxy.contains("://") ? proxy : "http://" + proxy))
            }
            keys = DiscoveryKeys(directory: url, http: http)
        } catch {
            throw .rejected(error.description)
        }
    }

    /// - Parameter http: Has the TLS policy of `settings`.
    package init(_ settings: V3DiscoverySettings, http: HTTPClient, log: @escaping @Sendable (String) -> Void)
        throws(DiscoveryError)
    {
        text = settings.endpoints.joined(separator: ",")
        self.log = log
        maxBackoffExponent = 3
        do { keys = try V3DiscoveryKeys(settings, http: http) } catch { throw .rejected(error.description) }
    }

    /// The registrations of a complete cluster, in order of registration.
    package struct Registrations: Equatable, Sendable {
        /// Each is one or more `name=url`, comma separated.
        package let values: [String]
        /// Whether this member was already registered by an earlier process, which may or may not have completed the
        /// bootstrap.
        package var wasRegistered = false
    }

    /// Registers a member and waits until the cluster is complete.
    ///
    /// - Parameters:
    ///   - id: The member ID in hexadecimal.
    ///   - value: One or more `name=url`, comma separated.
    /// - Throws: `DiscoveryError`, `CancellationError`.
    package func join(_ id: String, value: String) async throws -> Registrations {
        try await waitForMembers((id, value))
    }

    /// Waits until the cluster is complete, without registering.
    ///
    /// - Throws: `DiscoveryError`, `CancellationError`.
    package func members() async throws -> [String] { try await waitForMembers(nil).values }

    private func waitForMembers(_ own: (id: String, value: String)?) async throws -> Registrations {
        var progress = Progress(own: own?.id, log: log)
        var failures = 0
        var wasRegistered = false
        while true {
            do {
                let state = try await keys.state()
                let initialMembers = state.registered.prefix(state.size)
                if let own {
                    guard let registered = initialMembers.first(where: { $0.id == own.id }) else {
                        if initialMembers.count == state.size {
                            throw DiscoveryError.clusterIsFull(initialMembers.map(\.value))
                        }
                        // The service may return a stale listing after the registration succeeded.
                        if try await !keys.register(own.id, own.value) {
                            if !progress.isRegistered { wasRegistered = true }
                            try await Task.sleep(for: .milliseconds(200))
                        }
                        progress.isRegistered = true
                        continue
                    }
                    guard registered.value == own.value else { throw DiscoveryError.duplicateID }
                    if !progress.isRegistered { wasRegistered = true }
                    progress.isRegistered = true
                }
                progress.report(initialMembers.map(\.id), size: state.size)
                if initialMembers.count == state.size {
                    return Registrations(values: initialMembers.map(\.value), wasRegistered: wasRegistered)
                }
                failures = 0
                try await keys.waitForChange(after: state.index)
                // Avoid a busy loop if the service answers watches immediately.
                try await Task.sleep(for: .milliseconds(50))
            } catch let error as DiscoveryOutage {
                failures += 1
                let seconds = 1 << min(failures, maxBackoffExponent)
                let step = progress.isRegistered ? "waiting for other nodes" : "cluster status check"
                log(
                    "\(step): error connecting to \(text), retrying in \(GoFormat.duration(.seconds(seconds))) (\(error.reason))"
                )
                try await Task.sleep(for: .seconds(seconds))
            }
        }
    }
}

/// Logs the progress of discovery, naming each member once.
private struct Progress {
    let own: String?
    let log: @Sendable (String) -> Void
    var isRegistered = false
    var known: Set<String> = []
    var count = -1

    mutating func report(_ ids: [String], size: Int) {
        for id in ids where known.insert(id).inserted {
            log("found \(id == own ? "self" : "peer") \(id) in the cluster")
        }
        known.formIntersection(ids)
        if ids.count == size {
            log("found \(size) needed peer(s)")
        } else if ids.count != count {
            log("found \(ids.count) peer(s), waiting for \(size - ids.count) more")
        }
        count = ids.count
    }
}
