import HTTPTransport
import NIOCore

/// The request and the unread response of one call of `GRPCClient`. Confined to the event loop.
package final class GRPCClientCall {
    /// Nil once the call has ended.
    weak var connection: GRPCClientConnection?
    let fields: HTTPFieldList
    /// See `GRPCClient.call`.
    var isIdempotent = false
    let body = SendQueue()

    private let maxMessageBytes: Int
    private var received = ByteBuffer()
    private var outcome: Result<Void, any Error>?
    private var reader: EventLoopPromise<[[UInt8]]?>?

    package init(
        _ url: HTTPURL, _ metadata: HTTPClientHeaders, _ messages: [[UInt8]], halfCloses: Bool, maxMessageBytes: Int
    ) {
        self.maxMessageBytes = maxMessageBytes
        let head: HTTPFieldList = [
            (":method", "POST"), (":scheme", url.isEncrypted ? "https" : "http"), (":authority", url.hostHeader),
            (":path", url.target), ("te", "trailers"), ("content-type", "application/grpc"),
        ]
        fields = head + metadata.fields
        var bytes = ByteBuffer()
        for message in messages {
            bytes.writeMessagePrefix(message.count)
            bytes.writeBytes(message)
        }
        body.append(OutputPiece(bytes))
        body.ending = halfCloses ? .data : nil
    }

    /// False while the consumer lags, which applies backpressure to the server. The limit holds a few chunks of a
    /// snapshot, so that the next ones arrive while one is written.
    var wantsInput: Bool { reader != nil || received.readableBytes < 1 << 20 }

    /// Returns the response messages that have arrived, at least one, or nil after the status OK.
    package func nextMessages(on loop: any EventLoop) -> EventLoopFuture<[[UInt8]]?> {
        let promise = loop.makePromise(of: [[UInt8]]?.self)
        reader = promise
        deliver()
        connection?.readIfWanted()
        return promise.futureResult
    }

    func receive(_ bytes: ByteBuffer) {
        received.discardReadBytes()
        received.writeImmutableBuffer(bytes)
        deliver()
    }

    /// Ends the call. The consumer still gets the messages that have arrived.
    func end(_ outcome: Result<Void, any Error>) {
        self.outcome = outcome
        connection = nil
        deliver()
    }

    private func deliver() {
        guard let reader = reader.take() else { return }
        var rest = received
        var messages = [[UInt8]]()
        while let (flag, length) = rest.readMultipleIntegers(as: (UInt8, UInt32).self) {
            let isValid = flag == 0 && length <= maxMessageBytes
            if !isValid, messages.isEmpty { return reader.fail(GRPCClient.Failure.invalidResponse) }
            guard isValid, let message = rest.readBytes(length: Int(length)) else { break }
            messages.append(message)
            received = rest
        }
        guard messages.isEmpty else { return reader.succeed(messages) }
        switch outcome {
        case nil: self.reader = reader
        case .failure(let error): reader.fail(error)
        case .success where received.readableBytes > 0: reader.fail(GRPCClient.Failure.invalidResponse)
        case .success: reader.succeed(nil)
        }
    }
}
