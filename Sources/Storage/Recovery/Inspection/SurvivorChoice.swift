import Members
import Raft
import RaftLog
import StateTransfer
import StorageFiles

/// A member's data directory as a candidate for `--force-new-cluster`.
package struct Survivor: Sendable {
    /// A reason not to continue from a directory. The raw values appear in JSON output.
    package enum Exclusion: String, Sendable {
        case unreadable, corrupt, diverged, removed, otherCluster
        /// The log is sound, but ends too early, as in a copy of a running member.
        case incomplete
    }

    package let path: String
    package private(set) var identity: Identity?
    /// The last entry of the log; nil if the log is unreadable.
    package private(set) var last: LogPosition?
    /// Nil if either database is unreadable.
    package private(set) var status: DirectoryStatus?
    package private(set) var corruption: Check.Corruption?
    package fileprivate(set) var exclusion: (kind: Exclusion, reason: String)?
    /// Set if a later release wrote the directory.
    private(set) var newerFormat: StorageError?

    /// Verifies the whole directory, because the new cluster will have no other copy.
    init(_ path: String, progress: ProgressReport?) {
        self.path = path
        do throws(StorageError) {
            let directory = try ReadOnlyOpen.directory(path)
            let log = try DirectoryReader.logOnly(directory, allowsShortLog: true)
            identity = log.identity
            last = try log.verifiedTail(rows: 1).position
            let findings = try Check.run(path, progress: progress).findings
            corruption = Check.Corruption(findings, in: path)
            let marker = CorruptionMarker(in: directory)
            do { status = try DirectoryStatus(path, progress: progress) } catch { exclude(as: .corrupt, error) }
            if marker.exists { exclusion = (.corrupt, marker.reason ?? "it waits to be healed") }
            let defects = findings.filter { !$0.file.hasPrefix(directory.history) }
            if let finding = defects.first {
                let isShort =
                    defects.count == 1 && finding.location == LogEndMarker.shortLogLocation && exclusion == nil
                exclusion = (isShort ? .incomplete : .corrupt, finding.description)
            }
            if marker.isDiverged { exclusion = (.diverged, "its state differs from that of the majority") }
        } catch { exclude(as: .unreadable, error) }
        if exclusion == nil, member?.isRemoved == true { exclusion = (.removed, "it was removed from the cluster") }
    }

    private mutating func exclude(as kind: Exclusion, _ error: StorageError) {
        exclusion = (kind, error.description)
        if error.isNewerFormat { newerFormat = error }
    }

    /// The member's own record.
    package var member: Member? { status?.members.first { $0.id == identity?.member } }
    package var isRunning: Bool { if case .process = status?.holder { true } else { false } }

    /// Raft's rule for which of two logs is more up to date (thesis §3.6.1).
    package func isAhead(of other: Survivor) -> Bool {
        guard let last, let theirs = other.last else { return last != nil }
        return (last.term, last.index) > (theirs.term, theirs.index)
    }

    /// Nil until the first entry with a time, and if the state database is unreadable.
    fileprivate var timeline: Timeline? {
        status.flatMap { $0.timeline.number == Timeline.unassigned ? nil : $0.timeline }
    }

    /// Terms and indexes can be compared only within one timeline.
    fileprivate func sharesHistory(with other: Survivor) -> Bool {
        guard let identity, identity.cluster == other.identity?.cluster else { return false }
        return timeline == nil || other.timeline == nil || timeline == other.timeline
    }
}

/// Chooses the member from which a cluster continues after it has lost its quorum.
package struct SurvivorChoice: Sendable {
    /// In the order given.
    package let survivors: [Survivor]
    /// Nil if no directory is usable, or `isAmbiguous`.
    package let best: Survivor?
    /// Whether equally many directories belong to different clusters or timelines.
    package let isAmbiguous: Bool

    /// - Throws: If a directory has a newer format. It is probably the best one, so no other may be recommended.
    package init(_ paths: [String], progress: ProgressReport? = nil) throws(StorageError) {
        var found = paths.map { path in
            Survivor(path, progress: progress.map { report in { report("\(path): \($0)", $1, $2) } })
        }
        if let error = found.compactMap(\.newerFormat).first { throw error }
        // A directory without a timeline stands for its cluster only if no other one of that cluster has a timeline.
        let known = Set(found.compactMap { $0.timeline?.cluster })
        let candidates = found.filter { one in
            one.timeline != nil || one.identity.map { !known.contains($0.cluster) } == true
        }
        let references = candidates.map { one in
            (survivor: one, votes: Set(found.filter(one.sharesHistory).map(\.identity?.member)).count)
        }
        let leading = references.filter { $0.votes == references.map(\.votes).max() }.map(\.survivor)
        let isAmbiguous = leading.contains { !$0.sharesHistory(with: leading[0]) }
        if let reference = leading.first, !isAmbiguous {
            for offset in found.indices
            where found[offset].identity != nil && !found[offset].sharesHistory(with: reference) {
                let isFork = found[offset].identity?.cluster == reference.identity?.cluster
                let other = isFork ? "timeline: it was created again or continued with --force-new-cluster" : "cluster"
                found[offset].exclusion = (.otherCluster, "it belongs to another \(other)")
            }
        }
        let usable = isAmbiguous ? [] : found.filter { $0.exclusion == nil }
        let newest = usable.filter { one in !usable.contains { $0.isAhead(of: one) } }
        survivors = found
        best = newest.first { $0.member?.isLearner == false } ?? newest.first
        self.isAmbiguous = isAmbiguous
    }

    /// The corrupt and incomplete directories whose logs have entries that `best` lacks, or all of them if there is no
    /// `best`.
    package var corruptAhead: [Survivor] {
        survivors.filter { one in
            [.corrupt, .incomplete].contains(one.exclusion?.kind) && !isAmbiguous && (best.map(one.isAhead) ?? true)
        }
    }

    /// Whether the usable directories include a majority of the voters, so that they can elect a leader as they are.
    package var hasQuorum: Bool {
        let voters = Set(best?.status?.members.filter { !$0.isRemoved && !$0.isLearner }.map(\.id) ?? [])
        let present = voters.intersection(survivors.filter { $0.exclusion == nil }.compactMap(\.identity?.member))
        return present.count > voters.count / 2
    }
}
