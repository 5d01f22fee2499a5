import HistoryStore
import Raft

/// The parameters of a run: sizes, speeds and enabled faults. They are drawn once from the seed, so that each seed
/// explores a different corner (swarm testing).
package struct SimulationSettings: Sendable {
    package var members = 3
    /// Whether a learner joins at the start, and stays one until the calm phase. Never drawn from the seed.
    package var keepsLearner = false
    package var formatChange: FormatChange = .never
    package var core = CoreSettings()
    /// In microseconds, like all durations here unless stated otherwise.
    package var networkDelay: ClosedRange<UInt64> = 100...2_000
    /// Whether messages between two members arrive in order, as on one connection. Stragglers and duplicates are
    /// exempt.
    package var keepsOrder = true
    package var lossPercent = 0.0
    package var duplicationPercent = 0.0
    /// The bandwidth of a link for entries and forwarded proposals, which queue; short messages overtake them. Nil
    /// means unlimited.
    package var bytesPerSecond: UInt64?
    /// The share of messages that are delayed much longer than the others.
    package var stragglerPercent = 0.0
    package var fsync: ClosedRange<UInt64> = 200...5_000
    /// The transfer time of a snapshot.
    package var snapshotTime: ClosedRange<UInt64> = 10_000...2_000_000
    package var applyDelay: ClosedRange<UInt64> = 20...2_000
    /// The deviation of each host's clock speed, in thousandths.
    package var clockSkews: [Int64] = []
    package var clients = 4
    package var thinkTime: ClosedRange<UInt64> = 1_000...2_000_000
    package var requestTimeout: UInt64 = 3_000_000
    /// The numbers of clients that watch, hold leases and write keys with a TTL, in addition to `clients`.
    package var v3Watchers = 2
    package var v2Watchers = 2
    package var leaseHolders = 2
    package var ttlWriters = 1
    /// The number of `ReadIndexClient`s.
    package var indexReaders = 0
    package var checkpointsLeases = false
    package var keys = 4
    package var maxValueBytes = 64
    /// The size of the log's WAL in frames.
    package var logFrames = 256
    package var entriesBetweenCompactions: UInt64 = 200
    package var entriesKept: UInt64 = 50
    /// A small value for `ReplicaSettings.maxForwardsPerIncarnation`, so that a run reaches it. Nil keeps the default.
    package var maxForwardsPerIncarnation: UInt64?
    /// Nil turns the history and the archive off. See `enableHistory`.
    package var history: HistorySettings?
    private(set) var archiveStorage = ArchiveStorage.directory
    /// The time between two faults.
    package var faultPause: ClosedRange<UInt64> = 500_000...20_000_000
    package var faults: [FaultKind] = []
    /// The index of an initial member whose state is made to diverge. Never drawn from the seed.
    package var divergingHost: Int?
    /// Never drawn from the seed.
    package var plantedBug: PlantedBug?
    /// The length of quiet periods, which have no faults and few requests; nil disables them. `busy` is the time
    /// between them.
    package var quiet: ClosedRange<UInt64>?
    package var busy: ClosedRange<UInt64> = 30_000_000...240_000_000
    package var safetyPhase: UInt64 = 300_000_000
    package var livenessPhase: UInt64 = 120_000_000
    /// The faults that are injected one by one after the cluster has recovered, and stay until all operations have
    /// completed.
    package var lastingFaults: [LastingFault] = []

    package init() {}

    /// The settings of an ordinary cluster that suffers only these faults, one after the other.
    package init(faults: [FaultKind]) {
        self.faults = faults
        faultPause = 30_000_000...40_000_000
        safetyPhase = 3_600_000_000
    }

    /// Whether a healthy majority must make progress. That cannot be guaranteed if messages and disks are slower than
    /// the election timeout, or if members can disrupt each other.
    var guaranteesProgress: Bool {
        core.preVote && core.checkQuorum && lossPercent <= 1 && stragglerPercent == 0
            && 2 * networkDelay.upperBound + 2 * fsync.upperBound <= core.electionMilliseconds * 1000
    }

    /// A one-line summary of the settings that determine whether elections can complete.
    var text: String {
        func milliseconds(_ range: ClosedRange<UInt64>) -> String {
            "\(Double(range.lowerBound) / 1000)-\(Double(range.upperBound) / 1000) ms"
        }
        return
            "\(members) members, heartbeat \(core.heartbeatMilliseconds) ms, election \(core.electionMilliseconds) ms, "
            + "\(core.preVote ? "" : "no pre-vote, ")\(core.checkQuorum ? "" : "no check-quorum, ")fsync \(milliseconds(fsync)), "
            + "network \(milliseconds(networkDelay)), \(bytesPerSecond.map { "\($0 / 1_000_000) MB/s, " } ?? "")lost \(lossPercent) %, duplicated \(duplicationPercent) %, late \(stragglerPercent) %"
    }

    package init(drawnFrom random: inout SimulatedRandom) {
        members = random.pick([1, 2, 3, 3, 3, 3, 3, 3, 4, 5, 5, 5, 7])
        let heartbeat = random.pick([20, 50, 100, 100, 100])
        core = CoreSettings(
            heartbeatMilliseconds: UInt64(heartbeat),
            electionMilliseconds: UInt64(heartbeat * random.pick([5, 10, 10])),
            maxEntriesPerMessage: random.pick([1, 3, 16, 512]), maxInflightEntries: random.pick([512, 600, 8192]),
            preVote: !random.happens(10), checkQuorum: !random.happens(10))
        networkDelay = random.pick([50...200, 100...2_000, 100...2_000, 1_000...20_000, 100...200_000])
        keepsOrder = random.happens(75)
        if random.happens(50) { lossPercent = random.pick([0.1, 1, 5, 20]) }
        if random.happens(50) { duplicationPercent = random.pick([0.1, 1, 5, 20]) }
        if random.happens(30) { stragglerPercent = random.pick([0.1, 1, 5]) }
        fsync = random.pick([50...100, 200...5_000, 200...5_000, 1_000...50_000, 100...300_000])
        applyDelay = random.pick([5...10, 20...2_000, 100...100_000])
        let skew: Int64 = random.pick([0, 1, 20, 100])
        clockSkews = (0..<16).map { _ in Int64(random.below(UInt64(2 * skew + 1))) - skew }
        clients = random.pick([1, 2, 4, 4, 8])
        thinkTime = random.pick([500...20_000, 1_000...1_000_000, 1_000...4_000_000, 1_000...10_000_000])
        requestTimeout = random.pick([500_000, 3_000_000, 7_000_000])
        keys = random.pick([1, 2, 4, 8])
        maxValueBytes = random.pick([16, 64, 64, 3_000])
        entriesBetweenCompactions = random.pick([5, 30, 200, 10_000])
        entriesKept = random.pick([0, 1, 10, 100])
        faultPause = random.pick([
            50_000...2_000_000, 500_000...10_000_000, 500_000...20_000_000, 5_000_000...60_000_000,
        ])
        logFrames = random.pick([80, 80, 128, 128, 256, 256, 512, 2048])
        faults = FaultKind.allCases.filter { _ in random.happens(50) }
        // A fast client would otherwise produce more history than the checkers can order in reasonable time.
        safetyPhase =
            thinkTime.upperBound <= 20_000
            ? 30_000_000 : thinkTime.upperBound <= 1_000_000 ? 300_000_000 : 1_200_000_000
        if thinkTime.upperBound > 20_000, heartbeat == 100, members <= 5, random.happens(25) {
            quiet = 600_000_000...3_600_000_000
            safetyPhase = 7_200_000_000
        } else if random.happens(10) {
            bytesPerSecond = random.pick([1_000_000, 3_000_000, 20_000_000])
            maxValueBytes = random.pick([100_000, 1_200_000])
            clients = min(clients, 2)
            thinkTime = 1_000...4_000_000
            requestTimeout = 7_000_000
            safetyPhase = 300_000_000
        }
        if random.happens(15) { snapshotTime = 5_000_000...20_000_000 }
        if random.happens(25) { maxForwardsPerIncarnation = random.pick([2, 10, 100]) }
        v3Watchers = random.pick([1, 2, 4])
        v2Watchers = random.pick([0, 1, 2])
        leaseHolders = random.pick([0, 1, 2, 4])
        checkpointsLeases = random.happens(40)
        // A quarter of the runs, because recording makes a run slower.
        if random.happens(25), bytesPerSecond == nil {
            enableHistory(
                retention: safetyPhase / 8 * random.pick([0, 1, 100]),
                archiveInterval: safetyPhase / random.pick([10, 30]),
                maxBytes: random.pick([nil, nil, 300_000, 2_000_000]))
            let archiveRetention = Int64(safetyPhase / 8 * random.pick([0, 1, 1, 2])) * 1000
            history?.archiveRetention = archiveRetention
        }
        ttlWriters = random.pick([0, 1, 2])
        // Without these two, a sick member can disrupt the others.
        if core.preVote, core.checkQuorum { lastingFaults = Array(random.shuffled(LastingFault.allCases).prefix(2)) }
        indexReaders = random.pick([0, 1, 1])
        archiveStorage = random.pick([.directory, .directory, .directory, .bucket, .bucket, .writeOnceBucket])
        history = history.map(archiveStorage.applied)
        formatChange = random.pick([.never, .atStart, .atStart, .byOperator, .byOperator])
    }

    /// Makes all members record their history and feed one archive.
    package mutating func enableHistory(
        retention: UInt64, archiveInterval: UInt64, maxBytes: Int? = nil, storage: ArchiveStorage = .directory
    ) {
        archiveStorage = storage
        var settings = HistorySettings(retention: Int64(retention) * 1000)
        settings.archiveInterval = Int64(archiveInterval) * 1000
        settings.maxBytes = maxBytes
        history = storage.applied(to: settings)
    }
}

