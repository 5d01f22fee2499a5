import HTTPTransport
import NIOCore

/// A minimal gRPC client. Each call has a connection of its own.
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

    private let http: HTTPClient
    private let maxMessageBytes: Int

    /// - Parameter http: Opens the connections. Its TLS policy must offer HTTP/2.
    package init(http: HTTPClient, maxMessageBytes: Int) { (self.http, self.maxMessageBytes) = (http, maxMessageBytes) }

    /// Sends the messages and passes each response message to `consume`, until it returns false or the call ends.
    ///
    /// - Parameter url: Its target is the method's path.
    /// - Throws: `Failure`, `HTTPClientError`, or the error of `consume`.
    package func call(
        _ url: HTTPURL, metadata: HTTPClientHeaders, messages: [[UInt8]], deadlines: HTTPClientDeadlines,
        _ consume: ([UInt8]) async throws -> Bool
    ) async throws {
        var (headers, body) = (metadata, ByteBuffer())
        headers.append("Content-Type", "application/grpc")
        for message in messages {
            body.writeMessagePrefix(message.count)
            body.writeBytes(message)
        }
        let request = HTTPClientRequest(
            method: "POST", url: url, headers: headers, body: Array(buffer: body), deadlines: deadlines)
        try await http.with(codec: { GRPCClientCodec(isEncrypted: url.isEncrypted) }).withResponse(to: request) { head, chunks in
            guard head.status != GRPCClientCodec.unsupportedStatus.code, head.status != 404 else { throw Failure.unsupported }
            guard head.status == 200 else { throw Failure.httpStatus(head.status) }
            var input = ByteBuffer()
            for try await chunk in chunks {
                input.writeBytes(chunk)
                while let (flag, bytes) = try nextMessage(in: &input) {
                    if flag == GRPCClientCodec.statusFlag { return try Self.requireSuccess(bytes) }
                    guard flag == 0 else { throw Failure.invalidResponse }
                    guard try await consume(bytes) else { return }
                }
            }
            throw Failure.invalidResponse
        }
    }

    private func nextMessage(in input: inout ByteBuffer) throws(Failure) -> (flag: UInt8, bytes: [UInt8])? {
        var rest = input
        guard let (flag, length) = rest.readMultipleIntegers(as: (UInt8, UInt32).self) else { return nil }
        guard length <= maxMessageBytes else { throw .invalidResponse }
        guard let bytes = rest.readBytes(length: Int(length)) else { return nil }
        input = ByteBuffer(bytes: rest.readableBytesView)
        return (flag, bytes)
    }

    private static func requireSuccess(_ status: [UInt8]) throws(Failure) {
        let digits = status.prefix { $0 != UInt8(ascii: " ") }
        guard let code = Int(String(decoding: digits, as: UTF8.self)) else { throw .invalidResponse }
        if code != 0 { throw .status(code: code, message: String(decoding: status.dropFirst(digits.count + 1), as: UTF8.self)) }
    }
}
