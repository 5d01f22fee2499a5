import HTTPTransport
import NIOCore
import SwiftProtobuf

/// How the messages of a method are spelled in JSON (spec v3.md §2): names as in the protocol, 64-bit numbers as strings, bytes in base64,
/// nothing that is zero.
struct JSONSpelling: Sendable {
    /// From the text of one object to a request.
    let request: @Sendable (ByteBuffer) throws(V3Error) -> ByteBuffer
    let answer: @Sendable (ByteBuffer) -> ByteBuffer

    static func of<Request: SwiftProtobuf.Message, Answer: SwiftProtobuf.Message>(_: Request.Type, _: Answer.Type) -> JSONSpelling {
        JSONSpelling(
            request: { text throws(V3Error) in
                let bytes = text.readableBytesUInt8Span.array
                do {
                    return try read(Request.self, bytes).encoded
                } catch {
                    // The library takes no escapes in base64. Some encoders write "\/", and many break its lines, which Go reads over.
                    for breaksLines in [false, true] {
                        let plain = JSONObjects.withoutNeedlessEscapes(bytes, orLineBreaks: breaksLines)
                        if plain.count < bytes.count, let request = try? read(Request.self, plain) { return request.encoded }
                    }
                    throw V3Error(.invalidArgument, JSONFault.text(of: error, bytes, isNameInIt: hasNameInBytes(Request.self)))
                }
            },
            answer: { message in
                // The server wrote it itself.
                let known = (try? Answer(serializedBytes: message.readableBytesUInt8Span.array)) ?? Answer()
                let text: [UInt8] = (try? known.jsonUTF8Bytes(options: writing)) ?? Array("{}".utf8)
                return ByteBuffer(bytes: text)
            })
    }

    /// Fields that nobody knows are passed over, as etcd does. A word that stands for no value is refused: a condition that has lost its target
    /// would be another condition. The library tells the two apart only when it passes over neither.
    private static func read<Request: SwiftProtobuf.Message>(_: Request.Type, _ text: [UInt8]) throws -> Request {
        let request: Request
        do {
            request = try Request(jsonUTF8Bytes: text)
        } catch JSONDecodingError.unrecognizedEnumValue {
            throw JSONDecodingError.unrecognizedEnumValue
        } catch {
            request = try Request(jsonUTF8Bytes: text, options: reading)
        }
        guard JSONFault.inBase64(text, isNameInIt: hasNameInBytes(Request.self)) == nil else { throw JSONDecodingError.malformedString }
        return request
    }

    /// The names of locks and elections are bytes, those of users and roles are text.
    private static func hasNameInBytes<Request: SwiftProtobuf.Message>(_: Request.Type) -> Bool { Request.protoMessageName.hasPrefix("v3") }

    private static let reading = {
        var options = JSONDecodingOptions()
        options.ignoreUnknownFields = true
        return options
    }()

    private static let writing = {
        var options = JSONEncodingOptions()
        options.preserveProtoFieldNames = true
        return options
    }()
}

/// The objects of a body, which has one behind the other for a stream of requests.
enum JSONObjects {
    /// Whatever follows the last whole object is one more, which cannot be read; blanks are nothing.
    static func split(_ body: ByteBuffer) -> [ByteBuffer] {
        var objects: [ByteBuffer] = []
        let text = body.readableBytesUInt8Span
        var (start, depth, index) = (-1, 0, 0)
        var (isText, isEscaped) = (false, false)
        while index < text.count {
            let byte = text[index]
            index += 1
            if start < 0 {
                if isBlank(byte) { continue }
                start = index - 1
            }
            if isText {
                if isEscaped {
                    isEscaped = false
                } else if byte == UInt8(ascii: "\\") {
                    isEscaped = true
                } else if byte == UInt8(ascii: "\"") {
                    isText = false
                }
                continue
            }
            switch byte {
            case UInt8(ascii: "\""): isText = true
            case UInt8(ascii: "{"), UInt8(ascii: "["): depth += 1
            case UInt8(ascii: "}"), UInt8(ascii: "]"):
                depth -= 1
                guard depth <= 0 else { continue }
                if let object = body.getSlice(at: body.readerIndex + start, length: index - start) { objects.append(object) }
                (start, depth) = (-1, 0)
            default: break
            }
        }
        if start >= 0, let rest = body.getSlice(at: body.readerIndex + start, length: text.count - start) { objects.append(rest) }
        return objects
    }

