import FoundationEssentials
import GoCompat
import HTTPTransport
import OperatorText
import TLS

/// The flags, options and environment of a running v2 command.
package struct Invocation: Sendable {
    let flags: ParsedFlags
    let options: GlobalOptions
    let context: ControlContext

    var arguments: [String] { flags.arguments }
    var console: Console { context.console }

    /// - Throws: `CommandError` ("key required").
    func key() throws(CommandError) -> String {
        guard let key = arguments.first else { throw CommandError(error: "key required") }
        return key
    }

    /// Returns the second argument, or else all of stdin, including a trailing newline.
    ///
    /// - Throws: `CommandError` ("value required").
    func value() throws(CommandError) -> [UInt8] {
        if let argument = arguments.dropFirst().first { return ByteText.bytes(argument) }
        let input = try console.readInput()
        guard !input.isEmpty else { throw CommandError(error: "value required") }
        return input
    }

    /// Builds the form body, including `--ttl` if it is positive.
    func form(value: [UInt8]? = nil) -> [String: [UInt8]] {
        var form: [String: [UInt8]] = [:]
        if let value { form["value"] = value }
        let ttl = flags.int("ttl")
        if ttl > 0 { form["ttl"] = Array(String(ttl).utf8) }
        return form
    }

    /// As in etcdctl, it connects before the arguments of the request are validated.
    ///
    /// - Throws: `CommandError`, with exit status 4 if the request fails.
    func send(_ makeRequest: @autoclosure () throws -> ClusterRequest) async throws -> KeyResponse {
        var client = try await connect()
        let request = try makeRequest()
        do {
            return try KeyResponse(await client.response(to: request, before: deadline))
        } catch {
            throw CommandError(error)
        }
    }

    /// Prints the response. An unknown format is only a warning, because the operation has already succeeded.
    func print(_ response: KeyResponse) {
        if let format = options.format {
            console.out(format.text(of: response))
        } else {
            console.errorLine("Unsupported output format: \(options.output)")
        }
    }

    /// Deletes the key. The simple format prints nothing for a directory.
    func remove(query: [String: String]) async throws {
        let response = try await send(.delete(key(), query: query))
        if !response.node.isDirectory || options.format != .simple { print(response) }
    }

    /// Returns a client whose endpoints are synced with the cluster's member list, unless `--no-sync` is set.
    ///
    /// A sync error other than a connection error or an empty list is ignored, because the configured endpoints may
    /// still work.
    ///
    /// - Throws: `CommandError`.
    func connect(syncs: Bool = true) async throws -> ClusterClient {
        let tls: TLSPolicy
        do throws(TLSError) { tls = try .forClient(options.tls) } catch { throw CommandError(lines: error.description) }
        var texts = try await context.discoverEndpoints(
            in: options.discoveryDomain, allowInsecure: options.isInsecureDiscoveryAllowed)
        if texts.isEmpty { texts = options.endpoints }
        let endpoints = try texts.map(Self.parse)
        guard !endpoints.isEmpty else {
            throw CommandError(ClusterError.noEndpoints, status: CommandError.badArguments)
        }
        var client = ClusterClient(
            endpoints: endpoints, http: context.http.with(tls), options: options, console: console,
            authorization: try authorization())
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
        guard var credentials = options.username else { return nil }
        if !credentials.contains(":") {
            guard let password = try console.readPassword("Password: ") else { throw CommandError(lines: "EOF") }
            credentials += ":" + password
        }
        return "Basic " + Data(credentials.utf8).base64EncodedString()
    }
}