/// How the cluster, which starts in format 1, gets format 2.
package enum FormatChange: Sendable {
    case never
    /// By itself. In the other cases, the members call themselves release 1.4.
    case atStart
    /// The operator finalizes it at some point among the faults.
    case byOperator
}

/// The faults that the simulator injects. The case names are the values of `--faults`.
package enum FaultKind: Int, CaseIterable, Sendable {
    /// The process dies; its host keeps running.
    case kill
    /// The host loses power.
    case crash
    /// The host loses power during a write.
    case crashInWrite
    case crashAll
    case pause
    case partitionHalves
    case partitionOneWay
    case partitionRing
    case leaderAlone
    case linkLost
    case lossyNetwork
    case slowDisk
    case fullDisk
    case failedWrite
    case clockJump
    case transfer
    case membership
    case lostDisk
    case removedReturns
    case flippedBit
    case interruptedSnapshots
    case oldDisk
    /// The leader's disk is full, for long enough that another member must take over.
    case fullLeader
    /// All disks become full, then recover one by one.
    case allFull
    /// A power or network failure that leaves the member's connections open.
    case silentDeath
    /// An outside reader keeps a transaction open, which blocks checkpoints.
    case longReader
    /// The process is killed and one of its WAL files is deleted.
    case deletedWAL
    /// The process hands over the leadership, if it has it, and exits.
    case shutdown
    /// A page of the state database gets back an earlier version, whose checksum is valid.
    case lostPageWrite
    /// Like `lostPageWrite`, and the new version has overwritten another page.
    case misdirectedPageWrite
    /// No write to the log, to the state database or to either returns.
    case hungDisk
    /// Messages between the leader and the other voters take seconds, so it hears old news after it was replaced. The
    /// learners are on its side.
    case lateLeader
}
