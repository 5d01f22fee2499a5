/// A recorded step of the time of day, in nanoseconds.
package struct ClockStep: Equatable, Sendable {
    /// The first entry with the new time, and that time.
    package let index: UInt64
    package let time: Int64
    /// Negative if the clock was set back.
    package let size: Int64

    package init(index: UInt64, time: Int64, size: Int64) {
        self.index = index
        self.time = time
        self.size = size
    }
}

/// The reason why a time names no single state, and the states to choose from.
package struct UnclearTime: Equatable, Codable, Sendable {
    package enum Reason: String, Codable, Sendable {
        case ambiguous, beforeFirstEntry, pastEnd
        /// The client's clock disagrees with the cluster's.
        case clocksDiffer
    }

    package let reason: Reason
    /// Log indexes in ascending order.
    package let choices: [UInt64]

    package init(_ reason: Reason, choices: [UInt64]) {
        self.reason = reason
        self.choices = choices
    }
}

/// Resolves a time to a log index, for all commands and sources. See "Naming a point in time" in docs/history.md.
///
/// A step does not tell since when the clock was wrong. The entries are therefore read twice: with their recorded
/// times, and with the later steps added. A time is accepted if the clock passes it once, at the same entry, in all
/// readings. Each reading corrects the times between a step and its reversal (`ClockExcursion`), which would otherwise
/// spoil every time that the clock jumped over.
package struct TimeSearch {
    /// An amount to add to the times of some entries.
    private typealias Correction = (indexes: Range<UInt64>, size: Int128)

    private static let second: Int128 = 1_000_000_000
    /// A proposal keeps its time while it waits for a leader, so entries may be out of order by this much without a
    /// step.
    private static let maxDisorder = 10 * second
    /// Steps that add up to less, such as a leap second, cast no doubt.
    static let minCorrection = 2 * second
    /// How long a clock is suspected of having been wrong before a step. Without a bound, one step would spoil a whole
    /// archive.
    package static let maxDoubt = 86_400 * second
    /// How long after its last entry an archive or a backup is taken to be current.
    private static let maxTimePastEnd = 600 * second
    private static let maxChoices = 16

    private let time: Int128
    private let steps: [ClockStep]
    private let corrections: [Correction]
    /// The states at which the clock passed `time`; nil for one that is not retained.
    private var crossings: [UInt64?] = []
    /// The latest time since the last crossing; nil while the clock is before `time`.
    private var peak: Int128?
    private var lastTime: Int128?
    /// The distance between the times on both sides of the last crossing.
    private var rise: Int128 = 0
    /// The distance by which the clock has fallen back since; nil if it has not, or if no step is recorded that
    /// explains it.
    private var fall: Int128?
    private var hasEarlierEntry = false
    /// Whether a window starts with keys whose changes have no record, as after an import.
    private var hasUnrecordedPast = false
    private var firstLaterEntry: (index: UInt64, time: Int128)?

    /// - Parameters:
    ///   - last: The index of the last entry.
    ///   - scan: Adds all entries in order.
    /// - Returns: Nil if the time lies before a window.
    package static func index(
        at time: Int64, steps: [ClockStep], last: UInt64, scan: (inout TimeSearch) throws(HistoryError) -> Void
    ) throws(HistoryError) -> UInt64? {
        guard time < .max else { return last }
        let excursions = ClockExcursion.all(in: steps, notShowing: time)
        var readings: [TimeSearch] = []
        func read(with corrections: [Correction]) throws(HistoryError) {
            var search = TimeSearch(Int128(time), steps, corrections)
            try scan(&search)
            readings.append(search)
        }
        let reversals: [Correction] = excursions.map { ($0.indexes, Int128($0.reversal.size)) }
        try read(with: reversals)
        if !excursions.allSatisfy(\.isExact) { try read(with: excursions.map { ($0.indexes, -Int128($0.start.size)) }) }
        let paired = Set(excursions.flatMap { [$0.start.index, $0.reversal.index] })
        let doubts: [Correction] = steps.filter { !paired.contains($0.index) && readings[0].isInDoubt($0) }
            .map { (0..<$0.index, Int128($0.size)) }
        if !doubts.isEmpty { try read(with: reversals + doubts) }
        var found = [UInt64?]()
        var hasEarlierEntry = false
        for var search in readings {
            if search.peak == nil { search.crossings.append(last) }
            for index in search.crossings.prefix(maxChoices) where !found.contains(index) { found.append(index) }
            hasEarlierEntry = hasEarlierEntry || search.hasEarlierEntry
        }
        // Between a step back and its reversal, the clock was slow by an amount that a downtime may have partly hidden.
        for (back, forward) in zip(steps, steps.dropFirst())
        where Int128(back.size) <= -minCorrection && abs(Int128(back.size) + Int128(forward.size)) < minCorrection {
            let before = max(back.index, 1) - 1
            if Int128(time) >= Int128(back.time) - Int128(back.size) - maxDisorder, time < forward.time,
                found.contains(where: { $0 ?? 0 > before }), !found.contains(before)
            {
                found.append(before)
            }
        }
        let choices = found.compactMap { $0 }.sorted()
        guard found.count == 1 else { throw .unclearTime(UnclearTime(.ambiguous, choices: choices)) }
        if !hasEarlierEntry, readings[0].hasUnrecordedPast { return nil }
        guard hasEarlierEntry || choices.isEmpty else {
            throw .unclearTime(UnclearTime(.beforeFirstEntry, choices: choices))
        }
        return choices.first
    }

    /// Throws for a time long after the end of an archive or a backup, which cannot tell an idle cluster from missing
    /// entries.
    package static func require(_ time: Int64, isNear end: HistoryPosition) throws(HistoryError) {
        guard time < .max, Int128(time) - Int128(end.time) > maxTimePastEnd else { return }
        throw .unclearTime(UnclearTime(.pastEnd, choices: [end.index]))
    }

    private init(_ time: Int128, _ steps: [ClockStep], _ corrections: [Correction]) {
        self.time = time
        self.steps = steps
        self.corrections = corrections
    }

    /// An entry that precedes a step but is dated after it had the wrong time, however long ago that was.
    private func isInDoubt(_ step: ClockStep) -> Bool {
        if let entry = firstLaterEntry, entry.index < step.index, entry.time > Int128(step.time) { return true }
        return time >= Int128(step.time) - Int128(max(step.size, 0)) - Self.maxDoubt
    }

    /// Adds the state at which a window starts. The states before it are unknown.
    package mutating func startWindow(at start: HistoryPosition) {
        if start.time == 0, start.index > 0 || start.revision > 1 { hasUnrecordedPast = true }
        add(start.index, start.time, previous: nil)
    }

    package mutating func addEntry(_ index: UInt64, time: Int64) { add(index, time, previous: max(index, 1) - 1) }

    /// Adds the entries after `start` and up to `end` by the range of their times. Returns false if they must be added
    /// one by one.
    package mutating func addEntries(after start: UInt64, upTo end: UInt64, minTime: Int64, maxTime: Int64) -> Bool {
        guard !steps.contains(where: { $0.index > start && $0.index <= end }),
            peak == nil ? corrected(maxTime, at: end) <= time : corrected(minTime, at: end) > time
        else { return false }
        addEntry(end, time: maxTime)
        return true
    }

    private mutating func add(_ index: UInt64, _ recorded: Int64, previous: UInt64?) {
        guard recorded != 0 else { return }
        let entryTime = corrected(recorded, at: index)
        defer { lastTime = entryTime }
        if entryTime > time {
            if firstLaterEntry == nil { firstLaterEntry = (index, entryTime) }
            if peak == nil { addCrossing(after: previous, to: (index, entryTime)) }
            peak = max(peak ?? entryTime, entryTime)
        } else if peak.map({ $0 - entryTime > Self.maxDisorder }) ?? true {
            if let peak, let first = steps.first, first.index <= index { fall = peak - entryTime }
            peak = nil
            hasEarlierEntry = true
        }
    }

    /// Of two crossings with a fall between them, drops the one that is only a jump as large as that fall.
    ///
    /// No step tells of such a jump if a member starts with a clock that is ahead, which looks like a downtime, or if
    /// an entry was proposed just before a step and logged after it.
    private mutating func addCrossing(after previous: UInt64?, to entry: (index: UInt64, time: Int128)) {
        // Before the first entry the clock may have shown anything, whereas it ran on during a gap.
        let newRise = lastTime.map { previous == nil ? 0 : entry.time - $0 } ?? .max
        let minJump = fall.map { $0 - ClockExcursion.tolerance(of: $0) }
        fall = nil
        if let minJump {
            if newRise >= minJump, rise < minJump { return }
            if rise >= minJump, newRise < minJump {
                crossings.removeLast()
                if crossings.isEmpty { firstLaterEntry = entry }
            }
        }
        crossings.append(previous)
        rise = newRise
    }

    private func corrected(_ recorded: Int64, at index: UInt64) -> Int128 {
        var total: Int128 = 0
        for correction in corrections where correction.indexes.contains(index) { total += correction.size }
        return Int128(recorded) + (abs(total) < Self.minCorrection ? 0 : total)
    }
}

extension HistoryError {
    /// The empty state of a new cluster, if a time lies before that. A listing of changes may start there, since it
    /// omits nothing.
    package var initialIndex: UInt64? {
        guard case .unclearTime(let unclear) = self, unclear.reason == .beforeFirstEntry else { return nil }
        return unclear.choices.first
    }

    /// The states that an ambiguous time may mean, in ascending order. A listing that spans them all omits nothing.
    package var ambiguousIndexes: [UInt64] {
        guard case .unclearTime(let unclear) = self, unclear.reason == .ambiguous else { return [] }
        return unclear.choices
    }
}
