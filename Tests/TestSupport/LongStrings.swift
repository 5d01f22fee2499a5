extension String {
    /// Repeats an ASCII character. `init(repeating:count:)` appends one at a time, which is too slow for megabytes.
    package init(filledWith character: Unicode.Scalar, count: Int) {
        self.init(decoding: [UInt8](repeating: UInt8(ascii: character), count: count), as: UTF8.self)
    }
}
