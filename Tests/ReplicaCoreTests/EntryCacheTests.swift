import Codec
import Members
import Raft
import TestSupport
import Testing

@testable import Replication

@Suite("Entry cache and append splitting")
struct EntryCacheTests {
    private static func payload(_ number: UInt64, bytes: Int = 36) -> EntryPayload {
        EntryPayload(kind: .keys, value: [UInt8](repeating: 0, count: bytes), request: number)
    }

    private static func requests(_ payloads: [EntryPayload]?) -> [UInt64]? { payloads?.map(\.request) }

    @Test("The cache returns only complete ranges, follows truncations, and restarts after a gap")
    func cacheFollowsAppendsTruncationsAndGaps() {
        var cache = EntryCache(next: 5, maxBytes: 1 << 20)
        #expect(cache.payloads(from: 5, count: 1) == nil)
        for index: UInt64 in 5...9 { cache.append(Self.payload(index), at: Index(index)) }
        #expect(Self.requests(cache.payloads(from: 6, count: 3)) == [6, 7, 8])
        #expect(cache.payloads(from: 4, count: 2) == nil && cache.payloads(from: 9, count: 2) == nil)
        cache.truncate(from: 8)
        cache.append(Self.payload(80), at: 8)
        #expect(Self.requests(cache.payloads(from: 7, count: 2)) == [7, 80])
        #expect(cache.bytes == 4 * 100 && cache.end == 9)
        cache.append(Self.payload(20), at: 20)
        #expect(cache.count == 1 && cache.payloads(from: 8, count: 1) == nil)
        #expect(Self.requests(cache.payloads(from: 20, count: 1)) == [20])
        cache.truncate(from: 3)
        #expect(cache.count == 0 && cache.bytes == 0 && cache.end == 3)
    }

    @Test("The cache is limited in bytes, but never evicts entries past the safe index")
    func trimRespectsByteLimitAndSafeIndex() {
        var cache = EntryCache(next: 1, maxBytes: 1000)
        for index: UInt64 in 1...50 { cache.append(Self.payload(index), at: Index(index)) }
        cache.trim(upTo: 0)
        #expect(cache.count == 50)
        cache.trim(upTo: 30)
        #expect(cache.first == 31 && cache.bytes == 2000)
        cache.trim(upTo: 50)
        #expect(cache.first == 41 && cache.bytes == 1000)
        #expect(Self.requests(cache.payloads(from: 41, count: 10)) == Array(41...50))
    }

    @Test("Unneeded entries are evicted well below the limit, except for a few")
    func releaseEvictsAllButAFewUnneededEntries() {
        var cache = EntryCache(next: 1, maxBytes: 64_000)
        for index: UInt64 in 1...50 { cache.append(Self.payload(index), at: Index(index)) }
        cache.release(upTo: 30)
        #expect(cache.first == 31)
        cache.release(upTo: 50)
        #expect(cache.first == 41)
    }

    @Test("Random operations match a dictionary model", arguments: 1...20)
    func randomOperationsMatchDictionaryModel(seed: UInt64) {
        var generator = SeededGenerator(seed: seed)
        var cache = EntryCache(next: 1, maxBytes: 3000)
        var model: [UInt64: UInt64] = [:]
        var last: UInt64 = 0
        for step: UInt64 in 1...3000 {
            switch generator.next() % 10 {
            case 0...6:
                last += 1
                cache.append(Self.payload(step, bytes: Int(generator.next() % 200)), at: Index(last))
                model[last] = step
            case 7 where last > 0:
                let from = last - min(last - 1, generator.next() % 5)
                cache.truncate(from: Index(from))
                for index in from...last { model[index] = nil }
                last = from - 1
            default: cache.trim(upTo: Index(last - min(last, generator.next() % 10)))
            }
            #expect(cache.end == Index(last + 1), "seed \(seed)")
            guard last > 0 else { continue }
            let from = 1 + generator.next() % last
            let count = 1 + generator.next() % 10
            let expected =
                Index(from) >= cache.first && from + count - 1 <= last
                ? (from..<(from + count)).map { model[$0] ?? 0 } : nil
            #expect(
                Self.requests(cache.payloads(from: Index(from), count: Int(count))) == expected,
                "seed \(seed), step \(step)")
        }
    }

    @Test("An oversized append is split into consecutive appends")
    func oversizedAppendIsSplitIntoConsecutiveAppends() throws {
        let headers = (11...16).map { EntryHeader(position: LogPosition(index: Index($0), term: $0 < 14 ? 2 : 3)) }
        let sizes = [36, 36, 536, 36, 36, 36]
        let payloads = sizes.enumerated().map { Self.payload(UInt64($0.offset), bytes: $0.element) }
        let message = Message(
            from: MemberID(1), to: MemberID(2), term: 3,
            body: .append(previous: LogPosition(index: 10, term: 1), entries: headers, commit: 12))
        #expect(AppendSplitter.split(message, payloads, maxBytes: 10_000) == [.raft(message, payloads: payloads)])
        let chunks = AppendSplitter.split(message, payloads, maxBytes: 250)
        var before = LogPosition(index: 10, term: 1)
        var all: [EntryPayload] = []
        var counts: [Int] = []
        for chunk in chunks {
            guard case .raft(let message, let payloads) = chunk,
                case .append(let previous, let entries, let commit) = message.body
            else {
                Issue.record("not an append")
                return
            }
            #expect(previous == before && commit == 12 && entries.count == payloads.count)
            before = try #require(entries.last).position
            all += payloads
            counts.append(payloads.count)
        }
        #expect(all == payloads && before == headers[5].position)
        #expect(counts == [2, 1, 2, 1])
    }
}

