import APICommon
import HTTPTransport
import NIOCore
import ReplicaCore
import ReplicaRuntime
import V2API

/// `GET /etclite/backup`: streams a hot backup as one file.
struct BackupEndpoint {
    let replica: any ReplicaBackend

    /// - Parameter isStillAllowed: Checked when the copy is ready, because it may contain entries applied since the
    ///   request arrived.
    func respond(to client: [UInt8], on exchange: HTTPExchange, isStillAllowed: @escaping () -> Bool) {
        let token = replica.backup { result in
            switch result {
            case .failure(let reason): HTTPResponses.message(exchange, .serviceUnavailable, V2Error(reason).cause)
            case .success(let copy):
                guard exchange.isOpen else { return copy.done() }
                guard isStillAllowed() else {
                    copy.done()
                    return HTTPResponses.insufficientCredentials(exchange)
                }
                copy.source.logDownload(by: client, through: "/etclite/backup")
                var fields = [("X-Etclite-State-Hash", copy.stateHash)]
                if copy.mayBeStale { fields.append(("X-Etclite-May-Be-Stale", "true")) }
                exchange.startStream(.ok, .octetStream, contentLength: copy.source.size, fields: fields)
                FileTransfer(copy.source, on: exchange, hasWaiter: copy.hasWaiter, done: copy.done).start()
            }
        }
        // Cancel the backup if the client disconnects.
        exchange.onClose { replica.withdraw(token) }
    }
}
