import Raft
import Storage

enum RoomNews: Equatable { case hindered(Hindrance), free }

/// Can this member write to its disks, and does it still take part?
struct RoomDesk {
    enum Stage: Comparable {
        case running
        /// It is about to stop, and waits for another to lead.
        case handingOver
        case stopping
    }

    private(set) var stage = Stage.running
    /// The state differs from that of other members (`StateComparison`), so none of it is served.
    var isQuarantined = false
    private var hindrances: [WrittenFile: Hindrance] = [:]
    /// What the member's log said last.
    private var said: Hindrance?
    /// Steady nanoseconds.
    private var freeSince: Int64?
    private var stillSince: Int64?
    private var reservesAt: Int64 = 0

    var isStopping: Bool { stage == .stopping }
    /// Most often for want of room; whatever it is, the member does the same.
    var isFull: Bool { !hindrances.isEmpty }
    var isTreeFull: Bool { hindrances[.tree] != nil }
    private var hindrance: Hindrance? { hindrances[.log] ?? hindrances[.tree] }

    /// As the machine sees it: without room for the tree a member can still vote and keep what it is sent.
    var disk: DiskSpace { hindrances[.log] != nil ? .full : hindrances.isEmpty ? .free : .logOnly }

    mutating func enter(_ next: Stage) { stage = max(stage, next) }

    /// True when there is room now and there was none, or the other way round.
    mutating func note(_ file: WrittenFile, _ hindrance: Hindrance?, at now: Int64) -> Bool {
        let wasFull = isFull
        hindrances[file] = hindrance
        freeSince = isFull ? nil : freeSince ?? now
        return wasFull != isFull
    }

    /// What is to be said, if anything: what is in the way at once, and that nothing is any more when that has lasted. A disk that is nearly
    /// full changes its mind several times a second.
    ///
    /// - Parameter now: steady nanoseconds.
    mutating func news(at now: Int64) -> RoomNews? {
        guard hindrance != said else { return nil }
        if let hindrance {
            said = hindrance
            return .hindered(hindrance)
        }
        guard let freeSince, now - freeSince >= Self.lastingNanoseconds else { return nil }
        said = nil
        return .free
    }

    private static let lastingNanoseconds: Int64 = 2_000_000_000

    /// True now and then while there is room: some of it is to be kept for a start without any, if it is not yet.
    mutating func mayReserve(at now: Int64) -> Bool {
        guard !isFull, now >= reservesAt else { return false }
        reservesAt = now + Self.lastingNanoseconds
        return true
    }

    /// True when the member has long stood still, and then once a second: whoever waits here for news is to look elsewhere.
    ///
    /// - Parameters:
    ///   - standsStill: it cannot write, and another member leads.
    ///   - now: steady nanoseconds.
    mutating func mustSendAway(standsStill: Bool, at now: Int64) -> Bool {
        guard standsStill, let since = stillSince else {
            stillSince = standsStill ? now : nil
            return false
        }
        guard now - since >= Self.lastingNanoseconds else { return false }
        stillSince = now - Self.lastingNanoseconds + 1_000_000_000
        return true
    }

    /// Why nothing new is taken on.
    ///
    /// - Parameter isServedByOthers: another member leads, takes what it is sent, and tells what came of it.
    func refusal(isServedByOthers: Bool = false) -> Unavailable? { refusalOfReads ?? (isServedByOthers ? nil : whyHindered) }

    var refusalOfReads: Unavailable? { isStopping ? .stopped : isQuarantined ? .corrupt : nil }

    var whyHindered: Unavailable? {
        switch hindrance {
        case nil: nil
        case .noRoom: .diskFull
        case .locked: .filesLocked
        case .removed: .filesRemoved
        }
    }
}
