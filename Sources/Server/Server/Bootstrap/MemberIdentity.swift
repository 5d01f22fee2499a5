import Crypto

/// Derives member and cluster IDs from peer URLs, as etcd does. The same flags give the same IDs, so existing
/// documentation and scripts stay valid.
package enum MemberIdentity {
    /// - Parameters:
    ///   - peerURLs: As given, with host names unresolved, in any order.
    ///   - clusterName: The initial cluster token or the discovery URL; empty for a member added at run time.
    ///   - time: Unix seconds; only for a member added at run time.
    package static func member(peerURLs: [String], clusterName: String, time: Int64? = nil) -> UInt64 {
        let text = peerURLs.sorted().joined() + clusterName + (time.map { String($0) } ?? "")
        return hashPrefix(Array(text.utf8))
    }

    /// - Parameter members: The IDs of all initial members, in any order.
    package static func cluster(members: [UInt64]) -> UInt64 {
        hashPrefix(members.sorted().flatMap { withUnsafeBytes(of: $0.bigEndian) { Array($0) } })
    }

    /// Lower case hexadecimal without leading zeros, as everywhere in etcd's output.
    package static func text(_ identity: UInt64) -> String { String(identity, radix: 16) }

    /// SHA-1 is cryptographically broken, but the IDs do not rely on it for security.
    private static func hashPrefix(_ message: [UInt8]) -> UInt64 {
        Insecure.SHA1.hash(data: message).prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
    }
}
