import Auth
import MVCC
import Members
import V2Store

/// The result of applying one entry.
package enum AppliedOutcome: Sendable {
    /// An empty entry, or one that changed nothing a client could see.
    case nothing
    case event(Event)
    case rejected(V2StoreError, index: UInt64)
    case expired([Event])
    case membership(MembershipChange)
    /// The change was rejected, identically on every member.
    case membershipRejected(MembershipChange, MembershipError)
    case v2Auth(V2AuthOutcome)
    case v2AuthRejected(V2AuthError)
    /// An MVCC command: its response, its events, and the store's revision afterwards.
    case mvcc(Result<MVCCOutcome, MVCCError>, events: [MVCCEvent], revision: Int64)
    case v3Auth(Result<V3AuthOutcome, V3AuthError>)
    /// The user no longer had permission when the entry was applied.
    case denied
}
