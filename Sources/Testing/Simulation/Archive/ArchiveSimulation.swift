import Archiving
import Codec
import HistoryStore
import Members
import Raft
import StateStore
import StorageFiles

/// The fate of a cluster and its archive in an `ArchiveSimulation`, besides crashes and failing requests.
package enum ArchiveScenario: CaseIterable, Sendable {
    /// Nothing else happens.
    case undisturbed
    /// All volumes are put back to an earlier copy, and the cluster writes less than it had before, or nothing.
    case oldVolumes
    /// Like `oldVolumes`, but the cluster writes more than it had before.
    case overtakingOldVolumes
    /// The archive is pruned, and then either of the last two happens.
    case oldVolumesAfterPruning
    /// A copy of all volumes runs beside the original.
    case clone
    /// Like `clone`, and both end their segments at the same indexes, so that the files have the same names.
    case cloneInStep
    case emptiedArchive
    /// All volumes are lost, and the members start empty with the same flags.
    case emptyStart
    /// One member goes on alone with `--force-new-cluster`.
    case forcedNewCluster
}

/// A simulation of the histories that can meet in one archive. `World` cannot have them, because its checkers assume
/// one log.
///
/// The archivers, the state machines and the stores are the real ones. It runs on one thread, and is determined by its
/// scenario, its storage and one seed.
package final class ArchiveSimulation {
    /// The result of one run.
    package struct Outcome: Sendable {
        package let violation: Violation?
        /// Event counts by name.
        package let counts: [String: Int]
        /// A line for each notable event.
        package let trace: [String]
    }

    let scenario: ArchiveScenario
    let archive: SimulatedArchive
    /// The clusters that have not been destroyed.
    private(set) var clusters: [ScriptedCluster] = []
    private(set) var safety = ArchiveSafety()
    private let disk: SimulatedDisk
    private let settings: HistorySettings
    private let memberCount: Int
    private var random: SimulatedRandom
    /// The share of requests to the archive that fail.
    private var failurePercent: Double
    /// In nanoseconds since the start.
    private var now = HistorySettings.second
    private var volumeCount = 0
    private var jobCount = 0
    /// The files that the running job has put into the archive, and has torn.
    private var storedPaths: [String] = []
    private var tornPaths: [String] = []
    /// The log from which each name of a segment was first made.
    private var closedSegments: [HistoryFile: ArraySlice<LogEntry>] = [:]
    private var counts: [String: Int] = [:]
    private var trace: [String] = []

    private init(_ scenario: ArchiveScenario, _ storage: ArchiveStorage, seed: UInt64) {
        var random = SimulatedRandom(seed: seed)
        // Each scenario gets other settings from the same seed.
        for _ in ArchiveScenario.allCases.prefix(while: { $0 != scenario }) { random = random.fork() }
        var settings = HistorySettings(retention: random.pick([0, 30, 3600]) * HistorySettings.second)
        settings.archiveInterval = 6 * HistorySettings.second
        // A short retention also gives the archive a base snapshot every few seconds.
        if random.happens(40) || scenario == .oldVolumesAfterPruning {
            settings.archiveRetention = 24 * HistorySettings.second
        }
        self.scenario = scenario
        self.settings = storage.applied(to: settings)
        memberCount = random.pick([1, 1, 2, 3])
        failurePercent = random.pick([0, 15, 30])
        disk = SimulatedDisk(seed: random.next())
        archive = storage.makeArchive(seed: random.next())
        self.random = random
    }

    package static func run(_ scenario: ArchiveScenario, on storage: ArchiveStorage, seed: UInt64) -> Outcome {
        let simulation = ArchiveSimulation(scenario, storage, seed: seed)
        let files = ObservedFiles()
        files.didStore = { [unowned simulation] in simulation.storedPaths.append($0) }
        files.didRemove = { [unowned simulation] in simulation.safety.removed($0) }
        simulation.archive.bucket?.observe = { [unowned simulation] fault, path in
            simulation.count(fault.rawValue)
            if fault == .tornUpload { simulation.tornPaths.append(path) }
        }
        var violation: Violation?
        FileSystem.$simulated.withValue(files) {
            defer { simulation.destroyClusters() }
            do {
                try simulation.play()
                try simulation.settle()
                try simulation.checkEnd()
            } catch {
                violation = error as? Violation ?? Violation("simulation", "\(error)")
            }
        }
        return Outcome(violation: violation, counts: simulation.counts, trace: simulation.trace)
    }

    func count(_ name: String) { counts[name, default: 0] += 1 }

    func note(_ text: String) { trace.append("\(now / 1_000_000) ms: \(text)") }

    /// Each reading is later than the one before.
    private func readClock() -> ArchiverTime {
        now += 1000
        return ArchiverTime(monotonic: MonotonicTime(now), wall: World.wallClockStart + now)
    }

    // MARK: Scenarios

    private func play() throws {
        note("\(memberCount) members, \(failurePercent) % failures, \(settings)")
        let original = try bootstrap()
        try run(seconds: 4...10)
        switch scenario {
        case .undisturbed: try run(seconds: 10...20)
        case .oldVolumes, .overtakingOldVolumes, .oldVolumesAfterPruning: try putBackVolumes(of: original)
        case .clone:
            try launch(copyOf: original.log, original.members.map { $0.snapshot() })
            try run(seconds: 4...14)
        case .cloneInStep: try runCloneInStep(with: original)
        case .emptiedArchive:
            try run(seconds: 4...10)
            note("the archive is emptied")
            try FileOperations.remove(archive.directory(of: original.timeline))
            try run(seconds: 0...10, isWriting: random.happens(70))
        case .emptyStart:
            try archiveEverything()
            destroyClusters()
            try bootstrap()
            try run(seconds: 4...12)
        case .forcedNewCluster:
            try force(original)
            try run(seconds: 6...14)
        }
    }

    @discardableResult
    private func bootstrap() throws -> ScriptedCluster {
        let members = (1...memberCount).map { number in
            let origin = number == 1 || random.happens(70) ? Identity.bootstrapOrigin : Identity.joinedOrigin
            let identity = Identity(member: MemberID(UInt64(number)), cluster: World.cluster, origin: origin)
            return ScriptedMember(identity, on: makeVolume())
        }
        let cluster = ScriptedCluster(log: [], members: members)
        for member in members { cluster.fork(.add(World.member(member.identity.member))) }
        cluster.elect()
        cluster.write(at: readClock().wall)
        try launch(cluster)
        return cluster
    }

    private func putBackVolumes(of original: ScriptedCluster) throws {
        let log = original.log
        let snapshots = original.members.map { $0.snapshot() }
        try run(seconds: scenario == .oldVolumesAfterPruning ? 24...32 : 5...10)
        if random.happens(50) { try archiveEverything() }
        if scenario == .oldVolumesAfterPruning { prune(original.timeline) }
        destroyClusters()
        let cluster = try launch(copyOf: log, snapshots)
        let lost = original.log.count - log.count
        let overtakes = scenario == .overtakingOldVolumes || scenario == .oldVolumesAfterPruning && random.happens(70)
        guard overtakes else {
            for _ in 0..<random.pick([0, lost / 2]) { cluster.write(at: readClock().wall) }
            return try run(seconds: 2...8, isWriting: false)
        }
        // At once, the log is past the archive before the first listing.
        if random.happens(50) { for _ in 0...lost { cluster.write(at: readClock().wall) } }
        while cluster.log.count <= original.log.count { try run(seconds: 1...1) }
        try run(seconds: 6...12)
    }

    private func runCloneInStep(with original: ScriptedCluster) throws {
        try archiveEverything()
        try launch(copyOf: original.log, original.members.map { $0.snapshot() })
        for _ in 0..<random.within(1...3) {
            let writes = random.within(1...3)
            for cluster in clusters {
                for _ in 0..<writes { cluster.write(at: readClock().wall) }
                for member in cluster.members {
                    try member.apply(cluster.log)
                    member.process?.writer.endSegment()
                }
            }
            try run(seconds: 1...4, isWriting: false)
        }
    }

    private func force(_ original: ScriptedCluster) throws {
        let survivor = original.members[0]
        if survivor.process == nil { try start(survivor, of: original) }
        try survivor.apply(original.log)
        destroyClusters()
        let cluster = ScriptedCluster(log: original.log, members: [survivor])
        cluster.fork(.update(survivor.identity.member, peerURLs: ["http://forced:2380"]))
        cluster.elect()
        cluster.write(at: readClock().wall)
        clusters = [cluster]
        try start(survivor, of: cluster, isForcing: true)
    }

    /// Prunes with the shortest retention that `etcliteutl prune` accepts.
    private func prune(_ timeline: Timeline) {
        do throws(StorageError) {
            let pruning = try ArchivePruning(
                archive.open(timeline), retention: HistorySettings.second, now: readClock().wall)
            try pruning.removeFiles(from: ArchiveSource(archive.bucket))
            note("pruned \(pruning.files.map(\.name))")
            if !pruning.files.isEmpty { count("archives pruned by command") }
        } catch {
            note("etcliteutl prune: \(error)")
        }
    }

    // MARK: Processes

    private func makeVolume() -> String {
        volumeCount += 1
        return "/sim/volume\(volumeCount)"
    }

    @discardableResult
    private func launch(copyOf log: [LogEntry], _ snapshots: [ScriptedMember.Snapshot]) throws -> ScriptedCluster {
        let cluster = ScriptedCluster(log: log, members: try snapshots.map { try ScriptedMember($0, on: makeVolume()) })
        try launch(cluster)
        return cluster
    }

    private func launch(_ cluster: ScriptedCluster) throws {
        note("a cluster starts at index \(cluster.log.count) on \(cluster.members.map(\.volume))")
        clusters.append(cluster)
        for member in cluster.members { try start(member, of: cluster) }
    }

    private func start(_ member: ScriptedMember, of cluster: ScriptedCluster, isForcing: Bool = false) throws {
        note("\(member.volume) starts")
        member.process = try ScriptedProcess(member, settings, archive, isForcing: isForcing)
        member.process?.archiver.mailbox.recordCaughtUp(at: UInt64(cluster.log.count))
    }

    private func stop(_ member: ScriptedMember, losingPower: Bool) {
        note("\(member.volume) \(losingPower ? "loses power" : "is killed")")
        if losingPower { disk.crash(member.volume, seed: random.next()) } else { disk.kill(member.volume) }
        member.process = nil
    }

    private func destroyClusters() {
        for member in clusters.flatMap(\.members) { stop(member, losingPower: false) }
        clusters = []
    }

    private var members: [(member: ScriptedMember, cluster: ScriptedCluster)] {
        clusters.flatMap { cluster in cluster.members.map { ($0, cluster) } }
    }

    // MARK: Steps

    /// Lets the members write, step, work and crash in random order.
    private func run(seconds: ClosedRange<UInt64>, isWriting: Bool = true) throws {
        for _ in 0..<random.within(seconds) {
            for cluster in clusters where isWriting && random.happens(70) {
                if random.happens(10) { cluster.elect() }
                for _ in 0..<random.within(1...2) { cluster.write(at: readClock().wall) }
            }
            for _ in 0..<3 {
                now += HistorySettings.second / 3
                for (member, cluster) in random.shuffled(members) { try act(member, of: cluster) }
            }
        }
    }

    private func act(_ member: ScriptedMember, of cluster: ScriptedCluster) throws {
        guard member.process != nil else {
            if random.happens(30) { try start(member, of: cluster) }
            return
        }
        if random.happens(2) {
            count("crashes")
            return stop(member, losingPower: random.happens(60))
        }
        if random.happens(40) { try member.apply(cluster.log) }
        try step(member, of: cluster)
        while let waiting = member.process?.jobs.count, waiting > 0, random.happens(70) {
            try runJob(at: random.below(waiting), of: member, cluster)
        }
    }

    private func step(_ member: ScriptedMember, of cluster: ScriptedCluster) throws {
        guard let process = member.process else { return }
        for peer in cluster.members where peer !== member {
            guard let reports = peer.process?.archiver.mailbox.outgoing else { continue }
            process.archiver.mailbox.receive(
                StateReport(status: .serving, digests: [], archives: reports), from: peer.identity.member)
        }
        let mailbox: ArchiveMailbox = process.archiver.mailbox
        if let request = mailbox.catchUpRequest { mailbox.answer(request, caughtUpAt: UInt64(cluster.log.count)) }
        let (work, events) = process.step(at: readClock())
        for event in events { try observe(event, of: member, cluster) }
        for work in work {
            jobCount += 1
            let job = ScriptedProcess.Job(number: jobCount, work: work)
            try safety.started(job, beside: process.jobs)
            process.jobs.append(job)
        }
    }

    private func observe(_ event: ArchiverEvent, of member: ScriptedMember, _ cluster: ScriptedCluster)
        throws(Violation)
    {
        note("\(member.volume): \(event.text ?? "\(event)")")
        switch event {
        case .segmentClosed(let file):
            let log = cluster.log.prefix(Int(file.end))
            if closedSegments[file, default: log] != log { count("segments with a taken name") }
            closedSegments[file] = closedSegments[file] ?? log
        case .archiveEmptied, .remoteEmptied: count("emptied archives noticed")
        case .setAside(let path, let reason): throw Violation("history files", "\(path): \(reason)")
        default: break
        }
    }

    private func runJob(at offset: Int, of member: ScriptedMember, _ cluster: ScriptedCluster) throws {
        guard let job = member.process?.jobs.remove(at: offset) else { return }
        let isDirectory = archive.bucket == nil
        archive.bucket?.failurePercent = failurePercent
        let isFull = isDirectory && random.happens(failurePercent / 2)
        disk.setFull(SimulatedArchiver.volume, isFull)
        job.work.run()
        disk.setFull(SimulatedArchiver.volume, false)
        archive.bucket?.failurePercent = 0
        defer {
            storedPaths = []
            tornPaths = []
        }
        for path in storedPaths { try checkStored(path, by: job, of: member, cluster) }
        // A network file system can lose the end of a file whose writer dies.
        if isDirectory, let path = storedPaths.last, path.hasSuffix(".zst"), random.happens(failurePercent / 3) {
            let bytes = SimulatedDisk.files.read(path, 0, random.below(FileOperations.size(path) ?? 0)) ?? []
            guard SimulatedDisk.files.remove(path), SimulatedDisk.files.append(path, bytes) else {
                throw Violation("simulation", "cannot truncate \(path)")
            }
            count(SimulatedBucket.Fault.tornUpload.rawValue)
            tornPaths.append(path)
            stop(member, losingPower: false)
        }
        for path in tornPaths {
            note("\(path) is torn")
            safety.tore(path)
        }
    }

    private func checkStored(
        _ path: String, by job: ScriptedProcess.Job, of member: ScriptedMember, _ cluster: ScriptedCluster
    ) throws(Violation) {
        let directory = FileOperations.directoryOf(path)
        let name = String(path.dropFirst(directory.count + 1))
        if let record = RemoteRecord(name: name) {
            note("\(member.volume) adds \(name)")
            if case .seen = record { count("timelines replaced") }
            if case .disputed = record {
                count("timelines disputed")
                guard safety.hasFiles(foreignTo: cluster) else { throw Violation("dispute", "\(name) has no cause") }
            }
            return try safety.stored(record, beganEmpty: scenario != .forcedNewCluster)
        }
        guard let file = HistoryFile(name: name), let timeline = file.prefix ?? Archive.timeline(of: directory) else {
            return
        }
        note("\(member.volume) stores \(path)")
        if safety.isTorn(path) { count("torn files replaced") }
        // A clone may have added its files since the last listing.
        let mayContradict = clusters.count > 1
        try safety.stored(file, at: path, in: timeline, from: cluster.log, mayContradict: mayContradict)
        if archive.bucket != nil { try safety.uploaded(to: timeline, by: job.number) }
    }

    // MARK: Without faults

    /// Lets the members archive all their entries, and list the archive afterwards.
    private func archiveEverything() throws {
        let percent = failurePercent
        failurePercent = 0
        defer { failurePercent = percent }
        for (member, cluster) in members {
            if member.process == nil { try start(member, of: cluster) }
            try member.apply(cluster.log)
            member.process?.writer.endSegment()
        }
        try runUntilIdle()
        // Past each back-off, and past the wait for a peer.
        now += 31 * HistorySettings.second
        try runUntilIdle()
    }

    /// Ends the faults, and goes on until each member has listed an archive that no longer changes.
    private func settle() throws {
        note("the faults end")
        failurePercent = 0
        try archiveEverything()
        for _ in 0..<20 {
            let before = safety.changes
            now += 200 * HistorySettings.second
            try runUntilIdle()
            if safety.changes == before { return }
        }
        throw Violation("restorable archive", "the archive never stops changing")
    }

    private func runUntilIdle() throws {
        var idleRounds = 0
        for _ in 0..<300 {
            now += HistorySettings.stepInterval
            idleRounds += 1
            for (member, cluster) in random.shuffled(members) {
                try step(member, of: cluster)
                while let waiting = member.process?.jobs.count, waiting > 0 {
                    try runJob(at: random.below(waiting), of: member, cluster)
                    idleRounds = 0
                }
            }
            // One step may only end a segment, and the next one close it.
            if idleRounds == 2 { return }
        }
        throw Violation("restorable archive", "the archivers never finish")
    }
}
