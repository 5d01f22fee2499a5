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
        while true {
            switch state {
            case .sizeLine:
                switch readLine(from: &input, maxBytes: HTTPServerLimits.maxChunkLineBytes) {
                case .incomplete: return .incomplete
                case .malformed: return .malformed
                case .line(let line):
                    guard let size = Self.parseSize(line.readableBytesUInt8Span) else { return .malformed }
                    if size > maxBytes - body.readableBytes { return .tooLarge }
                    state = size == 0 ? .trailers(bytes: 0) : .data(remaining: size)
                }
            case .data(let remaining):
                guard let part = input.readSlice(length: min(remaining, input.readableBytes)), part.readableBytes > 0
                else { return .incomplete }
                body.writeImmutableBuffer(part)
                let rest = remaining - part.readableBytes
                state = rest == 0 ? .dataEnd : .data(remaining: rest)
            case .dataEnd:
                switch readLine(from: &input, maxBytes: 0) {
                case .incomplete: return .incomplete
                case .malformed: return .malformed
                case .line: state = .sizeLine
                }
            case .trailers(let bytes):
                switch readLine(from: &input, maxBytes: HTTPServerLimits.maxTrailerBytes - bytes) {
                case .incomplete: return .incomplete
                case .malformed: return .malformed
                case .line(let line):
                    if line.readableBytes == 0 { return .complete }
                    state = .trailers(bytes: bytes + line.readableBytes + 2)
                }
            }
        }
    }

    private enum Line {
        case incomplete
        case malformed
        case line(ByteBuffer)
    }

    /// Reads a line and consumes its CRLF. A bare LF is malformed, because implementations disagree about its meaning here.
    private func readLine(from input: inout ByteBuffer, maxBytes: Int) -> Line {
        let length = Self.lengthOfLine(input.readableBytesUInt8Span, maxBytes: maxBytes)
        guard let length else {
            return input.readableBytes > maxBytes + 1 ? .malformed : .incomplete
        }
        guard length >= 0, let line = input.readSlice(length: length) else { return .malformed }
        input.moveReaderIndex(forwardBy: 2)
        return .line(line)
    }

    /// Returns nil if no line ends within the limit, and -1 if the line ends without a CR.
    private static func lengthOfLine(_ bytes: Span<UInt8>, maxBytes: Int) -> Int? {
        let limit = min(bytes.count, max(maxBytes, 0) + 2)
        for index in 0..<limit where bytes[index] == UInt8(ascii: "\n") {
            return index > 0 && bytes[index - 1] == UInt8(ascii: "\r") ? index - 1 : -1
        }
        return nil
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
