import MVCC

/// The read-only MVCC table of one `DetachedRead`: the state database under the read's overlays.
///
/// It reads only keys that an overlay covers, and throws `tooLarge` at any other. A result therefore never depends on how well
/// the apply thread has foreseen what the operation reads.
final class OverlaidTable: MVCCTable {
    typealias Failure = ReadInterruption

    private let file: RevisionReader
    private let revision: Int64
    private let overlays: [Overlay]
    private let counts: [CountPlan]
    /// The remaining allowance of the read.
    private var limits: ReadLimits
    var findings = ReadFindings()

    init(_ file: RevisionReader, at revision: Int64, _ overlays: [Overlay], _ counts: [CountPlan], _ limits: ReadLimits) {
        (self.file, self.revision, self.overlays, self.counts, self.limits) = (file, revision, overlays, counts, limits)
    }

    /// The overlay that covers the range, or else one that covers its start.
    private func overlay(for range: KeyRange, at revision: Int64?) throws(ReadInterruption) -> Overlay {
        var partial: Overlay?
        for overlay in overlays where overlay.revision == revision ?? self.revision && overlay.range.contains(range.start) {
            if overlay.range.end == .single, range.end != .single { continue }
            if overlay.clamp(range).next == nil { return overlay }
            if partial.map({ overlay.clamp($0.range).next == nil }) ?? true { partial = overlay }
        }
        guard let partial else { throw .tooLarge }
        return partial
    }

    func state(of key: [UInt8], at revision: Int64?, withValue: Bool) throws(ReadInterruption) -> KeyValue? {
        limits.listedKeys -= 1
        guard limits.listedKeys >= 0 else { throw .tooLarge }
        return try file.state(of: KeyBytes(key), try overlay(for: KeyRange(key), at: revision), withValue: withValue, &findings)
    }

    func states(in range: KeyRange, at revision: Int64?, limit: RangeLimit, withValues: Bool) throws(ReadInterruption)
        -> [KeyValue]
    {
        guard !range.isEmpty, !limit.isExhausted else { return [] }
        if range.end == .single { return try state(of: range.start, at: revision, withValue: withValues).map { [$0] } ?? [] }
        let overlay = try overlay(for: range, at: revision)
        let (part, next) = overlay.clamp(range)
        var (states, remaining, maxKeys) = ([KeyValue](), limit, limits.listedKeys)
        try file.scan(part, overlay, withValues: withValues) { state in
            states.append(state)
            remaining.subtract(state)
            maxKeys -= 1
            return !remaining.isExhausted && maxKeys >= 0
        }
        limits.listedKeys = maxKeys
        guard maxKeys >= 0, remaining.isExhausted || next == nil else { throw .tooLarge }
        return states
    }

    func count(in range: KeyRange, at revision: Int64?) throws(ReadInterruption) -> Int64 {
        if range.end == .single { return try state(of: range.start, at: revision, withValue: false) == nil ? 0 : 1 }
        guard let plan = plan(for: range, at: revision) else { throw .tooLarge }
        var count = plan.known
        for part in plan.parts {
            let tooLarge = plan.mayIndex && !part.isIndexed ? ReadInterruption.unindexed(range) : .tooLarge
            guard let overlay = try? overlay(for: part.range, at: revision), overlay.clamp(part.range).next == nil else {
                throw tooLarge
            }
            var next: [UInt8]? = part.range.start
            while let start = next {
                let step = try file.count(KeyRange(start, part.range.end), overlay, maxKeys: limits.keysPerCountStep)
                (count, next) = (count + step.count, step.next)
                guard !part.isIndexed, next != nil else { continue }
                limits.countSteps -= 1
                if plan.mayIndex || limits.countSteps < 0 { throw tooLarge }
            }
        }
        return count
    }

    func knownCount(in range: KeyRange, at revision: Int64?) -> Int64? {
        plan(for: range, at: revision).flatMap { $0.parts.isEmpty ? $0.known : nil }
    }

    private func plan(for range: KeyRange, at revision: Int64?) -> CountPlan? {
        counts.first { $0.revision == revision ?? self.revision && $0.range == range }
    }

    // Unreachable from client input: only log entries write, and they are applied to a writable table.
    func put(_: KeyValue, over _: KeyValue?) { preconditionFailure("OverlaidTable is read-only") }
    func delete(_: KeyValue, at _: Int64) { preconditionFailure("OverlaidTable is read-only") }
    func compact(to _: Int64) { preconditionFailure("OverlaidTable is read-only") }
    func grantedTTL(ofLease _: Int64) -> Int64? { nil }
    func keys(ofLease _: Int64) -> [[UInt8]] { [] }
    func grant(lease _: Int64, seconds _: Int64) { preconditionFailure("OverlaidTable is read-only") }
    func recordCheckpoint(_: LeaseCheckpoint) { preconditionFailure("OverlaidTable is read-only") }
    func remove(lease _: Int64) { preconditionFailure("OverlaidTable is read-only") }
}
