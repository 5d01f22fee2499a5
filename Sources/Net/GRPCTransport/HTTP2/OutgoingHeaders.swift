import CNghttp2
import HTTPTransport

/// Header fields in the form that nghttp2 takes, so that constant ones are converted only once. The library copies
/// them, and converts the names to lower case.
///
/// `@unchecked Sendable`: nothing changes the text after `init`.
final class OutgoingHeaders: @unchecked Sendable {
    /// All names and values, into which `pairs` point.
    private let text: UnsafeMutableBufferPointer<UInt8>
    private let pairs: [nghttp2_nv]

    init(_ fields: HTTPFieldList) {
        let text = UnsafeMutableBufferPointer<UInt8>.allocate(
            capacity: fields.reduce(1) { $0 + $1.name.utf8.count + $1.value.utf8.count })
        var offset = 0
        func copy(_ string: String) -> UnsafeMutablePointer<UInt8>? {
            var string = string
            let free = UnsafeMutableBufferPointer(rebasing: text[offset...])
            offset += string.withUTF8 { free.initialize(fromContentsOf: $0) }
            return free.baseAddress
        }
        pairs = fields.map { name, value in
            nghttp2_nv(
                name: copy(name), value: copy(value), namelen: name.utf8.count, valuelen: value.utf8.count, flags: 0)
        }
        self.text = text
    }

    deinit { text.deallocate() }

    func withPairs(_ body: (UnsafePointer<nghttp2_nv>?, _ count: Int) -> Int32) -> Int32 {
        defer { extendLifetime(self) }
        return pairs.withUnsafeBufferPointer { body($0.baseAddress, $0.count) }
    }
}
