import ArgumentParser
import FoundationEssentials
import HTTPTransport
import NIOPosix
import Recovery
import StateTransfer
import StorageFiles
import TLS

/// Downloads an online backup from `GET /etclite/backup`, streams it to a file, and verifies it.
struct BackupDownload {
    private let url: HTTPURL
    private let tls: TLSSettings
    private let credentials: (name: String, password: String)?

    init(_ connection: ConnectionOptions) throws {
        let urls = try connection.urls()
        guard urls.count == 1 else { throw ValidationError("a backup comes from one member; name only one in --endpoints") }
        url = urls[0].with(target: "/etclite/backup")
        tls = try connection.tls()
        credentials = try connection.credentials()
    }

    func run(to path: String, progress: @escaping ProgressReport) async throws -> CopyManifest {
        let incoming = try IncomingBackup(to: path)
        do {
            let stateHash = try await receive(into: incoming, progress)
            progress("verifying the backup", 0, nil)
            return try incoming.finish(stateHash: stateHash)
        } catch {
            incoming.abandon()
            if let error = error as? StorageError { throw error }
            throw StorageError.failed("\(url.hostHeader): \(error)")
        }
    }

    private func receive(into incoming: IncomingBackup, _ progress: ProgressReport) async throws -> String? {
        let policy = tls == TLSSettings() ? .system : try TLSPolicy(tls)
        let client = HTTPClient(eventLoop: MultiThreadedEventLoopGroup.singleton.next(), tls: policy)
        var headers = HTTPClientHeaders()
        if let (name, password) = credentials {
            headers.append("Authorization", "Basic " + Data("\(name):\(password)".utf8).base64EncodedString())
        }
        return try await client.withResponse(to: HTTPClientRequest(method: "GET", url: url, headers: headers)) { head, body in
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
                    "\(url.hostHeader): the server returned \(head.status) \(head.reason): \(String(decoding: reason, as: UTF8.self))\(advice)"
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
