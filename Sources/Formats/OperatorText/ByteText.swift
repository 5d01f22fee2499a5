/// Any bytes as a `String`, so that an argument or a variable that is not UTF-8 survives the parsers of a command line.
///
/// Each byte outside valid UTF-8 becomes a private-use scalar, as with the surrogates of Python's PEP 383. Such a string
/// is no path and no name: a command must convert it back with `bytes`, or reject it.
package enum ByteText {
    /// The stand-ins for the bytes from 0x80 up. The low byte of each is the byte that it stands for.
    private static let standIns: ClosedRange<UInt32> = 0x10_fe80...0x10_feff

    package static func text(_ bytes: some Collection<UInt8>) -> String {
        if let text = String(validating: bytes, as: UTF8.self), isPlain(text) { return text }
        var scalars = String.UnicodeScalarView()
        var parser = UTF8.ForwardParser()
        var iterator = bytes.makeIterator()
        var rest = bytes[...]
        while true {
            let length: Int
            var scalar: Unicode.Scalar?
            switch parser.parseScalar(from: &iterator) {
            case .valid(let encoded):
                length = encoded.count
                scalar = UTF8.decode(encoded)
            case .error(let count): length = count
            case .emptyInput: return String(scalars)
            }
            // A stand-in in the input is replaced byte by byte too, so that no two inputs give one text.
            if let scalar, byte(for: scalar) == nil {
                scalars.append(scalar)
            } else {
                scalars += rest.prefix(length).compactMap { Unicode.Scalar(standIns.lowerBound | UInt32($0)) }
            }
            rest = rest.dropFirst(length)
        }
    }

    /// The inverse of `text`.
    package static func bytes(_ text: String) -> [UInt8] {
        if isPlain(text) { return Array(text.utf8) }
        return text.unicodeScalars.flatMap { scalar in byte(for: scalar).map { [$0] } ?? Array(scalar.utf8) }
    }

    /// Whether the text stands for its own UTF-8.
    package static func isPlain(_ text: String) -> Bool { text.unicodeScalars.allSatisfy { byte(for: $0) == nil } }

    /// The message for an argument or a variable that is not plain. It omits the value, which may be a password.
    package static func rejection(of subject: String) -> String {
        "\(subject) is not valid UTF-8, as all but keys and values must be; for a file, rename it or give a link to it"
    }

    /// Nil unless the scalar is a stand-in.
    static func byte(for scalar: Unicode.Scalar) -> UInt8? {
        standIns.contains(scalar.value) ? UInt8(truncatingIfNeeded: scalar.value) : nil
    }
}
