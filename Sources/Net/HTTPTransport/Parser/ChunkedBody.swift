import GoCompat
import NIOCore

/// Decodes a chunked request body (RFC 9112 §7.1). Chunk extensions and trailers are discarded.
struct ChunkedBody {
    enum Outcome {
        case incomplete
        case complete
        case tooLarge
        case malformed
    }

    private enum ChunkedDecodeState {
        case sizeLine
        case data(remaining: Int)
        case dataEnd
        case trailers(bytes: Int)
    }

    private var state = ChunkedDecodeState.sizeLine

    /// Decodes the available bytes of `input` and appends the data to `body`.
    mutating func read(from input: inout ByteBuffer, into body: inout ByteBuffer, maxBytes: Int) -> Outcome {
        (try? decode(from: &input, into: &body, maxBytes: maxBytes)) ?? .malformed
    }

    private mutating func decode(from input: inout ByteBuffer, into body: inout ByteBuffer, maxBytes: Int) throws -> Outcome {
        while true {
            switch state {
            case .sizeLine:
                guard let line = try readLine(from: &input, maxBytes: HTTPServerLimits.maxChunkLineBytes) else {
                    return .incomplete
                }
                guard let size = Self.parseSize(line.readableBytesUInt8Span) else { return .malformed }
                if size > maxBytes - body.readableBytes { return .tooLarge }
                state = size == 0 ? .trailers(bytes: 0) : .data(remaining: size)
            case .data(let remaining):
                guard let part = input.readSlice(length: min(remaining, input.readableBytes)), part.readableBytes > 0
                else { return .incomplete }
                body.writeImmutableBuffer(part)
                let rest = remaining - part.readableBytes
                state = rest == 0 ? .dataEnd : .data(remaining: rest)
            case .dataEnd:
                guard try readLine(from: &input, maxBytes: 0) != nil else { return .incomplete }
                state = .sizeLine
            case .trailers(let bytes):
                let maxLineBytes = HTTPServerLimits.maxTrailerBytes - bytes
                guard let line = try readLine(from: &input, maxBytes: maxLineBytes) else { return .incomplete }
                if line.readableBytes == 0 { return .complete }
                state = .trailers(bytes: bytes + line.readableBytes + 2)
            }
        }
    }

    /// Reads a line and consumes its CRLF. A bare LF is malformed, because implementations disagree about its meaning here.
    ///
    /// - Returns: Nil if the line is incomplete.
    private func readLine(from input: inout ByteBuffer, maxBytes: Int) throws(HTTPRequestError) -> ByteBuffer? {
        let view = input.readableBytesView.prefix(max(maxBytes, 0) + 2)
        guard let end = view.firstIndex(of: UInt8(ascii: "\n")) else {
            if input.readableBytes > maxBytes + 1 { throw .malformed }
            return nil
        }
        guard view[..<end].last == UInt8(ascii: "\r") else { throw .malformed }
        input.moveReaderIndex(to: end + 1)
        return ByteBuffer(view[..<(end - 1)])
    }

    private static func parseSize(_ line: Span<UInt8>) -> Int? {
        var size = 0
        var index = 0
        while index < line.count, let digit = Hex.value(line[index]) {
            // Fifteen digits cannot overflow, and no body is that long.
            if index >= 15 { return nil }
            size = size << 4 | Int(digit)
            index += 1
        }
        while index < line.count, Token.isBlank(line[index]) { index += 1 }
        guard index > 0, index == line.count || line[index] == UInt8(ascii: ";") else { return nil }
        return line.isEmpty || Hex.value(line[0]) == nil ? nil : size
    }
}
