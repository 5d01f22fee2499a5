import FoundationEssentials
import HTTPTransport

extension Invocation {
    /// Returns a client whose endpoints are synced with the cluster's member list, unless `--no-sync` is set.
    ///
    /// A sync error other than a connection error or an empty list is ignored, because the configured endpoints may still work.
    ///
    /// - Throws: `CommandError`.
    func connect(syncs: Bool = true) async throws -> ClusterClient {
        var client = try await unsyncedClient()
        if syncs, !options.skipsSync {
            let configured = client.endpointList()
            debug("start to sync cluster using endpoints(\(configured))")
            do {
                try await client.sync(before: deadline)
            } catch ClusterError.noEndpoints {
                console.errorLine("etcd cluster has no published client endpoints.")
                console.errorLine(
                    "Try '--no-sync' if you want to access non-published client endpoints(\(configured)).")
                throw CommandError(ClusterError.noEndpoints, status: CommandError.serverError)
            } catch let error as ClusterError where error.isConnectionError {
                throw CommandError(error, status: CommandError.badConnection)
            } catch is ClusterError {
            } catch is UnexpectedResponse {
            } catch is HTTPClientError {
            }
            debug("got endpoints(\(client.endpointList())) after sync")
        }
        debug("Cluster-Endpoints: \(client.endpointList(separator: ", "))")
        return client
    }

    /// The deadline for a request that starts now.
    var deadline: ContinuousClock.Instant { ContinuousClock.now + options.totalTimeout }

    private func debug(_ line: String) {
        if options.isDebug { console.errorLine(line) }
    }

    private func unsyncedClient() async throws -> ClusterClient {
        var texts = try await context.discoverEndpoints(
            in: options.discoveryDomain, allowInsecure: options.isInsecureDiscoveryAllowed)
        if texts.isEmpty { texts = options.endpoints }
        let endpoints = try texts.filter { !$0.isEmpty }.map(Self.parse)
        guard !endpoints.isEmpty else {
            throw CommandError(ClusterError.noEndpoints, status: CommandError.badArguments)
        }
        return ClusterClient(
            endpoints: endpoints, http: context.http, options: options, console: console,
            authorization: try authorization())
    }

    /// Parses an endpoint. The scheme defaults to `http://`.
    private static func parse(_ endpoint: String) throws -> HTTPURL {
        do throws(HTTPClientError) {
            return try HTTPURL(parsing: endpoint.contains("://") ? endpoint : "http://" + endpoint)
        } catch {
            guard case .unsupportedScheme = error else { throw CommandError(lines: error.description) }
            throw CommandError(ClusterError.unavailable([ClusterError.Attempt(text: error.description)]))
        }
    }

    private func authorization() throws -> String? {
        guard let username = options.username else { return nil }
        var credentials = username
        if !username.contains(":") {
            guard let password = console.readPassword("Password: ") else { throw CommandError(lines: "EOF") }
            credentials += ":" + password
        }
        return "Basic " + Data(credentials.utf8).base64EncodedString()
    }
}
