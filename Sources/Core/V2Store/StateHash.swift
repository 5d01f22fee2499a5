/// An incremental digest of the whole tree. An update costs time only for the nodes that change.
///
/// Each node and its path are hashed to 128 bits, and the digest is the sum of those hashes. Order does not matter, and
/// a node is removed by subtracting its hash. The digest detects diverged replicas and corrupt files, but is not
/// collision-resistant against an attacker. It is stored on disk and compared between members, so the function must
/// never change.
package struct StateHash: Equatable, Sendable {
    package var high: UInt64
    package var low: UInt64

    /// The digest of the empty tree.
    package init() { self.init(high: 0, low: 0) }

    package init(high: UInt64, low: UInt64) {
        self.high = high
        self.low = low
    }

    package mutating func add(_ path: TreePath, _ node: TreeNode) { add(NodeMixer.digest(of: path, node)) }

    /// - Precondition: The same path and node were added.
    package mutating func remove(_ path: TreePath, _ node: TreeNode) { subtract(NodeMixer.digest(of: path, node)) }

    /// Removes all the nodes that `other` covers.
    package mutating func subtract(_ other: StateHash) {
        high &-= other.high
        low &-= other.low
    }

    package mutating func add(_ other: StateHash) {
        high &+= other.high
        low &+= other.low
    }

    /// Returns the fixed-size hash that represents a value in `add(key:)`.
    package static func sum(of value: [UInt8]) -> UInt64 { NodeMixer.sum(of: value.span.bytes) }

    package static func sum(of value: UnsafeRawBufferPointer) -> UInt64 { NodeMixer.sum(of: value.bytes) }

    /// Adds a key of the MVCC store, with its metadata and the `sum(of:)` of its value.
    package mutating func add(
        key: [UInt8], created: Int64, modified: Int64, version: Int64, lease: Int64, valueSum: UInt64
    ) {
        add(NodeMixer.digest(of: key, created, modified, version, lease, valueSum))
    }

    /// - Precondition: The same key state was added.
    package mutating func remove(
        key: [UInt8], created: Int64, modified: Int64, version: Int64, lease: Int64, valueSum: UInt64
    ) {
        subtract(NodeMixer.digest(of: key, created, modified, version, lease, valueSum))
    }

    /// 32 lower-case hex digits.
    package var hex: String {
        [high, low].map { half in
            let digits = String(half, radix: 16)
            return String(repeating: "0", count: 16 - digits.count) + digits
        }.joined()
    }

    /// Parses the output of `hex`, also in upper case. Returns nil for any other string.
    package init?(hex: String) {
        guard hex.utf8.count == 32, hex.utf8.allSatisfy({ Character(UnicodeScalar($0)).isHexDigit }),
            let high = UInt64(hex.prefix(16), radix: 16), let low = UInt64(hex.suffix(16), radix: 16)
        else { return nil }
        self.init(high: high, low: low)
    }
}

/// Two lanes of multiply-and-fold as in wyhash, each with its own odd constants, processing 16 bytes per step.
private struct NodeMixer {
    private var first: UInt64 = 0xA076_1D64_78BD_642F
    private var second: UInt64 = 0xE703_7ED1_A0B4_28DB

    static func digest(of path: TreePath, _ node: TreeNode) -> StateHash {
        var mixer = NodeMixer()
        // Hash the lengths first, so that different field sequences never produce the same words.
        mixer.absorb(UInt64(path.bytes.count), UInt64(node.value.count))
        mixer.absorb(path.bytes)
        mixer.absorb(node.value)
        mixer.absorb(node.created, node.modified)
        let kind: UInt64 = (node.isDirectory ? 1 : 0) | (node.expiration == nil ? 0 : 2)
        mixer.absorb(UInt64(bitPattern: node.expiration ?? 0), kind)
        mixer.absorb(mixer.second, mixer.first)
        return StateHash(high: mixer.first, low: mixer.second)
    }

    static func sum(of value: RawSpan) -> UInt64 {
        var mixer = NodeMixer()
        mixer.absorb(UInt64(value.byteCount), 0)
        mixer.absorb(value)
        return mixer.first ^ mixer.second
    }

    static func digest(
        of key: [UInt8], _ created: Int64, _ modified: Int64, _ version: Int64, _ lease: Int64, _ sum: UInt64
    )
        -> StateHash
    {
        var mixer = NodeMixer()
        // No v2 node has a value of this length, so v2 nodes and MVCC keys never produce the same words.
        mixer.absorb(UInt64(key.count), .max)
        mixer.absorb(key)
        mixer.absorb(UInt64(bitPattern: created), UInt64(bitPattern: modified))
        mixer.absorb(UInt64(bitPattern: version), UInt64(bitPattern: lease))
        mixer.absorb(sum, mixer.second)
        mixer.absorb(mixer.second, mixer.first)
        return StateHash(high: mixer.first, low: mixer.second)
    }

    /// The words are added again after the fold, because a zero factor would erase the other word.
    private mutating func absorb(_ left: UInt64, _ right: UInt64) {
        first = Self.fold(left ^ first ^ 0x8EBC_6AF0_9C88_C6E3, right ^ 0x5899_65CC_7537_4CC3) &+ right
        second = Self.fold(right ^ second ^ 0x1D8E_4E27_C47D_124F, left ^ 0xEB44_ACCA_B455_D165) &+ left
    }

    private mutating func absorb(_ bytes: [UInt8]) { absorb(bytes.span.bytes) }

    private mutating func absorb(_ span: RawSpan) {
        // Work on a local copy, which stays in registers.
        var mixer = self
        var offset = 0
        while span.byteCount - offset >= 16 {
            mixer.absorb(Self.word(span, offset), Self.word(span, offset + 8))
            offset += 16
        }
        if span.byteCount - offset >= 8 {
            mixer.absorb(Self.word(span, offset), Self.tail(span, offset + 8))
        } else if span.byteCount > offset {
            mixer.absorb(Self.tail(span, offset), 0)
        }
        self = mixer
    }

    private static func word(_ span: RawSpan, _ offset: Int) -> UInt64 {
        UInt64(littleEndian: span.unsafeLoadUnaligned(fromByteOffset: offset, as: UInt64.self))
    }

    /// Loads the last zero to seven bytes.
    private static func tail(_ span: RawSpan, _ offset: Int) -> UInt64 {
        var word: UInt64 = 0
        for position in stride(from: span.byteCount - 1, through: offset, by: -1) {
            word = word << 8 | UInt64(span.unsafeLoad(fromByteOffset: position, as: UInt8.self))
        }
        return word
    }

    private static func fold(_ left: UInt64, _ right: UInt64) -> UInt64 {
        let product = left.multipliedFullWidth(by: right)
        return product.high ^ product.low
    }
}
