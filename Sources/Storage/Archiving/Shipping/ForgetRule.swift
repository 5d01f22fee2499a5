import Codec
import HistoryStore
import StateStore
import StorageFiles

/// Finds out whether the cluster has run a `forget` while this member was away, so that a destination that was emptied
/// afterwards gets nothing that was forgotten. Does no I/O.
struct ForgetRule {
    /// A directory that has lost this member's files, and the file that waits for it.
    typealias Loss = (directory: String, waiting: HistoryFile?)

    private struct Inquiry {
        let request: ArchiveMailbox.CatchUpRequest
        /// Nil after an absence.
        var loss: Loss?
        var isReported: Bool = false
    }

    /// An ordinary election is over sooner.
    private static let cutOffNanoseconds: Int64 = 3 * HistorySettings.second

    let mailbox: ArchiveMailbox
    /// The `forget` whose files this member still has, if any.
    private(set) var forgetting: Forgetting?
    /// The entries that the cluster has committed while this member was down. For a command, also while it was
    /// paused or cut off.
    var missed: (after: UInt64, upTo: UInt64?) = (0, nil)
    /// Nil while the member has a leader.
    var leaderlessSince: MonotonicTime?
    private var inquiry: Inquiry?

    init(mailbox: ArchiveMailbox) { self.mailbox = mailbox }

    var isAsking: Bool { inquiry != nil }
    /// Whether the member has run the `forget` since it caught up.
    var isForgetNew: Bool { forgetting?.entry ?? 0 > missed.upTo ?? 0 }
    /// The entry of a `forget` that the member has missed.
    var missedEntry: UInt64? { forgetting.flatMap { $0.entry > missed.after && !isForgetNew ? $0.entry : nil } }

    /// Returns the loss that the member has asked about, once it has all that the cluster had committed by then.
    mutating func update(caughtUpAt index: UInt64, stored: UInt64, forgetting: Forgetting?) -> Loss? {
        self.forgetting = forgetting
        missed.upTo = missed.upTo ?? index
        guard let asked = inquiry, let answer = mailbox.caughtUpIndex(for: asked.request), answer <= stored else {
            return nil
        }
        inquiry = nil
        if asked.loss == nil { missed.upTo = answer }
        return asked.loss
    }

    mutating func ask(about loss: Loss) { inquiry = Inquiry(request: mailbox.requestCatchUp(), loss: loss) }

    mutating func ask(aboutAbsenceAfter stored: UInt64) {
        if inquiry == nil { missed = (stored, stored) }
        inquiry = Inquiry(request: mailbox.requestCatchUp())
    }

    /// Returns the directory of a loss, the first time.
    mutating func takeUnreportedLoss() -> String? {
        defer { inquiry?.isReported = true }
        return inquiry?.isReported == false ? inquiry?.loss?.directory : nil
    }

    func isCutOff(at now: MonotonicTime) -> Bool { leaderlessSince.map { now - $0 >= Self.cutOffNanoseconds } ?? false }

    /// Nothing is delivered during an inquiry. But a member that is cut off still gives a command what it has, because it
    /// may be the last one.
    func holdsDeliveries(at now: MonotonicTime) -> Bool {
        inquiry.map { $0.loss != nil || !isCutOff(at: now) } ?? false
    }
}
