import APICommon
import HTTPTransport
import NIOCore
import ReplicaCore
import ReplicaRuntime
import V2API

/// `GET /etclite/backup`: streams a hot backup as one file.
final class BackupEndpoint {
    private let replica: any ReplicaBackend

    init(replica: any ReplicaBackend) { self.replica = replica }

    /// - Parameter isStillAllowed: Checked when the copy is ready, because it may contain entries applied since the request
    ///   arrived.
    func respond(to client: [UInt8], on exchange: HTTPExchange, isStillAllowed: @escaping () -> Bool) {
        let token = replica.backup { result in
            switch result {
            case .failure(let reason):
                let error = V2Error(reason)
                HTTPResponses.message(exchange, .serviceUnavailable, error.cause)
            case .success(let copy):
                guard exchange.isOpen else { return copy.done() }
                guard isStillAllowed() else {
                    copy.done()
                    return HTTPResponses.insufficientCredentials(exchange)
                }
                copy.source.logDownload(by: client, through: "/etclite/backup")
                Self.send(copy, on: exchange)
            }
        }
        // Cancel the backup if the client disconnects.
        exchange.onClose { [self] in replica.withdraw(token) }
    }

    private static func send(_ copy: BackupCopy, on exchange: HTTPExchange) {
        exchange.startStream(.ok, .octetStream, contentLength: copy.source.size) { fields in
            fields.writeString("X-Etclite-State-Hash: \(copy.stateHash)\r\n")
        }
        FileTransfer(copy.source, on: exchange, hasWaiter: copy.hasWaiter, done: copy.done).start()
    }
}
