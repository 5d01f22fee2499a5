import Foundation
import Synchronization
import TestSupport

/// A running three-member cluster on small disks, with ordinary clients, against which fault scenarios run singly or
/// together.
///
/// `@unchecked Sendable`: client scenarios run on their own threads and use `ports` and the probe. Members are accessed
/// only by the thread that runs the scenarios, which also executes the single member scenario.
final class FaultHarness: @unchecked Sendable {
    /// The size of the faults and the tolerated disruption.
    struct Scale: Sendable {
        /// The duration of a fault that has no natural end.
        var seconds = Soak.isEnabled ? 4.0 : 2.0
        /// The number of keys that are listed and expire together.
        var keys = Soak.count(600, soak: 6000)
        /// The longest time that clients of an unaffected member may wait for a write. An election with unlucky
        /// timeouts takes a few seconds on a busy host.
        var maxGapSeconds = 10.0
        /// Whether misbehaving clients leave one follower alone. The others still cover both roles, and are a quorum.
        var sparesAFollower = !Soak.isEnabled
    }

    let scale: Scale
    let ports: [UInt16]
    let cluster: LocalCluster
    let network: FaultNetwork
    let probe: ServiceProbe
    let testDir: TestDirectory
    private let registers: Registers
    private let disks: [String: SmallDisk]
    private let exempted = Mutex<Set<String>>([])
    /// The client ports of the members at which the current scenarios misbehave.
    private let targets = Mutex<[UInt16]>([])
    private var memoryPeaks: [String: Int] = [:]
    private(set) var highestTerm = 0
    private(set) var operations = 0
    private(set) var undecided = 0

    /// The memory limit of a member, whatever clients do. Connection buffers account for up to 256 MB of it.
    static let maxMemoryBytes = 400 << 20
    /// The time after a fault by which every member must serve its clients again.
    static let maxRecoverySeconds = 25.0
    private static let diskMegabytes = 1024
    /// Low enough for clients to exhaust.
    static let maxDescriptors = 1200

    init(scale: Scale = Scale(), seed: UInt64) throws {
        try Program.skipUnlessInstalled("curl", "prlimit", "sqlite3")
        self.scale = scale
        testDir = try TestDirectory()
        var disks: [String: SmallDisk] = [:]
        let names = ["a", "b", "c"]
        for name in names { disks[name] = try SmallDisk.mount(testDir("disk-\(name)"), megabytes: Self.diskMegabytes) }
        self.disks = disks
        let directories = disks.mapValues { $0.path + "/data" }
        cluster = try LocalCluster(
            names, in: testDir, flags: ["--snapshot-count", "5000", "--memory-budget", "\(512 << 20)"],
            usesFaultNetwork: true,
            directories: directories)
        let limit = Self.maxDescriptors
        for member in cluster.members { member.launcher = ["prlimit", "--nofile=\(limit):\(limit)"] }
        guard let network = cluster.network else { throw Failure("the cluster has no fault network") }
        self.network = network
        ports = cluster.ports
        try cluster.start()
        probe = ServiceProbe(ports)
        registers = Registers(ports, seed: seed)
    }

    // MARK: Helpers for scenarios

    /// Sleeps while the fault is in effect.
    func hold(_ seconds: Double? = nil) { usleep(UInt32((seconds ?? scale.seconds) * 1e6)) }

    /// Exempts these members from serving their clients during the current scenario.
    func exempt(_ members: [LocalCluster.Member]) { exempted.withLock { $0.formUnion(members.map(\.name)) } }

    /// Returns nil if the tests are not allowed to mount file systems.
    func disk(of member: LocalCluster.Member) -> SmallDisk? { disks[member.name] }

    func port(_ number: Int) -> UInt16 { ports[number % ports.count] }

    /// Runs `body` with the client port of each member that clients misbehave at, on one thread per member.
    func forEachTargetConcurrently(_ body: @escaping @Sendable (UInt16) throws -> Void) throws {
        let chosen = targets.withLock { $0 }
        try Self.runInThreads(chosen.count) { try body(chosen[$0]) }
    }

    /// Runs `body` on `count` threads, which may all block at once. Throws the first failure after all have finished.
    static func runInThreads(_ count: Int, _ body: @escaping @Sendable (Int) throws -> Void) throws {
        let failures = Mutex<[any Error]>([])
        let group = DispatchGroup()
        for number in 0..<count {
            group.enter()
            Thread.detachNewThread {
                do { try body(number) } catch { failures.withLock { $0.append(error) } }
                group.leave()
            }
        }
        group.wait()
        if let first = failures.withLock({ $0.first }) { throw first }
    }

    /// Records the member's peak memory and term, then sends SIGKILL.
    func kill(_ member: LocalCluster.Member) {
        recordMemoryAndTerm(member)
        member.kill()
    }

    func restart(_ member: LocalCluster.Member) throws {
        try member.spawn()
        try awaitServed(member)
    }

    /// Waits until the member acknowledges a write.
    func awaitServed(_ member: LocalCluster.Member, within seconds: Double = Server.startSeconds) throws {
        let isServed = eventually(within: seconds) {
            (try? member.client(timeoutSeconds: 5).put("/served/\(member.name)", "1").isSuccess) == true
                || !member.isRunning
        }
        guard isServed, member.isRunning else {
            throw Failure("\(member.name) is not serving: \(member.log.suffix(1500))")
        }
    }