    /// Whether there are more than `limit` brackets and commas outside of strings. Allocates nothing.
    static func hasMoreTokens(_ body: ByteBuffer, than limit: Int) -> Bool {
        guard body.readableBytes > limit else { return false }
        let text = body.readableBytesUInt8Span
        var (tokens, index, isText) = (0, 0, false)
        while index < text.count, tokens <= limit {
            switch text[index] {
            case UInt8(ascii: "\""): isText.toggle()
            case UInt8(ascii: "\\") where isText: index += 1
            case UInt8(ascii: "{"), UInt8(ascii: "}"), UInt8(ascii: "["), UInt8(ascii: "]"), UInt8(ascii: ","):
                if !isText { tokens += 1 }
            default: break
            }
            index += 1
            if isText { index = text.skip(from: index) { $0.marks(of: UInt8(ascii: "\"")) | $0.marks(of: UInt8(ascii: "\\")) } }
        }
        return tokens > limit
    }

    /// The same text with each escape that stands for an ordinary character replaced by it.
    ///
    /// - Parameter orLineBreaks: those that stand for the end of a line are left out.
    static func withoutNeedlessEscapes(_ text: [UInt8], orLineBreaks: Bool = false) -> [UInt8] {
        var plain: [UInt8] = []
        plain.reserveCapacity(text.count)
        var index = 0
        while index < text.count {
            guard text[index] == UInt8(ascii: "\\"), index + 1 < text.count else {
                plain.append(text[index])
                index += 1
                continue
            }
            if text[index + 1] == UInt8(ascii: "/") {
                plain.append(UInt8(ascii: "/"))
                index += 2
            } else if orLineBreaks, text[index + 1] == UInt8(ascii: "n") || text[index + 1] == UInt8(ascii: "r") {
                index += 2
            } else if let character = character(text, at: index) {
                plain.append(character)
                index += 6
            } else {
                plain += text[index...(index + 1)]
                index += 2
            }
        }
        return plain
    }

    /// Of `\u0041`, when it needs no escape.
    private static func character(_ text: [UInt8], at index: Int) -> UInt8? {
        guard index + 5 < text.count, text[index + 1] == UInt8(ascii: "u") else { return nil }
        let digits = text[(index + 2)...(index + 5)].map(Token.hexValue)
        guard digits[0] == 0, digits[1] == 0, let high = digits[2], let low = digits[3] else { return nil }
        let character = high << 4 | low
        let isPlain = (0x20..<0x7f).contains(character) && character != UInt8(ascii: "\"") && character != UInt8(ascii: "\\")
        return isPlain ? character : nil
    }

    private static func isBlank(_ byte: UInt8) -> Bool { byte == 0x20 || byte == 0x0a || byte == 0x0d || byte == 0x09 }
}

extension V3Error {
    /// As the gateway of etcd 3.5 tells it: the words twice.
    var body: ByteBuffer {
        var body = ByteBuffer(string: "{\"error\":")
        body.writeJSONString(message)
        body.writeStaticString(",\"code\":")
        body.writeDecimal(UInt64(code.rawValue))
        body.writeStaticString(",\"message\":")
        body.writeJSONString(message)
        body.writeStaticString("}")
        return body
    }

    /// As the last line of a stream.
    var line: ByteBuffer {
        var line = ByteBuffer(string: "{\"error\":{\"grpc_code\":")
        line.writeDecimal(UInt64(code.rawValue))
        line.writeStaticString(",\"http_code\":")
        line.writeDecimal(UInt64(code.status.code))
        line.writeStaticString(",\"message\":")
        line.writeJSONString(message)
        line.writeStaticString(",\"http_status\":")
        line.writeJSONString(code.status.name)
        line.writeStaticString("}}\n")
        return line
    }
}
