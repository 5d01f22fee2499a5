import EtcdClient
import FoundationEssentials
import HTTPTransport
import NIOPosix
import ProcessSupport
import Recovery
import StateTransfer
import StorageFiles
import TLS

extension ConnectionOptions {
    /// As etcdctl's `--command-timeout`.
    private static let probeTimeout: Duration = .seconds(5)

    private func makeClient() throws -> HTTPClient {
        HTTPClient(eventLoop: MultiThreadedEventLoopGroup.singleton.next(), tls: try .forClient(tls()))
    }

    /// The first member that is ready or, failing that, the first that responds. Its backup then says whether it is stale.
    private func chooseMember() async throws -> HTTPURL {
        let urls: [HTTPURL] = try urls()
        guard urls.count > 1 else { return urls[0] }
        let client: HTTPClient = try makeClient()
        var unready: HTTPURL?
        var problems: [String] = []
        for url in urls {
            var request: HTTPClientRequest = HTTPClientRequest(method: "GET", url: url.with(target: "/readyz"))
            request.deadlines.total = Self.probeTimeout
            do {
                guard try await client.response(to: request, maxBodyBytes: 64 << 10).status != 200 else {
                    for problem in problems { Output.note("not used: " + problem) }
                    return url
                }
                unready = unready ?? url
                problems.append("\(url.hostHeader): it is not ready")
            } catch { problems.append("\(url.hostHeader): \(url.explain(error))") }
        }
        guard let unready else { throw StorageError.failed("no member responds: " + problems.joined(separator: "; ")) }
        return unready
    }

    /// Downloads an online backup from `GET /etclite/backup`, streams it to a file, and verifies it.
    func downloadBackup(to path: String, within timeout: Duration?) async throws -> Backup.Outcome {
        let url = try await chooseMember().with(target: "/etclite/backup")
        var headers = HTTPClientHeaders()
        if let (name, password) = try credentials() {
            headers.append("Authorization", "Basic " + Data("\(name):\(password)".utf8).base64EncodedString())
        }
        var request = HTTPClientRequest(method: "GET", url: url, headers: headers)
        request.deadlines.total = timeout
        let incoming = try IncomingBackup(to: path)
        do {
            let headers: HTTPClientHeaders = try await receive(request, into: incoming)
            let doubt: Doubt = Doubt(reason: headers["X-Etclite-May-Be-Stale"] == nil ? nil : Backup.staleNotice)
            return (try incoming.finish(stateHash: headers["X-Etclite-State-Hash"]), doubt)
        } catch {
            if let error = error as? StorageError { throw error }
            throw StorageError.failed("\(url.hostHeader): \(url.explain(error))")
        }
    }

    private func receive(_ request: HTTPClientRequest, into incoming: IncomingBackup)
        async throws -> HTTPClientHeaders
    {
        try await makeClient().withResponse(to: request) { head, body in
            guard head.status == 200 else {
                var reason: [UInt8] = []
                for try await chunk in body where reason.count < 4096 { reason += chunk }
                let advice =
                    switch head.status {
                    case 401: "; give a root's name and password with --user or ETCDCTL_USER"
                    case 404: "; if this server is etcd, use etclitectl snapshot save"
                    default: ""
                    }
                throw StorageError.failed(
                    "\(request.url.hostHeader): the server returned \(head.status) \(head.reason): \(String(decoding: reason, as: UTF8.self))\(advice)"
                )
            }
            let expected = head.headers["Content-Length"].flatMap { UInt64($0) }
            var received: UInt64 = 0
            let log: ProgressLog = ProgressLog("running")
            for try await chunk in body {
                try chunk.withUnsafeBytes(incoming.append)
                received += UInt64(chunk.count)
                log.report("bytes received", received, expected)
                ProgressPrinter.reportBytes("downloading", received, of: expected)
            }
            return head.headers
        }
    }
}
