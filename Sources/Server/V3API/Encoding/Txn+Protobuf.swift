import MVCC
import NIOCore

extension Txn {
    /// Decodes and validates a `TxnRequest` as the KV service does; nil if the service would reject it.
    ///
    /// The entry point for fuzzing the hand-written decoders without a connection, which is many times faster.
    package init?(protobuf message: ByteBuffer) {
        guard let request = try? TxnRequest(message, settings: V3Settings()) else { return nil }
        self = request.txn
    }
}
