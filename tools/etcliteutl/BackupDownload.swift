import FoundationEssentials
import HTTPTransport
import NIOPosix
import Recovery
import StateTransfer
import StorageFiles
import TLS

/// Downloads an online backup from `GET /etclite/backup`, streams it to a file, and verifies it.
struct BackupDownload {
    let endpoint: String
    let tls: TLSSettings
    /// `name:password`; nil for an unauthenticated request.
    let credentials: String?

    func run(to path: String, progress: @escaping ProgressReport) async throws -> CopyManifest {
        let incoming = try IncomingBackup(to: path)
        do {
            let url = try HTTPURL(parsing: endpoint).with(target: "/etclite/backup")
            let stateHash = try await receive(url, into: incoming, progress)
            progress("verifying the backup", 0, nil)
            return try incoming.finish(stateHash: stateHash)
        } catch {
            incoming.abandon()
            if let error = error as? RecoveryError { throw error }
            throw RecoveryError.inaccessible("\(endpoint): \(error)")
        }
    }

    private func receive(
        _ url: HTTPURL, into incoming: IncomingBackup, _ progress: ProgressReport
    ) async throws -> String? {
        let policy = tls.isEmpty ? .system : try TLSPolicy(tls)
        let client = HTTPClient(eventLoop: MultiThreadedEventLoopGroup.singleton.next(), tls: policy)
        var headers = HTTPClientHeaders()
        if let credentials { headers.append("Authorization", "Basic " + Data(credentials.utf8).base64EncodedString()) }
        return try await client.withResponse(to: HTTPClientRequest(method: "GET", url: url, headers: headers)) { head, body in
            guard head.status == 200 else {
                var reason: [UInt8] = []
                for try await chunk in body where reason.count < 4096 { reason += chunk }
                let advice = head.status == 401 ? "; give a root's name and password with --username or ETCDCTL_USERNAME" : ""
                throw RecoveryError.inaccessible(
                    "\(endpoint): the server returned \(head.status) \(head.reason): \(String(decoding: reason, as: UTF8.self))\(advice)"
                )
            }
            let expected = head.headers["Content-Length"].flatMap { UInt64($0) }
            var received: UInt64 = 0
            for try await chunk in body {
                try incoming.append(chunk)
                received += UInt64(chunk.count)
                progress("bytes received", received, expected)
            }
            return head.headers["X-Etclite-State-Hash"]
        }
    }
}
