import FoundationEssentials
import Glibc
import GoCompat
import OperatorText
import Presentation
import Recovery
import V2Store

/// Writes all of the tool's output. Text is made safe for a terminal, because any message may quote an untrusted file.
enum Output {
    static func print(_ text: String) { write(line(text)) }

    private static func line(_ text: String) -> [UInt8] { Array((SafeText.printable(text) + "\n").utf8) }

    /// Prints a value for reading, and a newline. One without a known structure stays as it is, unless that is unsafe on a terminal.
    static func print(value: [UInt8], modRevision: Int64?) {
        let display = ValueDisplay(value, modRevision: modRevision)
        let isSafe = isatty(STDOUT_FILENO) == 0 || KeyFormat.isText(value, allowing: ["\n", "\t"])
        if [.text, .binary].contains(display.format), isSafe { return write(value + [UInt8(ascii: "\n")]) }
        print(display.text)
    }

    /// Writes to standard output. Exits with status 2 on failure, so that output truncated by a full disk does not look complete.
    static func write(_ bytes: [UInt8]) {
        ProgressPrinter.pause()
        let code = write(bytes, to: STDOUT_FILENO)
        guard code != 0 else { return }
        standardError("etcliteutl: cannot write to standard output: \(String(cString: strerror(code)).lowercased())")
        exit(2)
    }

    /// Writes a line to standard error. Failures are ignored, because they cannot be reported anywhere.
    static func standardError(_ text: String) { _ = write(line(text), to: STDERR_FILENO) }

    /// Returns 0 on success, or `errno`.
    static func write(_ bytes: [UInt8], to descriptor: Int32) -> Int32 {
        var rest = bytes[...]
        while !rest.isEmpty {
            let count = rest.withUnsafeBytes { systemWrite(descriptor, $0.baseAddress, $0.count) }
            if count > 0 {
                rest = rest.dropFirst(count)
            } else if errno == EAGAIN {
                // Another process that shares the pipe or terminal made it non-blocking.
                var ready = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
                _ = poll(&ready, 1, -1)
            } else if errno != EINTR {
                return errno
            }
        }
        return 0
    }

    /// Prints one JSON object on one line, with sorted keys.
    ///
    /// - Parameter fields: Appended to the object, which must not be empty.
    static func print(json value: some Encodable, adding fields: [JSONField] = []) {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        guard let data = try? encoder.encode(value) else { return standardError("etcliteutl: cannot encode the output as JSON") }
        let added = JSONValue(fields: fields).line.utf8.dropFirst()
        let bytes: [UInt8] = added.count == 1 ? Array(data) : data.dropLast() + [UInt8(ascii: ",")] + added
        print(String(decoding: bytes, as: UTF8.self))
    }

    static func fail(_ error: RecoveryError) -> Never {
        standardError("etcliteutl: \(error)")
        switch error {
        case .rejected, .newerFormat: exit(1)
        case .inaccessible: exit(2)
        }
    }

    /// Prints aligned `name: value` lines.
    static func print(table rows: [(String, String)]) {
        let width = rows.map(\.0.count).max() ?? 0
        for (name, value) in rows {
            print(name + ":" + String(repeating: " ", count: width - name.count + 1) + value)
        }
    }

    /// Makes bytes safe for a terminal: escapes control and format characters, and replaces invalid UTF-8.
    static func escaped(_ bytes: [UInt8]) -> String {
        var text = ""
        for scalar in String(decoding: bytes, as: UTF8.self).unicodeScalars {
            switch scalar {
            case "\n": text += "\\n"
            case "\t": text += "\\t"
            case "\\": text += "\\\\"
            case _ where scalar.properties.generalCategory == .control || scalar.properties.generalCategory == .format:
                text += "\\u{\(String(scalar.value, radix: 16))}"
            default: text.unicodeScalars.append(scalar)
            }
        }
        return text
    }

    static func escaped(_ path: TreePath) -> String { path.isRoot ? "/" : escaped(path.bytes) }
}

/// The JSON form of a byte string: text, plus base64 if the bytes are not valid UTF-8.
struct BytesJSON {
    let text: String
    let base64: String?

    init(_ bytes: [UInt8]) {
        text = String(decoding: bytes, as: UTF8.self)
        base64 = Array(text.utf8) == bytes ? nil : Data(bytes).base64EncodedString()
    }
}

/// `write(2)`, under a name that `Output.write` does not shadow.
private func systemWrite(_ descriptor: Int32, _ bytes: UnsafeRawPointer?, _ count: Int) -> Int {
    write(descriptor, bytes, count)
}
