import Glibc

/// Reads standard input or a file, up to a limit, so that a wrong file or an endless pipe gets an error before memory runs
/// out.
package struct InputReader {
    package enum Unit {
        /// All of the input.
        case value
        /// A line of `txn`, `watch -i` or `load`.
        case request
        /// A line with a password or an answer. Nothing is read beyond it, because the rest may be for the next command
        /// of a script.
        case answer
    }

    /// No member can be configured to accept a larger request.
    package static let maxBytes = 256 << 20
    private static let chunkBytes = 64 << 10

    private let descriptor: Int32
    private let name: String
    private let maxBytes: Int
    /// What was read beyond the last line.
    private var pending: ArraySlice<UInt8> = []

    package init(_ descriptor: Int32, name: String = "standard input", maxBytes: Int = InputReader.maxBytes) {
        self.descriptor = descriptor
        self.name = name
        self.maxBytes = maxBytes
    }

    /// Blocks until the unit is complete. A line includes its newline if it has one, and is empty at the end of the
    /// input.
    ///
    /// - Throws: Also after a read error, so that a part of a value or a password never passes for the whole.
    package mutating func read(_ unit: Unit) throws(CommandError) -> [UInt8] {
        let limit = unit == .answer ? min(maxBytes, Self.chunkBytes) : maxBytes
        var result: [UInt8] = []
        while true {
            if pending.isEmpty { pending = try readChunk(of: unit == .answer ? 1 : Self.chunkBytes) }
            if pending.isEmpty { return result }
            let lineBytes = unit == .value ? nil : pending.withUnsafeBytes(Self.lineBytes)
            let part = pending.prefix(lineBytes ?? pending.count)
            guard result.count + part.count <= limit else {
                throw Self.tooLarge(unit == .value ? name : "a line of \(name)", limit: limit)
            }
            result += part
            pending = pending[part.endIndex...]
            if lineBytes != nil { return result }
        }
    }

    static func tooLarge(_ subject: String, limit: Int = InputReader.maxBytes) -> CommandError {
        CommandError(v3: "\(subject) is too large: it has more than \(limit) bytes; check that it is the right file")
    }

    /// The length of the first line; nil without a newline.
    private static func lineBytes(in bytes: UnsafeRawBufferPointer) -> Int? {
        guard let start = bytes.baseAddress, let end = memchr(start, 0x0a, bytes.count) else { return nil }
        return start.distance(to: UnsafeRawPointer(end)) + 1
    }

    private func readChunk(of size: Int) throws(CommandError) -> ArraySlice<UInt8> {
        var chunk = [UInt8](repeating: 0, count: size)
        while true {
            let count = Glibc.read(descriptor, &chunk, size)
            if count >= 0 { return chunk[..<count] }
            guard errno == EINTR else {
                throw CommandError(v3: "cannot read \(name): \(String(cString: strerror(errno)).lowercased())")
            }
        }
    }
}
