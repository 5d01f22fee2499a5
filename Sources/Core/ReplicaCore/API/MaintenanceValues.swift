import Codec
import Members

package struct MemberAlarm: Hashable, Sendable {
    package typealias Kind = Member.Alarm

    package var member: UInt64
    package var kind: Kind

    package init(member: UInt64, kind: Kind) {
        self.member = member
        self.kind = kind
    }
}

package enum PromotionResult: Sendable {
    case done
    case unknown
    case notALearner
    /// The learner lags too far behind the leader's log.
    case notInSync
    /// Rejected, temporarily or permanently, with a message for the user.
    case rejected(String)
    case unavailable(Unavailable)
}

package enum LeadershipResult: Sendable {
    case done
    /// Only the leader can transfer the leadership.
    case notLeader
    /// The target is not a voting member.
    case badTarget
    case unavailable(Unavailable)
}

package struct MVCCHash: Equatable, Sendable {
    package var hash: UInt32
    /// The compaction revision. The hash covers the state at this revision and later changes.
    package var compacted: Int64
    /// The latest revision that the hash covers.
    package var revision: Int64

    package init(hash: UInt32, compacted: Int64, revision: Int64) {
        self.hash = hash
        self.compacted = compacted
        self.revision = revision
    }
}

/// A hot backup that is ready to be sent.
package struct BackupCopy {
    package let source: CopySource
    /// The state hash of the backup, formatted for display.
    package let stateHash: String
    /// Whether it may lack writes that were acknowledged before it was requested.
    package let mayBeStale: Bool
    /// Whether another backup is waiting for this one to be released. Call it on the replica's event loop.
    package let hasWaiter: () -> Bool
    /// Closes `source` and admits the next backup. Call it once, on the replica's event loop.
    package let done: () -> Void

    package init(
        source: CopySource, stateHash: String, mayBeStale: Bool = false, hasWaiter: @escaping () -> Bool = { false },
        done: @escaping () -> Void
    ) {
        self.source = source
        self.stateHash = stateHash
        self.mayBeStale = mayBeStale
        self.hasWaiter = hasWaiter
        self.done = done
    }
}
