extension UInt8 {
    var isDigit: Bool { (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(self) }
}

extension ArraySlice<UInt8> {
    /// Removes the leading bytes that match, and returns them.
    mutating func removePrefix(while matches: (UInt8) -> Bool) -> ArraySlice<UInt8> {
        let head = prefix(while: matches)
        self = self[head.endIndex...]
        return head
    }

    /// Removes the first byte if it equals `character`.
    mutating func removePrefix(_ character: Unicode.Scalar) -> Bool {
        guard first == UInt8(ascii: character) else { return false }
        removeFirst()
        return true
    }
}
