import HTTPTransport

/// Parses `Content-Type` like Go's `mime.ParseMediaType`.
package enum MediaType {
    package static let form: StaticString = "application/x-www-form-urlencoded"

    /// Returns whether the body is URL-encoded form data.
    ///
    /// - Throws: The cause of error 210 if the type is malformed.
    package static func isForm(_ text: Span<UInt8>) throws(FormEncoding.SyntaxError) -> Bool {
        // Almost every client sends exactly this.
        if text.equals(form) { return true }
        let end = text.firstIndex(UInt8(ascii: ";"), from: 0) ?? text.count
        let type = text.trimmingBlanks(0..<end)
        try check(text.extracting(type))
        try checkParameters(text, from: end)
        return text.extracting(type).equalsIgnoringCase(form)
    }

    private static func check(_ type: Span<UInt8>) throws(FormEncoding.SyntaxError) {
        var index = 0
        while index < type.count, Token.contains(type[index]) { index += 1 }
        if index == 0 { throw FormEncoding.SyntaxError("mime: no media type") }
        if index == type.count { return }
        guard type[index] == UInt8(ascii: "/") else {
            throw FormEncoding.SyntaxError("mime: expected slash after first token")
        }
        let subtype = index + 1
        index = subtype
        while index < type.count, Token.contains(type[index]) { index += 1 }
        if index == subtype { throw FormEncoding.SyntaxError("mime: expected token after slash") }
        if index < type.count {
            throw FormEncoding.SyntaxError("mime: unexpected content after media subtype")
        }
    }

    /// Accepts any number of `; name=token` or `; name="text"`, and a trailing semicolon.
    private static func checkParameters(_ text: Span<UInt8>, from start: Int) throws(FormEncoding.SyntaxError) {
        var index = start
        func skip(_ isSkipped: (UInt8) -> Bool, _ text: Span<UInt8>) {
            while index < text.count, isSkipped(text[index]) { index += 1 }
        }
        skip(Token.isBlank, text)
        while index < text.count {
            guard text[index] == UInt8(ascii: ";") else { throw invalidParameter }
            index += 1
            skip(Token.isBlank, text)
            if index == text.count { return }
            let name = index
            skip(Token.contains, text)
            guard index > name, index < text.count, text[index] == UInt8(ascii: "=") else { throw invalidParameter }
            index += 1
            if index < text.count, text[index] == UInt8(ascii: "\"") {
                index += 1
                while index < text.count, text[index] != UInt8(ascii: "\"") {
                    index += text[index] == UInt8(ascii: "\\") ? 2 : 1
                }
                guard index < text.count else { throw invalidParameter }
                index += 1
            } else {
                let value = index
                skip(Token.contains, text)
                guard index > value else { throw invalidParameter }
            }
            skip(Token.isBlank, text)
        }
    }

    private static let invalidParameter = FormEncoding.SyntaxError("mime: invalid media parameter")

    /// Whether `/v2/members` accepts the type. As in etcd, it must be exactly `application/json`, or that in any letter
    /// case followed by a semicolon.
    package static func isJSON(_ type: [UInt8]) -> Bool {
        guard let semicolon = type.firstIndex(of: UInt8(ascii: ";")) else {
            return type.span.equals("application/json")
        }
        return type.span.extracting(0..<semicolon).equalsIgnoringCase("application/json")
    }
}
