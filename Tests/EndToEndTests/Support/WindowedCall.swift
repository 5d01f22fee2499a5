import TestSupport

/// A gRPC call on its own connection, whose response arrives only as far as the test opens the flow-control window.
final class WindowedCall {
    private let socket: RawClient

    /// - Parameter fields: The request's strings, numbered from 1; together less than 128 bytes.
    init(_ method: String, _ fields: [String], port: UInt16) throws {
        func sized(_ text: String) -> [UInt8] { [UInt8(text.utf8.count)] + text.utf8 }
        socket = try RawClient(port: Int(port), seconds: 60)
        socket.send("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        send(type: 4, stream: 0, [0, 4, 0, 0, 0, 0])
        send(type: 8, stream: 0, [0x40, 0, 0, 0])
        let headers: [[UInt8]] = [
            [0x83, 0x86, 0], sized(":path"), sized("/etcdserverpb." + method), [0], sized("content-type"),
            sized("application/grpc"),
        ]
        send(type: 1, flags: 4, Array(headers.joined()))
        let request = fields.enumerated().flatMap { [UInt8(8 * $0 + 10)] + sized($1) }
        send(type: 0, flags: 1, [0, 0, 0, 0, UInt8(request.count)] + request)
        // The server's own settings and acknowledgements do not count as a response.
        send(type: 6, stream: 0, Array(repeating: 0, count: 8))
        while try receive() != 6 {}
    }

    private var data: [UInt8] = []
    private var hasHeaders = false
    private var isEnded = false

    func allow(bytes: UInt32) { send(type: 8, withUnsafeBytes(of: bytes.bigEndian) { Array($0) }) }

    /// Whether the response has begun. Does not wait for it.
    func hasResponse() throws -> Bool {
        while !hasHeaders, socket.isReadable || !socket.received.isEmpty { _ = try receive() }
        return hasHeaders
    }

    /// Returns the encoded messages of the response, up to the end of the call.
    func readAll() throws -> [UInt8] {
        allow(bytes: 1 << 30)
        while !isEnded { _ = try receive() }
        return data
    }

    private func send(type: UInt8, flags: UInt8 = 0, stream: UInt8 = 1, _ payload: [UInt8]) {
        socket.send([0, 0, UInt8(payload.count), type, flags, 0, 0, 0, stream] + payload)
    }

    /// Returns the type of the next frame.
    private func receive() throws -> UInt8 {
        let header = try socket.receive(9)
        let type = header[3]
        let payload = try socket.receive(header[..<3].reduce(0) { $0 << 8 | Int($1) })
        if type == 0 { data += payload }
        if type == 1 {
            hasHeaders = true
            isEnded = header[4] & 1 == 1
        }
        if type == 3 { isEnded = true }
        return type
    }
}
