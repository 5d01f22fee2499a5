import APICommon
import EtcdProto
import GoCompat
import HTTPTransport
import NIOCore
import SwiftProtobuf

/// Converts a method's messages between JSON and protobuf, as etcd's gateway does: original field names, 64-bit
/// integers as strings, bytes in base64, and default values omitted.
struct JSONTranscoder: Sendable {
    /// Converts one JSON object to a protobuf request.
    let decodeRequest: @Sendable (ByteBuffer) throws(V3Error) -> ByteBuffer
    let encodeResponse: @Sendable (ByteBuffer) -> ByteBuffer

    static func of<Request: SwiftProtobuf.Message, Response: SwiftProtobuf.Message>(_: Request.Type, _: Response.Type)
        -> JSONTranscoder
    {
        JSONTranscoder(
            decodeRequest: { text throws(V3Error) in
                let bytes = text.readableBytesUInt8Span.array
                do {
                    return try read(Request.self, bytes).encoded
                } catch {
                    // SwiftProtobuf rejects escapes in base64. Some encoders write "\/", and many insert line breaks,
                    // which Go ignores.
                    var failure = error
                    var tried = bytes
                    for breaksLines in [false, true] {
                        let plain = JSONObjects.withoutNeedlessEscapes(bytes, orLineBreaks: breaksLines)
                        guard plain.count < tried.count else { continue }
                        tried = plain
                        do { return try read(Request.self, plain).encoded } catch { failure = error }
                    }
                    throw V3Error(
                        .invalidArgument,
                        JSONErrorMessage.text(of: failure, tried, isNameBytes: hasBytesName(Request.self)))
                }
            },
            encodeResponse: { message in
                // The server encoded this message itself, so it is valid.
                let response = (try? Response(serializedBytes: message.readableBytesUInt8Span.array)) ?? Response()
                let text: [UInt8] = (try? response.jsonUTF8Bytes(options: encodingOptions)) ?? Array("{}".utf8)
                return ByteBuffer(bytes: text)
            })
    }

    /// Unknown fields are ignored, as in etcd, but an unknown enum value is rejected: dropping a compare's target would
    /// change its meaning. SwiftProtobuf distinguishes the two only in strict mode, so that is tried first. After an
    /// unknown field, the value is dropped, as Debian's etcd 3.5 drops it.
    private static func read<Request: SwiftProtobuf.Message>(_: Request.Type, _ text: [UInt8]) throws -> Request {
        let request: Request
        do {
            request = try Request(jsonUTF8Bytes: text)
        } catch JSONDecodingError.unrecognizedEnumValue {
            throw JSONDecodingError.unrecognizedEnumValue
        } catch {
            request = try Request(jsonUTF8Bytes: text, options: decodingOptions)
        }
        guard JSONErrorMessage.invalidBase64Offset(text, isNameBytes: hasBytesName(Request.self)) == nil else {
            throw JSONDecodingError.malformedString
        }
        try EnumRangeCheck.run(on: request)
        return request
    }

    /// The names of locks and elections are bytes; those of users and roles are strings.
    private static func hasBytesName<Request: SwiftProtobuf.Message>(_: Request.Type) -> Bool {
        Request.protoMessageName.hasPrefix("v3")
    }

    private static let decodingOptions = {
        var options = JSONDecodingOptions()
        options.ignoreUnknownFields = true
        return options
    }()

    private static let encodingOptions = {
        var options = JSONEncodingOptions()
        options.preserveProtoFieldNames = true
        return options
    }()
}

