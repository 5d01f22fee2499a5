import Presentation

func bytes(_ text: String) -> [UInt8] { Array(text.utf8) }

/// Encodes a length-delimited protobuf field.
func field(_ number: Int, _ parts: [UInt8]...) -> [UInt8] {
    func varint(_ value: Int) -> [UInt8] {
        value < 0x80 ? [UInt8(value)] : [UInt8(value & 0x7f | 0x80)] + varint(value >> 7)
    }
    let body = parts.reduce([], +)
    return varint(number << 3 | 2) + varint(body.count) + body
}

func field(_ number: Int, _ text: String) -> [UInt8] { field(number, bytes(text)) }

/// Encodes an entry of a protobuf map.
func entry(_ number: Int, _ key: String, _ value: String) -> [UInt8] { field(number, field(1, key), field(2, value)) }

/// Encodes an object as kube-apiserver stores it.
func stored(kind: String, apiVersion: String = "v1", _ fields: [UInt8]...) -> [UInt8] {
    bytes("k8s\0") + field(1, field(1, apiVersion), field(2, kind)) + field(2, fields.reduce([], +))
}

extension ValueDisplay {
    /// For a value whose key does not matter.
    init(_ bytes: [UInt8]) { self.init(bytes, of: []) }
}
