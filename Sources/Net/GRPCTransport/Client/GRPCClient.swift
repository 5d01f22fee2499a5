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

    /// The HTTP/2 pings by which a call notices a dead connection.
    package struct KeepAlive: Sendable {
        /// The silence after which a ping is sent.
        let interval: TimeAmount
        /// The further silence after which the connection is closed.
        let timeout: TimeAmount

        /// - Parameter interval: Raised to 10 s, as in grpc-go. A server closes the connection of a client that pings
        ///   too often.
        package init(interval: Duration, timeout: Duration) {
            self.interval = TimeAmount(max(interval, .seconds(10)))
            self.timeout = TimeAmount(timeout)
        }
    }

    package let http: HTTPClient
    private let maxMessageBytes: Int
    private let keepAlive: KeepAlive?
    private let connections: NIOLoopBoundBox<[GRPCClientConnection]>

    /// - Parameter http: Opens the connections.
    package init(http: HTTPClient, maxMessageBytes: Int, keepAlive: KeepAlive? = nil) {
        self.http = http
        self.maxMessageBytes = maxMessageBytes
        self.keepAlive = keepAlive
        connections = .makeBoxSendingValue([], eventLoop: http.eventLoop)
    }

    /// Returns when an idle connection has received the server's SETTINGS. The next call uses it.
    ///
    /// - Throws: `Failure`, `HTTPClientError` or `CancellationError`.
    package func connect(to url: HTTPURL, deadlines: HTTPClientDeadlines) async throws {
        let deadline = deadlines.total.map { NIODeadline.now() + TimeAmount($0) } ?? .distantFuture
        let opened = http.eventLoop.flatSubmit {
            connection(to: url, timeout: TimeAmount(deadlines.connect), deadline: deadline)
        }
        do {
            try await opened.flatMap { $0.value.awaitSettings(until: deadline, on: http.eventLoop) }
                .getAbandoningOnCancel()
        } catch {
            opened.whenSuccess { $0.value.closeIfUnused() }
            throw error
        }
    }

    package func hasIdleConnection(to url: HTTPURL) async throws -> Bool {
        try await http.eventLoop.submit { !idleConnections(to: url).isEmpty }.get()
    }

    package func closeIdleConnections(to url: HTTPURL) {
        http.eventLoop.execute { for connection in idleConnections(to: url) { connection.closeIfUnused() } }
    }

    /// Sends the messages and passes each response message to `consume`, until it returns false or the call ends.
    ///
    /// - Parameters:
    ///   - url: Its target is the method's path.
    ///   - metadata: Fields with lower-case names.
    ///   - halfCloses: Ends the request stream after the messages.
    ///   - isIdempotent: The call may be repeated, so it need not wait for the server's SETTINGS. Only such a call gets
    ///     the status of a member that is out of service.
    /// - Throws: `Failure`, `HTTPClientError`, `CancellationError`, or the error of `consume`.
    package func call(
        _ url: HTTPURL, metadata: HTTPClientHeaders, messages: [[UInt8]], halfCloses: Bool = true,
        isIdempotent: Bool = false,
        deadlines: HTTPClientDeadlines,
        _ consume: ([UInt8]) async throws -> Bool
    ) async throws {
        try Task.checkCancellation()
        let loop = http.eventLoop
        let deadline = deadlines.total.map { NIODeadline.now() + TimeAmount($0) } ?? .distantFuture
        let begun = loop.flatSubmit {
            connection(to: url, timeout: TimeAmount(deadlines.connect), deadline: deadline).map { connection in
                let call = GRPCClientCall(
                    url, metadata, messages, halfCloses: halfCloses, maxMessageBytes: maxMessageBytes)
                call.isIdempotent = isIdempotent
                connection.value.begin(call, until: deadline)
                return NIOLoopBound(call, eventLoop: loop)
            }
        }
        @Sendable func cancel() { begun.whenSuccess { $0.value.connection?.close(CancellationError()) } }
        defer { cancel() }
        let call = try await begun.getAbandoningOnCancel()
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

    /// Runs on the event loop.
    private func idleConnections(to url: HTTPURL) -> [GRPCClientConnection] {
        let server = url.with(target: "")
        return connections.value.filter { $0.isIdle && $0.server == server }
    }

    /// Returns an idle connection, or opens one. Runs on the event loop.
    private func connection(to url: HTTPURL, timeout: TimeAmount, deadline: NIODeadline)
        -> EventLoopFuture<NIOLoopBound<GRPCClientConnection>>
    {
        let loop = http.eventLoop
        let server = url.with(target: "")
        if let idle = idleConnections(to: url).first {
            return loop.makeSucceededFuture(NIOLoopBound(idle, eventLoop: loop))
        }
        return http.dial(
            url, timeout: min(timeout, deadline - .now()), isHTTP2: true, options: { $0 }, initialize: { _ in }
        )
        .flatMapThrowing { channel in
            let connection = GRPCClientConnection(to: server, keepAlive: keepAlive)
            try channel.pipeline.syncOperations.addHandler(connection)
            connections.value = connections.value.filter(\.isOpen) + [connection]
            return NIOLoopBound(connection, eventLoop: loop)
        }.flatMapErrorThrowing { error in
            throw NIODeadline.now() < deadline
                ? HTTPClientError(dialling: error, to: url) : .timedOut(.total, address: url.hostHeader)
        }
    }
}

extension EventLoopFuture where Value: Sendable {
    /// Like `get`, but throws as soon as the task is cancelled. A dial cannot be stopped, and may take its whole
    /// timeout.
    fileprivate func getAbandoningOnCancel() async throws -> Value {
        let promise = eventLoop.makePromise(of: Value.self)
        cascade(to: promise)
        return try await withTaskCancellationHandler {
            try await promise.futureResult.get()
        } onCancel: {
            promise.fail(CancellationError())
        }
    }
}
