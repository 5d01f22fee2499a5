import Codec
import Raft
import Replication
import Testing
import V2Store

@Suite("State comparison between members")
struct StateComparisonTests {
    private let three = Configuration(voters: [MemberID(1), MemberID(2), MemberID(3)], learners: [MemberID(4)])

    private static func digest(_ index: UInt64, term: Term = 2, revision: Int64 = 7) -> StateDigest {
        var digest = StateDigest(position: LogPosition(index: Index(index), term: term))
        digest.revision = revision
        return digest
    }

    private func member(_ id: UInt64, receiving reports: [(UInt64, [StateDigest])]) -> StateComparison {
        var comparison = StateComparison(id: MemberID(id), isDiverged: false)
        for (peer, digests) in reports {
            _ = comparison.receive(
                StateReport(status: .serving, digests: digests), from: MemberID(peer), in: three, at: 0)
        }
        return comparison
    }

    @Test func receiptIsWithheldUntilAMajorityHasConfirmedItsLastEntry() {
        var comparison = StateComparison(id: MemberID(1), isDiverged: false)
        _ = comparison.receive(
            StateReport(status: .serving, digests: [Self.digest(8)]), from: MemberID(2), in: three, at: 0)
        _ = comparison.compare([Self.digest(8), Self.digest(9)], in: three, at: 0)
        let receipts = [8, 9].map { ArchiveReport.Receipt(timeline: 1, start: 4, end: $0) }
        let report = comparison.report(
            [], archives: [ArchiveReport(destination: 1, isAvailable: true, receipts: receipts)])
        #expect(report.archives.map(\.receipts) == [[receipts[0]]])
    }

    @Test(arguments: [UInt64(1), 4])
    func outvotedMemberNamesTheIndexRange(id: UInt64) {
        let common = [Self.digest(16), Self.digest(24), Self.digest(28)]
        var comparison = member(id, receiving: [(2, common + [Self.digest(29)]), (3, common + [Self.digest(31)])])
        let own = [
            Self.digest(16), Self.digest(24, revision: 8), Self.digest(28, revision: 8), Self.digest(30, revision: 8),
        ]
        guard case .outvoted(let difference) = comparison.compare(own, in: three, at: 0) else {
            Issue.record("the member is not outvoted")
            return
        }
        #expect(difference.peers == [MemberID(2), MemberID(3)] && difference.parts == ["revision"])
        #expect(difference.lastEqual == 16 && difference.firstDiffering == 24)
        #expect(comparison.compare(common, in: three, at: 1) == nil)
        #expect(comparison.quarantined(in: three) == [MemberID(id)])
    }

    @Test(arguments: [[], [1], [1, 2], [2, 3], [1, 2, 3]] as [[UInt64]])
    func memberDivergesOnlyIfBothSidesHavePassedTheirChecks(passed: [UInt64]) {
        var members = (1...3).map { StateComparison(id: MemberID($0), isDiverged: false) }
        var checks: [UInt64] = []
        for turn in 0..<15 {
            let slot = turn % 3
            let id = UInt64(turn % 3 + 1)
            let digests = [Self.digest(8, revision: id == 1 ? 8 : 7)]
            _ = members[slot].compare(digests, in: three, at: 0)
            if members[slot].beginCheckIfDue(at: 0) { checks.append(id) }
            if passed.contains(id) { members[slot].recordSoundState() }
            let report = members[slot].report(digests)
            for other in 0..<3 { _ = members[other].receive(report, from: MemberID(id), in: three, at: 0) }
        }
        #expect(checks == [1, 2, 3])
        #expect(members.map(\.status) == [passed.count == 3 ? .diverged : .outvoted, .serving, .serving])
    }

    @Test func soundMemberServesAgainOnceTheMajorityHasHealed() {
        let wrong = [Self.digest(8, revision: 8)]
        var comparison = member(1, receiving: [(2, wrong), (3, wrong)])
        _ = comparison.compare([Self.digest(8)], in: three, at: 0)
        _ = comparison.beginCheckIfDue(at: 0)
        comparison.recordSoundState()
        let healed = StateReport(status: .serving, digests: [Self.digest(9)], isChecked: true, incarnation: 1)
        for peer: UInt64 in [2, 3] { _ = comparison.receive(healed, from: MemberID(peer), in: three, at: 1) }
        #expect(comparison.compare([Self.digest(8)], in: three, at: 1) == .resolved)
    }

