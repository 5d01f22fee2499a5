import Raft
import TestSupport
import Testing

@Suite("Raft thesis figure 3.2: safety of a simulated cluster under faults")
struct ClusterTests {
    @Test(
        "Safety and liveness hold under loss, duplication, delay, partitions, crashes, changes, transfers, snapshots and reads"
    )
    func safetyAndLivenessHoldUnderRandomFaults() {
        for seed in Soak.seeds(60, soak: 300) {
            let cluster = runScenario(seed)
            #expect(cluster.violations.isEmpty, "seed \(seed)")
            if !cluster.violations.isEmpty { return }
        }
    }

    @Test("The same seed gives the same history")
    func sameSeedProducesSameHistory() {
        for seed in [3, 14, 15] as [UInt64] {
            let first = runScenario(seed)
            let second = runScenario(seed)
            #expect(
                first.history == second.history && first.steps == second.steps
                    && first.readsReleased == second.readsReleased)
        }
    }

    @Test("The random scenarios exercise snapshots, reads, membership changes and elections")
    func scenariosCoverSnapshotsReadsChangesAndElections() {
        let clusters = (1...50).map { runScenario($0) }
        #expect(clusters.reduce(0) { $0 + $1.snapshotsInstalled } > 40)
        #expect(clusters.reduce(0) { $0 + $1.readsReleased } > 400)
        #expect(clusters.reduce(0) { $0 + $1.leaders.count } > 120)
        let changes = clusters.reduce(0) { $0 + $1.history.filter { $0.change != nil }.count }
        #expect(changes > 150)
    }

    @Test("A stale or empty disk may violate safety but crashes no member")
    func lostOrStaleDiskDoesNotCrashAnyMember() {
        for seed in Soak.seeds(20, soak: 60) {
            let cluster = SmallCluster(seed: seed, voters: 3)
            cluster.checksSafety = false
            var chaos = Chaos(cluster: cluster)
            for _ in 0..<60 {
                chaos.injectNextEvent()
                if cluster.generator.once(in: 8) { chaos.loseDisk() }
            }
        }
    }

    func runScenario(_ seed: UInt64) -> SmallCluster {
        var generator = SeededGenerator(seed: seed &* 31)
        let voters = Int.random(in: 1...5, using: &generator)
        let settings = CoreSettings(
            maxEntriesPerMessage: Int.random(in: 1...4, using: &generator),
            maxInflightEntries: Int.random(in: 4...12, using: &generator), preVote: !generator.once(in: 5),
            checkQuorum: !generator.once(in: 5))
        let cluster = SmallCluster(seed: seed, voters: voters, spares: 3, settings: settings)
        var chaos = Chaos(cluster: cluster)
        for _ in 0..<80 where cluster.violations.isEmpty { chaos.injectNextEvent() }
        cluster.heal()
        cluster.checkLiveness(within: 60_000)
        cluster.checkLogs()
        return cluster
    }
}

/// Injects random faults and workload into a cluster.
struct Chaos {
    let cluster: SmallCluster
    private var nextSpare: UInt64

    init(cluster: SmallCluster) {
        self.cluster = cluster
        nextSpare = cluster.members.first { $0.disk.entries.isEmpty }?.id.value ?? 99
    }

    mutating func injectNextEvent() {
        let randomMember = cluster.members[randomInt(cluster.members.count)].id
        switch randomInt(26) {
        case 0: crash(randomMember)
        case 1, 2: for member in cluster.members where cluster.generator.once(in: 2) { cluster.start(member.id) }
        case 3: partition()
        case 4, 5: cluster.blockedLinks.removeAll()
        case 6: randomizeFaults()
        case 7: proposeChange()
        case 8:
            cluster.deliver(
                .transferLeadership(to: randomInt(2) == 0 ? nil : randomMember), to: cluster.leader ?? randomMember)
        case 9, 14, 15:
            for member in cluster.members { cluster.compactLog(of: member.id, leaving: UInt64(randomInt(4))) }
        case 10: cluster.members[cluster.slot(randomMember)].pausedUntil = cluster.now + UInt64(randomInt(3000))
        case 11:
            for member in cluster.members where randomInt(3) == 0 {
                cluster.deliver(.linkLost(randomMember), to: member.id)
            }
        case 12:
            for member in cluster.members where randomInt(3) == 0 {
                cluster.deliver(.memberDown(randomMember), to: member.id)
            }
        case 13: cluster.deliver(.campaign, to: randomMember)
        case 24:
            cluster.members[cluster.slot(randomInt(2) == 0 ? cluster.leader ?? randomMember : randomMember)].isFull =
                true
        case 25: for member in cluster.members { cluster.members[cluster.slot(member.id)].isFull = randomInt(8) == 0 }
        default: runWorkload()
        }
        cluster.run(milliseconds: UInt64(randomInt(randomInt(6) == 0 ? 2500 : 150)))
        if randomInt(10) == 0 { cluster.checkLogs() }
    }

