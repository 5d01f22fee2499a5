import Codec

/// Adaptive group commit: delays a batch of proposals briefly when more are expected.
///
/// Clients that receive their responses together send their next requests together, but not within one event-loop tick.
/// If the first request were proposed at once, the others would queue behind its commit, and every member would pay for
/// several small commits. A batch therefore waits for as many proposals as were pending last time: first until the
/// batches in flight complete, then for no longer than that round took.
///
/// Waiting gains nothing when clients write independently of their responses. The policy then backs off exponentially.
struct GroupCommitPolicy {
    /// The peak number of pending proposals since the last batch was proposed.
    private var expected = 0
    private var proposedAt = MonotonicTime.zero
    /// The time since which no batch has been in flight.
    private var completedAt: MonotonicTime?
    private var delayedSince: MonotonicTime?
    /// Grows after each wait that timed out, and shrinks after each wait that filled its batch.
    private var backoffExponent = 0
    /// The number of batches that will be proposed without any delay.
    private var batchesToSkip = 0

    /// The limit for each of the two waits.
    static let maxDelayNanoseconds: Int64 = 5_000_000
    /// Fewer proposals than this overlap only by coincidence.
    private static let minExpected = 4
    /// At this count or size, the commit round is the smallest part of a batch's cost. A single voter has short rounds
    /// and a lower limit: it does better to write one batch while it serves the clients of another.
    private static let fullBatch = (count: 128, countAlone: 24, bytes: 256 << 10)
    private static let maxBackoffExponent = 10

    var isDelaying: Bool { delayedSince != nil }

    /// Records that all proposed batches have completed.
    mutating func recordCompletion(at now: MonotonicTime) { completedAt = completedAt ?? now }

    /// Returns the time until which the batch should wait for more proposals, or nil if it should be proposed now.
    ///
    /// - Parameter waiting: The number of pending proposals, including those of this batch.
    mutating func delayDeadline(count: Int, bytes: Int, waiting: Int, isSingleVoter: Bool, at now: MonotonicTime)
        -> MonotonicTime?
    {
        expected = max(expected, waiting)
        guard batchesToSkip == 0, expected >= Self.minExpected, count > 0 else { return nil }
        guard count < min(expected, isSingleVoter ? Self.fullBatch.countAlone : Self.fullBatch.count),
            bytes < Self.fullBatch.bytes
        else {
            if isDelaying { backoffExponent = max(0, backoffExponent - 1) }
            return nil
        }
        let since = delayedSince ?? now
        let deadline =
            completedAt.map { $0 + min($0 - proposedAt, Self.maxDelayNanoseconds) } ?? since + Self.maxDelayNanoseconds
        guard now < deadline else {
            if isDelaying {
                batchesToSkip = 1 << backoffExponent
                backoffExponent = min(backoffExponent + 2, Self.maxBackoffExponent)
            }
            return nil
        }
        delayedSince = since
        return deadline
    }

    /// Records that a batch was proposed, for any reason.
    mutating func recordProposal(waiting: Int, at now: MonotonicTime) {
        expected = waiting
        proposedAt = now
        completedAt = nil
        delayedSince = nil
        batchesToSkip = max(0, batchesToSkip - 1)
    }
}
