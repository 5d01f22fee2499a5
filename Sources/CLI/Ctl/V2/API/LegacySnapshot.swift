import EtcdFormats
import FoundationEssentials
import GoCompat
import V2Store

/// The tree in an etcd 0.4 snapshot. Accepts the store's plain JSON, or the snapshot file in which its Raft library
/// wrapped that JSON.
struct LegacySnapshot: Sendable {
    struct Key: Equatable, Sendable {
        let path: String
        let value: String
        /// Nil if the key never expires.
        let expiration: Date?
    }

    enum LegacySnapshotError: Error, CustomStringConvertible {
        case badChecksum
        case notASnapshot
        case noSuchKey(String)

        var description: String {
            switch self {
            case .badChecksum: "bad checksum"
            case .notASnapshot: "it is not the JSON of an etcd 0.4 store"
            case .noSuchKey(let path): "100: Key not found (\(path)) [0]"
            }
        }
    }

    private struct File: Decodable {
        let state: Data
    }

    private let store: V2StoreSnapshot

    /// - Parameter bytes: The contents of the file. The checksum line and the Raft wrapper are optional.
    init(_ bytes: [UInt8]) throws(LegacySnapshotError) {
        var rest = bytes[...]
        if bytes.count > 9, bytes[8] == UInt8(ascii: "\n"),
            let checksum = UInt32(String(decoding: bytes[..<8], as: UTF8.self), radix: 16)
        {
            rest = bytes[9...]
            guard Self.crc32(rest) == checksum else { throw .badChecksum }
        }
        let state = (try? CheckedJSON.decode(File.self, from: rest).state).map { Array($0) } ?? Array(rest)
        guard let store = try? V2StoreSnapshot(state) else { throw .notASnapshot }
        self.store = store
    }

    /// CRC-32 with the IEEE 802.3 polynomial.
    static func crc32(_ bytes: ArraySlice<UInt8>) -> UInt32 {
        var crc = UInt32.max
        for byte in bytes {
            crc ^= UInt32(byte)
            for _ in 0..<8 { crc = crc & 1 == 1 ? crc >> 1 ^ 0xedb8_8320 : crc >> 1 }
        }
        return ~crc
    }

    /// Returns all keys at or below `path`, sorted by name. Hidden descendants are skipped.
    func keys(below path: String = "/") throws(LegacySnapshotError) -> [Key] {
        let top = TreePath("/" + path.split(separator: "/").joined(separator: "/"))
        guard top.isRoot || store.nodes.contains(where: { $0.path == top }) else { throw .noSuchKey(path) }
        let found = store.nodes.filter { path, node in
            !node.isDirectory && (path == top || path.isBelow(top)) && !Self.isHidden(path, below: top)
        }
        return found.sorted { $0.path < $1.path }.map { path, node in
            Key(
                path: path.text, value: String(decoding: node.value, as: UTF8.self),
                expiration: node.expiration.map { Date(timeIntervalSince1970: Double($0) / 1e9) })
        }
    }

    private static func isHidden(_ path: TreePath, below top: TreePath) -> Bool {
        path.bytes.dropFirst(top.bytes.count).split(separator: UInt8(ascii: "/")).contains {
            $0.first == UInt8(ascii: "_")
        }
    }
}
