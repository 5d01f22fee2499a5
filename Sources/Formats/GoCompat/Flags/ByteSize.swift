/// A size in one of etclite's own flags. As in Kubernetes, `G` is a power of 1000, and `Gi` one of 1024.
package enum ByteSize {
    package static let syntax = "a size such as 512MiB or 10G, or a number of bytes"

    /// Parses a decimal number with an optional unit, such as `1.5GiB`. A fraction of a byte is rounded up.
    ///
    /// - Returns: Nil if the text is invalid or the result overflows.
    package static func bytes(_ text: String) -> UInt64? {
        if let bytes = UInt64(text) { return bytes }
        var rest = Array(text.utf8)[...]
        let whole = rest.removePrefix(while: \.isDigit)
        let fraction = rest.removePrefix(".") ? rest.removePrefix(while: \.isDigit) : []
        let name = Blanks.trimmed(String(decoding: rest, as: UTF8.self)).lowercased()
        guard !name.isEmpty, let unit = bytesPerUnit[name] ?? bytesPerUnit[name + "b"],
            let count = UInt64(String(decoding: whole, as: UTF8.self))
        else { return nil }
        let part = fraction.reversed().reduce(Int128(0)) { part, digit in
            (part + Int128(digit - UInt8(ascii: "0")) * unit + 9) / 10
        }
        return UInt64(exactly: Int128(count) * unit + part)
    }

    private static let bytesPerUnit: [String: Int128] = [
        "b": 1, "kb": 1000, "mb": 1_000_000, "gb": 1_000_000_000, "tb": 1_000_000_000_000, "pb": 1_000_000_000_000_000,
        "kib": 0x400, "mib": 0x10_0000, "gib": 0x4000_0000, "tib": 0x100_0000_0000, "pib": 0x4_0000_0000_0000,
    ]
}
