import Auth

/// A transient failure, which is never written to the log. v2 clients see error 300 with a specific cause.
package enum Unavailable: Error, Equatable, Sendable {
    case timedOut
    /// The leader was lost while the request was pending. It may still be applied.
    case timedOutLeaderLost
    /// The connection to the leader was lost while the request was pending. It may still be applied.
    case timedOutConnectionLost
    /// No leader was known at all.
    case noLeader
    case stopped
    case diskFull
    /// Another program has a write transaction open on the member's files.
    case filesLocked
    /// The member's files were removed while it was running.
    case filesRemoved
    /// A write to this file has not returned for a long time.
    case diskHangs(WrittenFile)
    /// This member applies entries far later than the others.
    case lagging
    /// This member hears the leader, but the leader does not hear it.
    case unheard
    /// This member is out of service. The request had no effect and can be retried on another member.
    case servedByOthers
    /// The state of this member differs from that of other members.
    case corrupt
    /// Too many requests are pending.
    case overloaded
    /// The request needs more of the memory budget than it may have. The text names what there is too much of.
    case exceedsBudget(String)
    /// A failure that a retry will not fix, with a message for the operator.
    case failed(String)

    /// The response to a v2 write under a NOSPACE alarm.
    static let quotaExceeded = Unavailable.failed(
        "database space exceeded; delete keys, free disk space or raise --quota-backend-bytes")
}

/// Identifies a pending proposal, read or backup.
package enum RequestToken: Hashable, Sendable {
    /// The request completed before the call returned.
    case completed
    case proposal(UInt64)
    case read(UInt64)
    /// A step of `V3Reads`, which only they can withdraw.
    case v3Read(UInt64)
    case backup(UInt64)
    /// Any request of a connection loop, whose proxy keeps the real token.
    case proxied(UInt64)
}

/// The result of a change of users or roles.
package enum ChangeResult<Outcome: Sendable, Rejection: Error>: Sendable {
    case done(Outcome)
    case rejected(Rejection)
    /// The caller had lost the permission by the time the entry was applied.
    case denied
    case unavailable(Unavailable)
}

package typealias V2AuthChangeResult = ChangeResult<V2AuthOutcome, V2AuthError>
package typealias V3AuthChangeResult = ChangeResult<V3AuthOutcome, V3AuthError>

/// A response or an event as the client API has encoded it. The replica only stores it.
package protocol EncodedBytes: Sendable {
    var readableBytes: Int { get }
}
