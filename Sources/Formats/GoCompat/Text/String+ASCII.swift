extension String {
    /// Untrusted protocol text, with each byte beyond ASCII written as `%XX`.
    ///
    /// Swift normalizes other strings to compare, search or hash them, even against an ASCII literal. That takes
    /// quadratic time in a run of combining marks: minutes for a megabyte.
    @inlinable
    package init(escapingNonASCII bytes: some Collection<UInt8>) {
        let isASCII = bytes.reduce(0, |) < 0x80
        self = isASCII ? String(decoding: bytes, as: UTF8.self) : GoText.percentEncoded(bytes) { $0 < 0x80 }
    }
}