    /// Restarts a member with an empty disk, or with the newest part of its log missing.
    mutating func loseDisk() {
        let slot = randomInt(cluster.members.count)
        let id = cluster.members[slot].id
        cluster.crash(id)
        let disk = cluster.members[slot].disk
        if randomInt(2) == 0 {
            cluster.members[slot].disk = TestDisk()
        } else if disk.last.index > disk.compacted.index {
            let from = Index(disk.last.index.value - UInt64(randomInt(disk.entries.count)))
            cluster.members[slot].disk.truncate(from: from)
            cluster.members[slot].disk.hardState = HardState(term: cluster.members[slot].disk.last.term)
            cluster.members[slot].disk.applied = min(disk.applied, from.previous)
        }
        cluster.start(id)
    }

    private func randomInt(_ count: Int) -> Int { Int.random(in: 0..<count, using: &cluster.generator) }

    private func runWorkload() {
        for _ in 0..<randomInt(6) {
            let member = randomInt(3) > 0 ? cluster.leader : nil
            let target = member ?? cluster.members[randomInt(cluster.members.count)].id
            if randomInt(3) < 2 { cluster.read(at: target) }
            cluster.deliver(.proposed(Array(repeating: nil, count: randomInt(6))), to: target)
            cluster.run(milliseconds: UInt64(randomInt(8)))
        }
    }

    private func crash(_ id: MemberID) {
        let victim = randomInt(2) == 0 ? cluster.leader ?? id : id
        cluster.crash(victim)
        guard randomInt(3) > 0 else { return }
        for member in cluster.members where member.id != victim {
            cluster.deliverLater(.memberDown(victim), to: member.id, within: 30)
        }
    }

    private func partition() {
        let style = randomInt(3)
        for from in cluster.members {
            for to in cluster.members where from.id != to.id {
                let isCut =
                    switch style {
                    case 0: randomInt(4) == 0
                    case 1: from.id == cluster.leader || to.id == cluster.leader
                    default: from.id.value % 2 != to.id.value % 2
                    }
                if isCut { cluster.blockedLinks.insert([from.id, to.id]) }
            }
        }
    }

    private func randomizeFaults() {
        cluster.faults.lossOneIn = [0, 0, 20, 5][randomInt(4)]
        cluster.faults.duplicationOneIn = [0, 10, 3][randomInt(3)]
        cluster.faults.longDelayOneIn = [0, 0, 30][randomInt(3)]
        cluster.faults.maxDelay = [0, 3, 30, 200][randomInt(4)]
        cluster.faults.maxDiskDelay = [0, 50, 400, 2000][randomInt(4)]
        cluster.faults.snapshotFailsOneIn = [0, 3][randomInt(2)]
    }

    private mutating func proposeChange() {
        guard let leader = cluster.leader, let configuration = cluster[leader].core?.configuration else { return }
        let members = configuration.voters + configuration.learners
        let change: ConfigurationChange
        switch randomInt(4) {
        case 0 where nextSpare <= UInt64(cluster.members.count):
            change = randomInt(2) == 0 ? .addLearner(MemberID(nextSpare)) : .addVoter(MemberID(nextSpare))
        case 1 where !configuration.learners.isEmpty: change = .addVoter(configuration.learners[0])
        case 2: change = .remove(members[randomInt(members.count)])
        default: change = .addVoter(members[randomInt(members.count)])
        }
        let before = cluster[leader].core?.last.index
        cluster.deliver(.proposed([change]), to: leader)
        let isAppended = cluster[leader].core?.last.index != before
        if isAppended, !members.contains(MemberID(nextSpare)),
            cluster[leader].core?.configuration.contains(MemberID(nextSpare)) == true
        {
            nextSpare += 1
        }
    }
}
