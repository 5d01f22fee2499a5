import HTTPTransport
import NIOCore

/// A minimal gRPC client. Consecutive calls to a server share one connection; a concurrent call opens another.
package struct GRPCClient: Sendable {
    package enum Failure: Error, Equatable, Sendable, CustomStringConvertible {
        /// The server does not speak gRPC, so the call was not made.
        case unsupported
        case httpStatus(Int)
        case invalidResponse
        /// A status other than OK. The message stays percent-encoded, which keeps control characters out of logs.
        case status(code: Int, message: String)

        package var description: String {
            switch self {
            case .unsupported: "the server does not speak gRPC"
            case .httpStatus(let status): "the server returned HTTP \(status)"
            case .invalidResponse: "the server did not return a valid gRPC response"
            case .status(_, let message): message
            }
        }
    }

    package let http: HTTPClient
    private let maxMessageBytes: Int
    private let connections: NIOLoopBoundBox<[GRPCClientConnection]>

    /// - Parameter http: Opens the connections.
    package init(http: HTTPClient, maxMessageBytes: Int) {
        (self.http, self.maxMessageBytes) = (http, maxMessageBytes)
        connections = .makeBoxSendingValue([], eventLoop: http.eventLoop)
    }

    /// Sends the messages and passes each response message to `consume`, until it returns false or the call ends.
    ///
    /// - Parameters:
    ///   - url: Its target is the method's path.
    ///   - metadata: Fields with lower-case names.
    ///   - halfCloses: Ends the request stream after the messages.
    ///   - isIdempotent: The call may be repeated, so it need not wait for the server's SETTINGS. Only such a call gets the
    ///     status of a member that is out of service.
    /// - Throws: `Failure`, `HTTPClientError`, `CancellationError`, or the error of `consume`.
    package func call(
        _ url: HTTPURL, metadata: HTTPClientHeaders, messages: [[UInt8]], halfCloses: Bool = true, isIdempotent: Bool = false,
        deadlines: HTTPClientDeadlines,
        _ consume: ([UInt8]) async throws -> Bool
    ) async throws {
        try Task.checkCancellation()
        let (loop, deadline) = (http.eventLoop, deadlines.total.map { NIODeadline.now() + TimeAmount($0) } ?? .distantFuture)
        let call = try await loop.flatSubmit {
            connection(to: url, timeout: TimeAmount(deadlines.connect), deadline: deadline).map { connection in
                let call = GRPCClientCall(url, metadata, messages, halfCloses: halfCloses, maxMessageBytes: maxMessageBytes)
                call.isIdempotent = isIdempotent
                connection.value.begin(call, until: deadline)
                return NIOLoopBound(call, eventLoop: loop)
            }
        }.get()
        @Sendable func cancel() { loop.execute { call.value.connection?.close(CancellationError()) } }
        defer { cancel() }
        try await withTaskCancellationHandler(
            operation: {
                while let batch = try await loop.flatSubmit({ call.value.nextMessages(on: loop) }).get() {
                    for message in batch {
                        try Task.checkCancellation()
                        guard try await consume(message) else { return }
                    }
                }
            }, onCancel: cancel)
    }

    /// Returns an idle connection, or opens one. Runs on the event loop.
    private func connection(to url: HTTPURL, timeout: TimeAmount, deadline: NIODeadline)
        -> EventLoopFuture<NIOLoopBound<GRPCClientConnection>>
    {
        let (loop, server) = (http.eventLoop, url.with(target: ""))
        if let idle = connections.value.first(where: { $0.isIdle && $0.server == server }) {
            return loop.makeSucceededFuture(NIOLoopBound(idle, eventLoop: loop))
        }
        return http.dial(url, timeout: min(timeout, deadline - .now()), isHTTP2: true, options: { $0 }, initialize: { _ in })
            .flatMapThrowing { channel in
                let connection = GRPCClientConnection(to: server)
                try channel.pipeline.syncOperations.addHandler(connection)
                connections.value = connections.value.filter(\.isOpen) + [connection]
                return NIOLoopBound(connection, eventLoop: loop)
            }.flatMapErrorThrowing { error in
                throw NIODeadline.now() < deadline
                    ? HTTPClientError(dialling: error, to: url) : .timedOut(.total, address: url.hostHeader)
            }
    }
}