    @Test func majorityKeepsServingDespiteDifferingPeerUnderLoad() {
        var comparison = member(1, receiving: [])
        for round in UInt64(2)...40 {
            // The differing peer always reports one round before the agreeing one.
            let now = round * 250
            let index = round * 4
            let reports =
                [(2, Self.digest(index, revision: 8)), (3, Self.digest(index - 4))] as [(UInt64, StateDigest)]
            for (peer, digest) in reports {
                _ = comparison.receive(
                    StateReport(status: .serving, digests: [digest]), from: MemberID(peer), in: three, at: now)
            }
            #expect(comparison.compare([Self.digest(index)], in: three, at: now) == nil)
        }
        #expect(comparison.wasConfirmed)
    }

    @Test func silenceLagLearnersAndNonMembersCauseNoAlarm() {
        let wrong = [Self.digest(8, revision: 8)]
        var comparison = member(1, receiving: [(2, [Self.digest(3, term: 1, revision: 1)]), (4, wrong), (9, wrong)])
        for now in [UInt64(0), 4000, 60_000] {
            #expect(comparison.compare([Self.digest(8)], in: three, at: now) == nil)
        }
    }

    @Test func differenceWithoutMajorityIsDisputedUntilThirdVoterAgrees() {
        var comparison = member(1, receiving: [(2, [Self.digest(8, revision: 8)])])
        #expect(comparison.compare([Self.digest(8)], in: three, at: 0) == nil)
        #expect(comparison.compare([Self.digest(8)], in: three, at: 3000) != nil)
        #expect(comparison.status == .disputed)
        _ = comparison.receive(
            StateReport(status: .serving, digests: [Self.digest(8)]), from: MemberID(3), in: three, at: 3100)
        #expect(comparison.compare([Self.digest(8)], in: three, at: 3250) == .resolved)
    }

    @Test func divergedPeerIsListedAndCausesNoDispute() {
        var comparison = member(1, receiving: [])
        let report = StateReport(status: .diverged, digests: [Self.digest(8, revision: 8)])
        #expect(comparison.receive(report, from: MemberID(2), in: three, at: 0) == .peerStatus(MemberID(2), .diverged))
        for now in [UInt64(0), 4000] { #expect(comparison.compare([Self.digest(8)], in: three, at: now) == nil) }
        #expect(comparison.quarantined(in: three) == [MemberID(2)])
        #expect(comparison.quarantined(in: three.applying(.remove(MemberID(2)))).isEmpty)
    }

    @Test func memberThatAppliedUncommittedEntriesIsOutvotedWhileAhead() {
        var comparison = member(1, receiving: [(2, [Self.digest(10, term: 3)]), (3, [Self.digest(10, term: 3)])])
        _ = comparison.compare([Self.digest(50, term: 2)], in: three, at: 0)
        #expect(comparison.status == .outvoted)
    }

    @Test func reportSurvivesEncoding() {
        var digest = Self.digest(9)
        digest.compacted = 1
        digest.keysIndex = 2
        digest.leases = 3
        digest.access = 4
        digest.members = 5
        digest.keys.high = 6
        digest.keys.low = 8
        let archive = ArchiveReport(
            destination: .max, isAvailable: true, receipts: [.init(timeline: 3, start: 4, end: 8)])
        let report = StateReport(
            status: .disputed, digests: [Self.digest(8), digest], isChecked: true, incarnation: 77, archives: [archive])
        let message = PeerMessage.stateReport(from: MemberID(1), to: MemberID(2), report)
        var writer = ByteWriter()
        PeerMessageCodec.encode(message, into: &writer)
        #expect(PeerMessageCodec.decode(writer.bytes) == [message])
        #expect(PeerMessageCodec.decode(Array(writer.bytes.dropLast())) == nil)
    }

    @Test func outvotedLeaderHandsOverAndKeepsFollowing() {
        var cluster = Cluster(3)
        let old = cluster.elect()
        for _ in 0..<2 {
            for slot in 0..<3 { cluster.handle(slot, .digests([Self.digest(4, revision: slot == old ? 8 : 7)])) }
            cluster.run(steps: 200) { $0.network.isEmpty }
        }
        let expected: [StateStatus] = (0..<3).map { $0 == old ? .outvoted : .serving }
        let statuses = cluster.members.map { $0.machine.comparison.status }
        #expect(statuses == expected)
        let isReplaced = cluster.run { $0.leader != nil && $0.leader != old }
        #expect(isReplaced)
        let new = cluster.elect()
        cluster.crash(3 - old - new)
        cluster.handle(new, .proposed([Cluster.set(77)]))
        let isCommitted = cluster.run { $0.isApplied([77]) }
        #expect(isCommitted)
    }
}
