import Synchronization

/// The revisions at which recently granted Lock and Campaign calls of this member wrote their keys. No cancellation can
/// delete a key that is still at such a revision.
///
/// A revision belongs to one key, so a forgotten entry or a collision of hashes costs only a write.
package final class GrantedClaims: Sendable {
    private let revisions = Mutex<[Int: Int64]>([:])

    private static let maxCount = 16_384

    package func revision(of key: [UInt8]) -> Int64? { revisions.withLock { $0[key.hashValue] } }

    package func add(_ key: [UInt8], writtenAt revision: Int64) {
        revisions.withLock {
            if $0.count >= Self.maxCount { $0 = [:] }
            $0[key.hashValue] = revision
        }
    }
}
