extension V3 {
    /// Splits a byte stream into lines, scanning each byte only once.
    struct LineBuffer {
        private var bytes: [UInt8] = []
        private var start = 0
        private var scanned = 0

        mutating func append(_ chunk: [UInt8]) {
            if start > 0 {
                bytes.removeFirst(start)
                scanned -= start
                start = 0
            }
            bytes += chunk
        }

        /// Returns the next non-empty line, without its newline.
        mutating func next() -> [UInt8]? {
            while let end = bytes[scanned...].firstIndex(of: UInt8(ascii: "\n")) {
                let line = bytes[start..<end]
                start = end + 1
                scanned = start
                if !line.isEmpty { return Array(line) }
            }
            scanned = bytes.count
            return nil
        }

        /// The bytes after the last line returned.
        var rest: [UInt8] { Array(bytes[start...]) }
    }
}
