import GRPCTransport
import HTTPTransport
import NIOCore
import NIOEmbedded

/// The targets that speak HTTP/2.
extension FuzzTarget {
    /// Input: the bytes of a connection after the preface. Covers frames, HPACK, flow control, gRPC framing and plain
    /// requests.
    static let http2 = FuzzTarget(name: "http2") {
        try HTTP2.seeds()
    } run: { input in
        try HTTP2.isAccepted([HTTP2.preface] + input.splitInTwo)
    }

    /// Input: what a server sends to our gRPC client, one record for each call on the connection.
    static let http2Client = FuzzTarget(name: "http2-client") {
        HTTP2.serverSeeds
    } run: { input in
        let url = try HTTPURL(parsing: "http://server/t/Call")
        let connection = GRPCClientConnection(to: url)
        let channel = EmbeddedChannel(handler: connection)
        defer { channel.embeddedEventLoop.run() }
        defer { channel.pipeline.fireChannelInactive() }
        for record in Records.split(input) {
            let call = GRPCClientCall(
                url, [:], [Array(repeating: 1, count: 100)], halfCloses: true, maxMessageBytes: 1000)
            var isSuccess: Bool?
            func read() {
                call.nextMessages(on: channel.eventLoop).assumeIsolated().whenComplete { result in
                    switch result {
                    case .success(.some): read()
                    case .success(nil): isSuccess = true
                    case .failure: isSuccess = false
                    }
                }
            }
            connection.begin(call, until: .distantFuture)
            read()
            // The first frame comes alone, because the client sends its request only after the SETTINGS.
            let cut = 9 + Int(record.dropFirst(2).first ?? 0)
            for part in [Array(record.prefix(cut))] + Array(record.dropFirst(cut)).splitInTwo {
                channel.pipeline.fireChannelRead(ByteBuffer(bytes: part))
            }
            if isSuccess == true { continue }
            channel.pipeline.fireChannelInactive()
            precondition(isSuccess != nil, "a call outlives its connection")
            return false
        }
        return true
    }

    /// Input: records of one byte that selects a method, and a message. Records for the same method in a row, with the
    /// high bit of that byte set, continue the stream. Covers decoding, validation, the entry codec and the in-memory
    /// store.
    static let protobuf = FuzzTarget(name: "protobuf") {
        let calls = ExampleCall.all
        let sequences = try ExampleCall.sequences.map { try $0.map { try [UInt8($0)] + calls[$0].protobuf() } }
        let watch = calls.firstIndex { $0.path == "watch" } ?? 0
        let progress: [UInt8] = [0x80, 0x1a, 0]
        let cancel: [UInt8] = [0x80, 0x12, 2, 8, 3]
        let stream = try [[UInt8(watch)] + calls[watch].protobuf(), progress, cancel]
        return (sequences + [stream]).map(Records.join)
    } run: { input in
        var chunks = [HTTP2.preface + HTTP2.frame(4, 0, 0, [])]
        var stream: UInt32?
        for record in Records.split(input) {
            let selector = record.first ?? 0
            let message = HTTP2.message(Array(record.dropFirst()))
            if selector >= 0x80, let stream {
                chunks.append(HTTP2.frame(0, 0, stream, message))
                continue
            }
            let next = stream.map { $0 + 2 } ?? 1
            let head = HTTP2.head(ExampleCall.all[Int(selector) % ExampleCall.all.count].method)
            let end = stream.map { HTTP2.frame(0, 1, $0, []) } ?? []
            chunks.append(end + HTTP2.frame(1, 4, next, head) + HTTP2.frame(0, 0, next, message))
            stream = next
        }
        return try HTTP2.isAccepted(chunks)
    }
}

private enum HTTP2 {
    static let preface = bytes("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")

    /// True if the server sent a DATA frame, which it does only for a call that has a response.
    static func isAccepted(_ chunks: [[UInt8]]) throws -> Bool {
        let received = try FuzzedPort.exchange(chunks, with: FuzzedPort.client)
        var offset = 0
        while offset + 9 <= received.count {
            if received[offset + 3] == 0 { return true }
            offset += 9 + received[offset..<offset + 3].reduce(0) { $0 << 8 | Int($1) }
        }
        return false
    }

    static func frame(_ type: UInt8, _ flags: UInt8, _ stream: UInt32, _ payload: [UInt8]) -> [UInt8] {
        let length = Array(UInt32(payload.count).inBigEndian.dropFirst())
        return length + [type, flags] + stream.inBigEndian + payload
    }

