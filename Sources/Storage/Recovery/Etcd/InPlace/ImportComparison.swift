import EtcdFormats

/// Decides whether a member's data is fit to enter the election of an import, from etcd's alarms and the other members'
/// hashes.
///
/// etcd's database has no checksums, so only another member can show that it is corrupt. See
/// docs/architecture/import.md.
package struct ImportComparison {
    package enum Verdict: Equatable {
        /// The member may enter the election, or adopt its result.
        case proceed
        /// Too few sound members have responded so far.
        case incomplete
        /// The member's data is marked or outvoted. It waits for the result of the others.
        case suspect
        /// The data of two members differs, and nothing shows which is right.
        case disputed(UInt64, UInt64)
        /// So many members are marked CORRUPT that the others are no majority.
        case alarmed
    }

    private let own: ImportVote
    private let all: [ImportVote]
    /// The most recent log, which has the current voters and alarms.
    private let latest: ImportVote

    package init(_ own: ImportVote, others: [ImportVote]) {
        self.own = own
        all = (others + [own]).sorted { $0.member < $1.member }
        latest = all.max { $0.rank < $1.rank } ?? own
    }

    package var verdict: Verdict {
        let sound = all.filter { !isMarked($0.member) && !isOutvoted($0) }
        if let source = all.compactMap(\.source).first {
            let rival = all.first { $0.member == source.member && differs($0, own) }
            return rival != nil && sound.contains(own) ? .disputed(own.member, source.member) : .proceed
        }
        let voters = latest.log.voterSets.flatMap { $0 }
        if voters.contains(where: isMarked), !isMajority(voters.filter { !isMarked($0) }) { return .alarmed }
        guard sound.contains(own) else { return .suspect }
        for one in sound {
            if let other = sound.first(where: { differs(one, $0) }) { return .disputed(one.member, other.member) }
        }
        // A member that lags behind the compaction of another confirms nothing, but a silent voter still might.
        let needsNoOther = confirmedRevision > 0 || voters.allSatisfy(all.map(\.member).contains)
        let hasAllHashes = sound.allSatisfy { other in
            Self.commonRevisions(own, other).map { Self.hash(of: own, $0) != nil && Self.hash(of: other, $0) != nil }
                ?? needsNoOther
        }
        return hasAllHashes && isMajority(sound.map(\.member)) ? .proceed : .incomplete
    }

    /// The last revision up to which another member has confirmed this one's keys; 0 if none has.
    package var confirmedRevision: Int64 {
        all.filter { $0.member != own.member }.compactMap { other -> Int64? in
            guard let common = Self.commonRevisions(own, other), let hash = Self.hash(of: own, common) else {
                return nil
            }
            return hash == Self.hash(of: other, common) ? common.upperBound : nil
        }.max() ?? 0
    }

    package func isMarked(_ member: UInt64) -> Bool {
        latest.contents.corruptMembers.contains { $0 == member || $0 == 0 }
    }

    package func isMajority(_ members: [UInt64]) -> Bool {
        latest.log.voterSets.allSatisfy { $0.count(where: members.contains) > $0.count / 2 }
    }

    private func differs(_ one: ImportVote, _ other: ImportVote) -> Bool {
        !supporters(of: one, against: other).isEmpty
    }

    private func isOutvoted(_ vote: ImportVote) -> Bool {
        all.contains { isMajority(supporters(of: $0, against: vote)) }
    }

    /// The members that agree with `one` where it differs from `other`, including itself; none if they do not differ. A
    /// member that lags behind the difference agrees with both, and so supports neither.
    private func supporters(of one: ImportVote, against other: ImportVote) -> [UInt64] {
        let measures: [(ImportVote) -> UInt64?] = [
            { vote in Self.commonRevisions(one, other).flatMap { Self.hash(of: vote, $0) } },
            {
                ($0.log.lastTerm, $0.log.lastIndex) == (one.log.lastTerm, one.log.lastIndex) ? $0.contents.endHash : nil
            },
        ]
        for measure in measures {
            guard let hash = measure(one), let otherHash = measure(other), hash != otherHash else { continue }
            return all.filter { measure($0) == hash }.map(\.member)
        }
        return []
    }

    private static func commonRevisions(_ one: ImportVote, _ other: ImportVote) -> ClosedRange<Int64>? {
        let first = max(one.contents.compacted, other.contents.compacted)
        let last = min(one.contents.revision, other.contents.revision)
        return first <= last ? first...last : nil
    }

    /// Covers the keys at the first revision, and every change up to the last.
    private static func hash(of vote: ImportVote, _ revisions: ClosedRange<Int64>) -> UInt64? {
        let sums = vote.contents.sums
        guard let first = sums[revisions.lowerBound], let last = sums[revisions.upperBound] else { return nil }
        return first.keys &+ last.changes &- first.changes
    }
}