@Suite("ReplicaMachine in a cluster: reads, membership, snapshots and compaction")
struct ReplicaClusterTests {
    @Test(
        "Linearizable reads are released on every member once their index is applied, and survive a leader change",
        arguments: 1...10)
    func readsAreReleasedAfterApplyAndSurviveLeaderChange(seed: UInt64) {
        var cluster = Cluster(3, seed: seed)
        cluster.handle(2, .readRequested(99))
        cluster.run(steps: 50) { _ in false }
        #expect(cluster.members[2].released.isEmpty || cluster.leader != nil, "a read was released without a leader")
        let leader = cluster.elect()
        cluster.handle(leader, .proposed([Cluster.set(1)]))
        #expect(cluster.run { $0.isApplied([1], on: [leader]) })
        for slot in 0..<3 { for number: UInt64 in 1...5 { cluster.handle(slot, .readRequested(number)) } }
        cluster.handle(1, .readsAbandoned([3]))
        #expect(
            cluster.run {
                $0.members.allSatisfy { $0.released.count { $0.number <= 5 } >= 4 } && $0.members[2].released.count == 6
            })
        for slot in 0..<3 {
            let member = cluster.members[slot]
            #expect(member.released.allSatisfy { $0.index <= member.applied.index })
            #expect(Set(member.released.map(\.number)).count == member.released.count)
            #expect(member.released.contains { $0.number == 3 } == (slot != 1))
            #expect(member.history.contains(1), "the write was acknowledged before the read arrived")
        }
        let survivor = (leader + 1) % 3
        cluster.network = []
        cluster.handle(survivor, .readRequested(7))
        cluster.crash(leader)
        #expect(cluster.run { $0.members[survivor].released.contains { $0.number == 7 } })
    }

    @Test("Members that join a single member later get the payloads that it no longer caches from its log")
    func joiningMembersAreServedFromLogOfSingleVoter() {
        var cluster = Cluster(1, joiners: 2)
        _ = cluster.elect()
        cluster.handle(0, .proposed((1...50).map { Cluster.set($0) }))
        #expect(cluster.run { $0.isApplied(1...50, on: [0]) })
        let next = cluster.members[0].machine.cache.end
        cluster.members[0].machine.cache.reset(next: next)
        for number: UInt64 in 2...3 {
            let change = MembershipChange.add(Cluster.member(number))
            cluster.handle(0, .proposed([MembershipCodec.encode(change, time: 1, request: 1000 + number)]))
        }
        #expect(cluster.run { $0.isApplied(1...50) && $0.isApplied([1002, 1003]) })
        cluster.handle(2, .proposed([Cluster.set(60)]))
        #expect(cluster.run { $0.isApplied([60]) })
        #expect(cluster.members.allSatisfy { $0.configuration.voters.count == 3 && $0.machine.cache.count > 0 })
        #expect(cluster.violations.isEmpty)
    }

    @Test("Membership changes are serialized, and an invalid one gets a response but does not affect the configuration")
    func changesAreSerializedAndInvalidOnesHaveNoEffect() {
        var cluster = Cluster(3, joiners: 2)
        let leader = cluster.elect()
        let follower = (leader + 1) % 3
        var other = Cluster.member(5)
        other.peerURLs = Cluster.member(4).peerURLs
        let changes: [MembershipChange] = [
            .add(Cluster.member(4)), .add(other), .remove(MemberID(9)), .remove(MemberID(4)), .add(Cluster.member(4)),
            .add(other),
        ]
        for (number, change) in changes.enumerated() {
            cluster.handle(follower, .proposed([MembershipCodec.encode(change, time: 1, request: UInt64(number) + 1)]))
        }
        #expect(cluster.run { $0.isApplied(1...6, on: [0, 1, 2]) })
        for slot in 0..<3 {
            #expect(
                cluster.members[slot].membershipErrors == [
                    2: .peerURLExists("http://m4:2380"), 3: .unknownID(MemberID(9)), 5: .idWasRemoved(MemberID(4)),
                ])
            #expect(cluster.members[slot].machine.core.configuration.voters == [1, 2, 3, 5].map { MemberID($0) })
        }
        #expect(cluster.violations.isEmpty, "\(cluster.violations)")
    }

    @Test("The log is pinned during a snapshot transfer and shortly after it, up to a limit")
    func snapshotPinsLogUpToALimit() {
        var policy = LogCompactionPolicy(entriesPerCompaction: 100, retainedEntries: 20, compactedIndex: 0, durable: 0)
        policy.recordStateDurable(upTo: 500)
        policy.snapshotStarted(to: MemberID(2))
        #expect(policy.nextCompaction(committed: 500, at: 0) == nil)
        policy.snapshotFinished(to: MemberID(2), succeeded: true, at: 1000)
        #expect(policy.nextCompaction(committed: 500, at: 30_000) == nil)
        #expect(policy.nextCompaction(committed: 500, at: 31_000) == 480)
        policy.snapshotStarted(to: MemberID(2))
        policy.recordStateDurable(upTo: 900)
        #expect(policy.nextCompaction(committed: 900, at: 40_000) == nil)
        policy.recordStateDurable(upTo: 1500)
        #expect(policy.nextCompaction(committed: 1500, at: 40_000) == 1480, "too many compactions are overdue")
        policy.snapshotFinished(to: MemberID(2), succeeded: false, at: 40_000)
        policy.recordStateDurable(upTo: 1700)
        #expect(policy.nextCompaction(committed: 1700, at: 40_001) == 1680)
        policy.snapshotInstalled(5000)
        #expect(policy.nextCompaction(committed: 5000, at: 50_000) == nil)
    }

    @Test("The log stays pinned for a member that has received a snapshot only while that member makes progress")
    func logStaysPinnedWhileFollowerMakesProgress() {
        let slow = MemberID(2)
        var policy = LogCompactionPolicy(entriesPerCompaction: 1000, retainedEntries: 20, compactedIndex: 0, durable: 0)
        policy.snapshotStarted(to: slow)
        policy.snapshotFinished(to: slow, succeeded: true, at: 0)
        policy.recordStateDurable(upTo: 2000)
        // Acknowledgements are 20 s apart, so a fixed deadline would have expired at the second one.
        for step: UInt64 in 1...20 {
            #expect(
                policy.nextCompaction(committed: 2000, at: step * 20_000, matched: [slow: Index(step * 50)]) == nil,
                "step \(step)")
        }
        #expect(
            policy.nextCompaction(committed: 2000, at: 430_000, matched: [slow: 1000]) == 1980, "30 s without progress")

        policy.snapshotStarted(to: slow)
        policy.snapshotFinished(to: slow, succeeded: true, at: 500_000)
        policy.recordStateDurable(upTo: 4000)
        #expect(policy.nextCompaction(committed: 4000, at: 500_001, matched: [slow: 3979]) == nil)
        #expect(
            policy.nextCompaction(committed: 4000, at: 500_002, matched: [slow: 3980]) == 3980,
            "the member needs none of these entries")
    }

    @Test(
        "A snapshot that outlasts the initial pin limit succeeds once the limit has grown",
        arguments: [500, 3000, 29_000, 32_000])
    func slowSnapshotEventuallyFitsGrowingPinLimit(entriesDuringTransfer: UInt64) {
        let slow = MemberID(2)
        var policy = LogCompactionPolicy(entriesPerCompaction: 100, retainedEntries: 20, compactedIndex: 0, durable: 0)
        var end: UInt64 = 0
        var now: UInt64 = 0
        var compacted: Index = 0
        func isInTime(_ attempts: Int) -> Bool {
            for _ in 0..<attempts {
                let position = Index(end)
                policy.snapshotStarted(to: slow)
                for _ in 0..<entriesDuringTransfer {
                    end = end + 1
                    now = now + 10
                    policy.recordStateDurable(upTo: Index(end))
                    if let target = policy.nextCompaction(committed: Index(end), at: now, matched: [slow: 0]) {
                        compacted = target
                    }
                }
                policy.snapshotFinished(to: slow, succeeded: true, at: now)
                if compacted <= position { return true }
            }
            return false
        }
        #expect(isInTime(12) == (entriesDuringTransfer < 256 * 120))
    }

    @Test("Fewer entries are retained when they are large")
    func fewerLargeEntriesAreRetained() {
        var policy = LogCompactionPolicy(
            entriesPerCompaction: 100_000, bytesPerCompaction: 256 << 20, retainedEntries: 5000,
            retainedBytes: 64 << 20,
            compactedIndex: 0, durable: 0)
        var compacted: UInt64 = 0
        for index: UInt64 in 1...2000 {
            policy.recordAppend(bytes: 1 << 20, upTo: Index(index))
            policy.recordStateDurable(upTo: Index(index))
            if let target = policy.nextCompaction(committed: Index(index), at: 0) {
                #expect(target.value == index - 64)
                compacted = target.value
            }
            #expect(index - compacted <= 256, "mebibytes in the log")
        }
        #expect(compacted > 1700)
    }

    /// Entries have 2 KiB. The second case starts with a log of 200 MiB whose entries have no samples.
    @Test(
        "A sixteenth of a large store is retained, as far as the disk allows", arguments: [0, 102_400] as [UInt64],
        [Int.max, 100 << 20])
    func retainedLogGrowsWithTheStore(initialEntries: UInt64, bytesAllowed: Int) {
        var policy = LogCompactionPolicy(
            entriesPerCompaction: 100_000, compactedIndex: 0, durable: 0, last: Index(initialEntries),
            bytes: Int(initialEntries) << 11)
        policy.stateBytes = 1600 << 20
        policy.bytesAllowed = bytesAllowed
        let retained = UInt64(min(100 << 20, bytesAllowed / 2) >> 11)
        var compacted: UInt64 = 0
        for index in stride(from: initialEntries + 100, through: 300_000, by: 100) {
            policy.recordAppend(bytes: 100 << 11, upTo: Index(index))
            policy.recordStateDurable(upTo: Index(index))
            if let target = policy.nextCompaction(committed: Index(index), at: 0) {
                #expect(index - target.value >= retained)
                compacted = target.value
            }
            #expect(index - compacted <= retained + 10_000)
        }
    }

    @Test("The log size at startup counts, and is compacted once enough new bytes follow it")
    func initialLogSizeCountsTowardsCompaction() {
        var policy = LogCompactionPolicy(
            entriesPerCompaction: 100_000, bytesPerCompaction: 256 << 20, retainedBytes: 64 << 20, compactedIndex: 10,
            durable: 300, last: 310,
            bytes: 300 << 20)
        #expect(policy.nextCompaction(committed: 310, at: 0) == nil)
        for index: UInt64 in 311...373 { policy.recordAppend(bytes: 1 << 20, upTo: Index(index)) }
        policy.recordStateDurable(upTo: 373)
        #expect(policy.nextCompaction(committed: 373, at: 0) == nil)
        policy.recordAppend(bytes: 1 << 20, upTo: 374)
        #expect(policy.nextCompaction(committed: 374, at: 0) == 310)
        policy.recordAppend(bytes: 100 << 20, upTo: 375)
        policy.recordStateDurable(upTo: 375)
        #expect(policy.nextCompaction(committed: 375, at: 0) == nil, "the log holds only 164 MiB")
    }

    @Test("A truncated suffix counts with the size of its replacement")
    func truncatedSuffixIsReplacedInLogSizes() {
        var sizes = LogSizes(bytes: 0, last: 0, bytesPerMark: 10)
        for index: UInt64 in 1...100 { sizes.recordAppend(bytes: 10, upTo: Index(index)) }
        #expect(sizes.lastIndex(followedBy: 100) == 90)
        for index: UInt64 in 51...60 { sizes.recordAppend(bytes: 10, upTo: Index(index)) }
        #expect(sizes.lastIndex(followedBy: 50) == 55 && sizes.lastIndex(followedBy: 100) == 51)
        sizes.compact(from: 0, to: 55)
        #expect(sizes.bytes == 50)
    }

    @Test("A member that lags far behind gets a snapshot and continues from there", arguments: 1...5)
    func laggingMemberCatchesUpFromSnapshot(seed: UInt64) {
        var cluster = Cluster(3, seed: seed, retainedEntries: 10)
        let leader = cluster.elect()
        let slow = (leader + 1) % 3
        cluster.isolated = [cluster.members[slow].id]
        for number: UInt64 in 1...40 {
            let requests = ((number - 1) * 5 + 1)...(number * 5)
            cluster.handle(leader, .proposed(requests.map { Cluster.set($0) }))
            #expect(cluster.run { $0.isApplied(requests, on: [leader]) })
        }
        #expect(cluster.members[leader].compacted.index > 100)
        cluster.isolated = []
        #expect(cluster.run { $0.isApplied(1...200) })
        #expect(cluster.members[slow].compacted.index > 100)
        cluster.handle(slow, .proposed([Cluster.set(500)]))
        #expect(cluster.run { $0.isApplied([500]) })
        #expect(cluster.violations.isEmpty)
    }
}