/// Splits and scans a request body, which contains consecutive JSON objects for a streaming method.
package enum JSONObjects {
    private static let maxBatchBytes = 64 << 10

    /// Removes and returns the first objects of a stream's body, so that a long one is decoded only as fast as it is
    /// served. If the first object alone is larger than a batch, that is the whole body.
    static func takeBatch(from body: inout ByteBuffer) -> ByteBuffer {
        var length = body.readableBytes
        if let window = body.getSlice(at: body.readerIndex, length: maxBatchBytes) {
            // The last one may be incomplete.
            length = ranges(in: window).dropLast().last?.upperBound ?? length
        }
        return body.readSlice(length: length) ?? ByteBuffer()
    }

    /// Anything after the last complete object is returned as one more, unparsable object. Whitespace is ignored.
    static func split(_ body: ByteBuffer) -> [ByteBuffer] {
        ranges(in: body).compactMap { body.getSlice(at: body.readerIndex + $0.lowerBound, length: $0.count) }
    }

    private static func ranges(in body: ByteBuffer) -> [Range<Int>] {
        var objects: [Range<Int>] = []
        let text = body.readableBytesUInt8Span
        var start = -1
        var depth = 0
        var index = 0
        while index < text.count {
            let byte = text[index]
            index += 1
            if start < 0 {
                if isWhitespace(byte) { continue }
                start = index - 1
            }
            switch byte {
            case UInt8(ascii: "\""): index = text.endOfJSONString(from: index) + 1
            case UInt8(ascii: "{"), UInt8(ascii: "["): depth += 1
            case UInt8(ascii: "}"), UInt8(ascii: "]"):
                depth -= 1
                guard depth <= 0 else { continue }
                objects.append(start..<index)
                start = -1
                depth = 0
            default: break
            }
        }
        if start >= 0 { objects.append(start..<text.count) }
        return objects
    }

    /// Whether there are more than `limit` brackets and commas outside strings. Does not allocate.
    package static func hasMoreTokens(_ body: ByteBuffer, than limit: Int) -> Bool {
        guard body.readableBytes > limit else { return false }
        let text = body.readableBytesUInt8Span
        var tokens = 0
        var index = 0
        while index < text.count, tokens <= limit {
            switch text[index] {
            case UInt8(ascii: "\""): index = text.endOfJSONString(from: index + 1)
            case UInt8(ascii: "{"), UInt8(ascii: "}"), UInt8(ascii: "["), UInt8(ascii: "]"), UInt8(ascii: ","):
                tokens += 1
            default: break
            }
            index += 1
        }
        return tokens > limit
    }

    /// Replaces each escape of an ordinary character with that character.
    ///
    /// - Parameter orLineBreaks: Whether to also drop `\n` and `\r` escapes.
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

    /// Returns the character of an escape such as `\u0041`, if it needs no escaping.
    private static func character(_ text: [UInt8], at index: Int) -> UInt8? {
        guard index + 5 < text.count, text[index + 1] == UInt8(ascii: "u") else { return nil }
        let digits = text[(index + 2)...(index + 5)].map(Hex.value)
        guard digits[0] == 0, digits[1] == 0, let high = digits[2], let low = digits[3] else { return nil }
        let character = high << 4 | low
        let isPlain =
            (0x20..<0x7f).contains(character) && character != UInt8(ascii: "\"") && character != UInt8(ascii: "\\")
        return isPlain ? character : nil
    }

    private static func isWhitespace(_ byte: UInt8) -> Bool {
        byte == 0x20 || byte == 0x0a || byte == 0x0d || byte == 0x09
    }
}

extension V3Error {
    /// The error body of etcd 3.5's gateway, which contains the message twice.
    ///
    /// - Parameter hasCodeLast: Selects the order of etcd 3.4.
    package func body(hasCodeLast: Bool = false) -> ByteBuffer {
        let codeField = ",\"code\":\(code.rawValue)"
        var body = ByteBuffer(string: "{\"error\":")
        body.writeJSONString(message)
        if !hasCodeLast { body.writeString(codeField) }
        body.writeStaticString(",\"message\":")
        body.writeJSONString(message)
        if hasCodeLast { body.writeString(codeField) }
        body.writeStaticString("}")
        return body
    }

    /// The error as the last line of a stream.
    package var line: ByteBuffer {
        var line = ByteBuffer(
            string: #"{"error":{"grpc_code":\#(code.rawValue),"http_code":\#(code.status.code),"message":"#)
        line.writeJSONString(message)
        line.writeStaticString(",\"http_status\":")
        line.writeJSONString(code.status.name)
        line.writeStaticString("}}\n")
        return line
    }
}

extension Span<UInt8> {
    /// The offset of the quotation mark that ends the string whose content begins at `start`; `count` if there is none.
    func endOfJSONString(from start: Int) -> Int {
        let quote = UInt8(ascii: "\"")
        let backslash = UInt8(ascii: "\\")
        var index = start
        while index < count {
            index = skip(from: index) { $0.mask(of: quote) | $0.mask(of: backslash) }
            while index < count, self[index] != quote, self[index] != backslash { index += 1 }
            if index == count || self[index] == quote { return index }
            index += 2
        }
        return count
    }
}
