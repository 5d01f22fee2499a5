extension Array {
    /// Combines the elements at equal positions, and appends the rest of `other`.
    package mutating func merge(_ other: Self, by combine: (inout Element, Element) -> Void) {
        for (index, element) in other.enumerated() {
            if index < count { combine(&self[index], element) } else { append(element) }
        }
    }
}

extension Span where Element == UInt8 {
    /// A copy of the bytes.
    package var array: [UInt8] {
        // The pointer does not escape the closure. Copying byte by byte would be slow for a large value.
        withUnsafeBufferPointer { Array($0) }
    }
}

extension Array where Element == UInt8 {
    package init(_ text: StaticString) {
        self = text.withUTF8Buffer { Array($0) }
    }
}