    /// Writes values of the given size through each of these members for a while.
    /// - Throws: If a member acknowledges no write for `Scale.maxGapSeconds`.
    func expectServed(_ members: [LocalCluster.Member], seconds: Double? = nil, valueBytes: Int) throws {
        let value = String(repeating: "e", count: valueBytes)
        let ports = members.map(\.port)
        let end = monotonicSeconds + (seconds ?? scale.seconds)
        try Self.runInThreads(ports.count) { [scale] number in
            let client = HTTPClient(port: ports[number])
            var last = monotonicSeconds
            while monotonicSeconds < end {
                // Error responses and connection failures both count toward the gap.
                let response = try? client.putWithoutEcho("/expected/\(ports[number])", value)
                if response?.isSuccess == true { last = monotonicSeconds } else { usleep(100_000) }
                guard monotonicSeconds < last + scale.maxGapSeconds else {
                    throw Failure(
                        "a client of port \(ports[number]) is not served: \(response?.text.prefix(300) ?? "no response")"
                    )
                }
            }
        }
    }

    // MARK: Running scenarios

    var areAllRunning: Bool { cluster.running.count == ports.count }

    /// Runs the scenarios concurrently; at most one may be a member scenario. Returns the violations, prefixed with
    /// scenario names.
    func runScenarios(_ scenarios: [FaultScenario], seed: UInt64) -> [String] {
        let name = scenarios.map(\.name).joined(separator: " + ")
        exempted.withLock { $0 = [] }
        let spared: UInt16? = scale.sparesAFollower ? cluster.members.last(where: { !$0.isLeader })?.port : nil
        let chosen = ports.filter { $0 != spared }
        targets.withLock { $0 = chosen }
        for member in cluster.running { member.resetMemoryPeak() }
        _ = registers.checkAndReset()
        probe.reset()
        let failures = Mutex<[String]>([])
        @Sendable func runScenario(_ scenario: FaultScenario, _ number: Int) {
            var generator = SeededGenerator(seed: seed &+ UInt64(number))
            do { try scenario.run(self, &generator) } catch {
                failures.withLock { $0.append("\(scenario.name): \(error)") }
            }
        }
        let others = DispatchGroup()
        for (number, scenario) in scenarios.enumerated() where scenario.kind == .clients {
            others.enter()
            Thread.detachNewThread {
                runScenario(scenario, number)
                others.leave()
            }
        }
        for (number, scenario) in scenarios.enumerated() where scenario.kind == .members {
            runScenario(scenario, number)
        }
        others.wait()
        // One fault can break another scenario's expectations, for example by killing the member it is connected to. A
        // scenario's own errors therefore count only when it runs alone.
        return (scenarios.count == 1 ? failures.withLock { $0 } : []) + checkInvariants().map { "\(name): \($0)" }
    }

    private func checkInvariants() -> [String] {
        var violations: [String] = []
        let faultEnd = monotonicSeconds
        let hasRecovered =
            eventually(within: Self.maxRecoverySeconds) { probe.wereAllServed(since: faultEnd) || !areAllRunning }
            && areAllRunning
        for (number, member) in cluster.members.enumerated() {
            guard member.isRunning else {
                violations.append(
                    "\(member.name) exited (\(member.child?.termination.map { "\($0)" } ?? "?")): \(member.log.suffix(3000))"
                )
                continue
            }
            recordMemoryAndTerm(member)
            let gap = probe.longestGap(of: number)
            if gap > scale.maxGapSeconds, !exempted.withLock({ $0.contains(member.name) }) {
                violations.append("clients of \(member.name) had no write acknowledged for \(gap) s")
            }
        }
        if !hasRecovered, areAllRunning {
            let served = cluster.members.enumerated().map { "\($1.name) \(probe.longestGap(of: $0)) s" }
            violations.append("some members are not serving \(Self.maxRecoverySeconds) s after the fault: \(served)")
        }
        for (name, bytes) in memoryPeaks.sorted(by: { $0.key < $1.key }) where bytes > Self.maxMemoryBytes {
            violations.append("\(name) used \(bytes >> 20) MB of memory")
        }
        memoryPeaks = [:]
        let (registerViolations, operations, undecided) = registers.checkAndReset()
        self.operations += operations
        self.undecided += undecided
        return violations + registerViolations
    }

    private func recordMemoryAndTerm(_ member: LocalCluster.Member) {
        memoryPeaks[member.name] = max(memoryPeaks[member.name] ?? 0, member.memoryPeak)
        let terms = member.log.matches(of: /at term (\d+)/).compactMap { Int($0.output.1) }
        highestTerm = max(highestTerm, terms.max() ?? 0)
    }

    /// Stops the clients and members, and verifies the final state.
    func stopAndFindViolations() throws -> [String] {
        try probe.stop()
        try registers.stop()
        var violations = registers.checkAndReset().complaints
        if !areAllRunning { violations.append("some members are not running") }
        return violations + (try cluster.stopAndFindViolations(probe.ledger))
    }
}

extension LocalCluster.Member {
    /// Peak resident bytes since `resetMemoryPeak`; 0 if the member is not running, or runs under ThreadSanitizer.
    var memoryPeak: Int { Program.isSanitized ? 0 : (try? child?.bytes(of: .peak)) ?? 0 }
    var residentBytes: Int { Program.isSanitized ? 0 : (try? child?.bytes(of: .resident)) ?? 0 }

    func resetMemoryPeak() {
        guard let pid = child?.pid, isRunning else { return }
        // If this is not permitted, the peak covers the lifetime of the process, which is a stricter bound.
        try? "5".write(toFile: "/proc/\(pid)/clear_refs", atomically: false, encoding: .utf8)
    }

    /// The total size of the files in the `member` directory.
    var dataBytes: Int { Files.names(directory + "/member").reduce(0) { $0 + Files.size(directory + "/member/" + $1) } }
}
