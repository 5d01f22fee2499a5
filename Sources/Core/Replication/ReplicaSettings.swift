/// Memory and flow-control limits of `ReplicaMachine`.
package struct ReplicaSettings: Sendable {
    /// The size of the cache of recent payloads.
    package var maxCacheBytes = 32 << 20
    /// The leader stops appending when its payloads that are not both committed and durable exceed the cache by this
    /// size.
    package var maxUncommittedBytes = 64 << 20
    /// The payload size of one message to a peer. A single payload may exceed it.
    package var maxMessageBytes = 1 << 20
    /// The number of payloads in one message or one persist batch.
    package var maxMessageEntries = 512
    /// The size of the unacknowledged payloads in flight to one peer. A single payload may exceed it.
    package var maxInflightBytes = 8 << 20
    /// Limits on local proposals that are waiting for a leader, or are forwarded but not yet applied.
    package var maxForwardBytes = 64 << 20
    package var maxForwardEntries = 65_536
    /// The window of forwarded but unacknowledged proposals. Further proposals wait.
    package var forwardWindowBytes = 8 << 20
    package var forwardWindowMessages = 256
    /// The number of forwards in one term after which the sender starts a new incarnation; at least 1. The default is
    /// the most that the counter holds.
    package var maxForwardsPerIncarnation = ForwardStream.maxCount
    /// The initial and maximum intervals at which a follower asks whether an unacknowledged forward has arrived.
    package var forwardRetryMilliseconds: UInt64 = 200
    package var maxForwardRetryMilliseconds: UInt64 = 2000
    /// The number of queued membership changes. Further changes are rejected with `MembershipError.notNow`.
    package var maxWaitingChanges = 64

    package init() {}
}
