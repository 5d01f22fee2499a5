import GoCompat
import SwiftProtobuf

/// Builds the error message for an invalid JSON request, using Go's wording where it exists.
enum JSONErrorMessage {
    static func text(of error: any Error, _ text: [UInt8], isNameBytes: Bool) -> String {
        var reader = JSONReader(text)
        do throws(JSONValue.Malformed) {
            guard try reader.parseDocument().kind == .object else { return "json: the request must be an object" }
        } catch { return error.message }
        if let offset = invalidBase64Offset(text, isNameBytes: isNameBytes) {
            return "illegal base64 data at input byte \(offset)"
        }
        return switch error as? JSONDecodingError {
        case .unrecognizedEnumValue: "json: unknown enum value"
        case .malformedString: "json: expected a string; keys and values are base64"
        case .invalidUTF8 where String(validating: text, as: UTF8.self) == nil: "json: a string is not valid UTF-8"
        // SwiftProtobuf also reports a number beyond the range of a `Double` as invalid UTF-8.
        case .malformedNumber, .numberRange, .leadingZero, .invalidUTF8: "json: expected a number within range"
        case .malformedBool: "json: expected true or false"
        case .illegalNull: "json: a list must not contain null"
        case .conflictingOneOf: "json: two fields are set that exclude each other; give one of them"
        case .messageDepthLimit: "json: exceeded max depth"
        default: "json: a value does not have the type or the form of its field"
        }
    }

    /// Finds invalid base64 in the bytes fields of a request.
    ///
    /// SwiftProtobuf also accepts unpadded and URL-safe base64, but Go does not. A client that forgot to encode `foo`
    /// would otherwise write a different key and find nothing under the intended one.
    ///
    /// - Parameters:
    ///   - text: A JSON text.
    ///   - isNameBytes: Whether `name` is a bytes field in this request.
    /// - Returns: The offset of the error within the first invalid value; nil if all are valid.
    static func invalidBase64Offset(_ text: [UInt8], isNameBytes: Bool) -> Int? {
        var name: Range<Int>?
        var index = 0
        while index < text.count {
            let byte = text[index]
            index += 1
            if byte == UInt8(ascii: "{") || byte == UInt8(ascii: "["), let fieldName = name,
                !isNestedMessage(text[fieldName])
            {
                index = end(of: text, from: index)
            }
            if byte == UInt8(ascii: ",") || byte == UInt8(ascii: "{") || byte == UInt8(ascii: "[") { name = nil }
            guard byte == UInt8(ascii: "\"") else { continue }
            let token = index..<text.span.endOfJSONString(from: index)
            index = token.upperBound + 1
            guard let fieldName = name else {
                name = token
                continue
            }
            name = nil
            guard isBytes(text[fieldName], isNameBytes) else { continue }
            if let offset = text[token].firstIndex(where: { !isBase64($0) }) { return offset - token.lowerBound }
            if token.count % 4 != 0 { return token.count / 4 * 4 }
        }
        return nil
    }

    private static func isBase64(_ byte: UInt8) -> Bool {
        // The letters in either case, and then the slash, which the digits follow in ASCII.
        (byte | 0x20) &- UInt8(ascii: "a") < 26 || byte &- UInt8(ascii: "/") < 11 || byte == UInt8(ascii: "+")
            || byte == UInt8(ascii: "=")
    }

    /// Returns the index after the bracket that closes the object or array open at `start`.
    private static func end(of text: [UInt8], from start: Int) -> Int {
        var index = start
        var depth = 1
        while index < text.count, depth > 0 {
            switch text[index] {
            case UInt8(ascii: "\""): index = text.span.endOfJSONString(from: index + 1)
            case UInt8(ascii: "{"), UInt8(ascii: "["): depth += 1
            case UInt8(ascii: "}"), UInt8(ascii: "]"): depth -= 1
            default: break
            }
            index += 1
        }
        return min(index, text.count)
    }

    /// Whether the field is a nested message that can contain bytes fields. The contents of unknown fields are skipped.
    private static func isNestedMessage(_ field: ArraySlice<UInt8>) -> Bool { nestedMessageFields.contains(field) }

    private static let nestedMessageFields = [
        "compare", "success", "failure", "request_range", "requestRange", "request_put", "requestPut",
        "request_delete_range",
        "requestDeleteRange",
        "request_txn", "requestTxn", "create_request", "createRequest", "leader", "perm",
    ].map { ArraySlice($0.utf8) }

    private static func isBytes(_ field: ArraySlice<UInt8>, _ isNameBytes: Bool) -> Bool {
        bytesFields.contains(field) || isNameBytes && field.elementsEqual("name".utf8)
    }

    private static let bytesFields = ["key", "value", "range_end", "rangeEnd"].map { ArraySlice($0.utf8) }
}