    static func message(_ message: [UInt8]) -> [UInt8] { [0] + UInt32(message.count).inBigEndian + message }

    /// A literal with incremental indexing (RFC 7541 §6.2.1).
    private static func field(_ name: String, _ value: String) -> [UInt8] {
        let parts: [[UInt8]] = [[0x40, UInt8(name.utf8.count)], bytes(name), [UInt8(value.utf8.count)], bytes(value)]
        return Array(parts.joined())
    }

    static func head(_ method: String) -> [UInt8] {
        [0x83, 0x86] + field(":path", method) + field("content-type", "application/grpc")
    }

    static var serverSeeds: [[UInt8]] {
        let reply = message([1, 2, 3])
        let trailers = field("grpc-status", "0")
        let first = [frame(4, 0, 0, []), frame(1, 4, 1, [0x88]), frame(0, 0, 1, reply), frame(1, 5, 1, trailers)]
        let second = [
            frame(6, 0, 0, bytes("12345678")), frame(7, 0, 0, [0, 0, 0, 3, 0, 0, 0, 0]), frame(1, 5, 3, [0x88, 0xbe]),
        ]
        let padded = [
            frame(4, 0, 0, [0, 1, 0, 0, 0, 0, 0, 4, 0, 0, 0, 16]), frame(8, 0, 1, [0, 0, 1, 0]),
            frame(8, 0, 0, [0, 0, 1, 0]),
            frame(1, 0x28, 1, [1, 0, 0, 0, 0, 16, 0]), frame(9, 4, 1, [0x88]), frame(0, 8, 1, [1] + reply + [0]),
            frame(1, 5, 1, trailers), frame(3, 0, 1, [0, 0, 0, 0]),
        ]
        return [Records.join([Array(first.joined()), Array(second.joined())]), Array(padded.joined())]
    }

    static func seeds() throws -> [[UInt8]] {
        let calls = ExampleCall.all
        let range = calls[0]
        let watch = calls.first { $0.path == "watch" } ?? calls[0]
        let request = message(try range.protobuf())
        let plain = head(range.method)
        // The Huffman-coded authority of RFC 7541 §C.4.1.
        let authority: [UInt8] = [0x41, 0x8c, 0xf1, 0xe3, 0xc2, 0xe5, 0xf2, 0x3a, 0x6b, 0xa0, 0xab, 0x90, 0xf4, 0xff]
        let metadata =
            field("grpc-timeout", "600S") + field("token", "") + field("hasleader", "true") + field("te", "trailers")
        let tableSize: [UInt8] = [0x3f, 0xe1, 0x1f]
        let settings = frame(4, 0, 0, [0, 1, 0, 0, 16, 0, 0, 4, 0, 0, 0, 16, 0, 5, 0, 0, 64, 0])
        let connections: [[[UInt8]]] = [
            [
                frame(1, 4, 1, plain), frame(0, 1, 1, request), frame(1, 4, 3, [0x83, 0x86, 0xbf, 0xbe]),
                frame(0, 1, 3, request),
            ],
            [
                frame(1, 0, 1, tableSize + authority), frame(9, 4, 1, plain + metadata),
                frame(0, 9, 1, [2] + request + [0, 0]),
            ],
            [
                frame(1, 0x2c, 1, [1, 0, 0, 0, 0, 16] + plain + [0]), frame(0, 0, 1, Array(request[..<3])),
                frame(0, 1, 1, Array(request[3...])), frame(6, 0, 0, bytes("12345678")),
                frame(2, 0, 5, [0, 0, 0, 1, 8]),
            ],
            [
                frame(4, 1, 0, []), frame(1, 4, 1, head(watch.method)), frame(0, 0, 1, message(try watch.protobuf())),
                frame(8, 0, 1, [0, 0, 1, 0]), frame(8, 0, 0, [0, 1, 0, 0]), frame(1, 4, 3, plain),
                frame(3, 0, 3, [0, 0, 0, 8]),
            ],
            [
                frame(1, 5, 1, [0x82, 0x86] + authority + field(":path", "/version")),
                frame(1, 4, 3, [0x83, 0x86] + authority + field(":path", "/v2/keys/d") + field("content-length", "7")),
                frame(0, 1, 3, bytes("value=1")),
                frame(1, 5, 5, [0x82, 0x86] + authority + field(":path", "/v2/keys/a?wait=true&stream=true")),
                frame(3, 0, 5, [0, 0, 0, 8]),
            ],
        ]
        return connections.map { settings + $0.joined() }
    }
}
