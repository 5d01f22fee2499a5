import EtcdProto
import Foundation
import SwiftProtobuf
import TestSupport
import Testing

/// The last part of `tools/soak`.
@Suite("Steady state", .blocking)
struct SteadyStateTests {
    private static let environment = ProcessInfo.processInfo.environment
    private static let seconds = (environment["ETCLITE_SOAK_MINUTES"].flatMap { Double($0) } ?? 0) * 60

    @Test(.enabled(if: seconds > 0, "runs in tools/soak"))
    func resourcesLevelOffAndTheArchiveRestoresTheCluster() async throws {
        let testDir = try TestDirectory()
        do {
            // Pruning begins after two retentions, well within the first third of the run.
            let cluster = try SecureCluster(in: testDir, retentionSeconds: max(10, Int(Self.seconds / 12)))
            let load = try SteadyLoad(cluster.members)
            defer { load.cancel() }
            let resources = try injectFaults(cluster, load)
            for series in resources {
                report(
                    "\(series.name) by thirds: "
                        + series.levels.map { String(format: "%.1f", $0) }.joined(separator: ", "))
            }
            await load.stop()
            try await requireEqualRestore(cluster, load)
            report("the restore equals the cluster, after \(load.summary)")
            let growing = resources.filter { !$0.levelsOff }.map(\.name)
            guard growing.isEmpty else { throw Failure("\(growing) did not level off") }
        } catch {
            if rename(testDir.path, testDir.path + "-failed") == 0 {
                report("the logs and data are in \(testDir.path)-failed")
            }
            throw error
        }
    }

    @Test func slowLeaksFailButWarmUpCyclesAndPeaksPass() {
        for var series in [ResourceSeries.memory, .descriptors, .threads, .disk("data")] {
            #expect(!series.levelsOff, "without samples")
            let healthy: [Int] = (0..<300).map { (time: Int) in time % 97 == 0 ? 500 : min(time, 30) + time % 10 }
            series.samples = healthy.map { Double($0) }
            #expect(series.levelsOff)
            series.samples = healthy.enumerated().map { Double($1 + $0 / 10) }
            #expect(!series.levelsOff, "a steady leak")
            series.samples = healthy.enumerated().map { Double($1 + max(0, $0 - 220)) }
            #expect(!series.levelsOff, "a late leak")
        }
    }

    /// Alternates faults with calm periods, in which it samples the survivor's process and all directories.
    private func injectFaults(_ cluster: SecureCluster, _ load: SteadyLoad) throws -> [ResourceSeries] {
        var generator = SeededGenerator(seed: Self.environment["ETCLITE_SEED"].flatMap { UInt64($0) } ?? 1)
        var series: [ResourceSeries] =
            [.memory, .descriptors, .threads, .disk("archive")] + cluster.members.map { .disk($0.name) }
        var faults: [SecureCluster.Fault] = []
        let start = monotonicSeconds
        let calmSeconds = min(max(Int(Self.seconds / 60), 8), 25)
        try requireService(cluster, load, after: "the start")
        while monotonicSeconds < start + Self.seconds {
            if faults.isEmpty { faults = SecureCluster.Fault.allCases.shuffled(using: &generator) }
            let fault = faults.removeLast()
            try cluster.inject(fault, seconds: Double(1 + generator.below(calmSeconds / 2)), using: &generator)
            try requireService(cluster, load, after: "\(fault)")
            for _ in 0..<calmSeconds {
                usleep(1_000_000)
                for (index, value) in try sample(cluster).enumerated() { series[index].samples.append(value) }
            }
            try requireService(cluster, load, after: "a calm period")
            let latest = series.map { "\($0.name) " + String(format: "%.4g", $0.samples.last ?? 0) }.joined(
                separator: ", ")
            report("\(Int(monotonicSeconds - start)) s, \(fault) | \(latest) | \(load.summary)")
        }
        return series
    }

    private func sample(_ cluster: SecureCluster) throws -> [Double] {
        let process = try #require(cluster.survivor.child)
        let counts = [Double(descriptors(of: process)), Double(Files.names("/proc/\(process.pid)/task").count)]
        let disks = ([cluster.archive] + cluster.members.map(\.directory)).map { Double(bytes(below: $0)) / 0x1p20 }
        return [Double(try process.bytes(of: .anonymous)) / 0x1p20] + counts + disks
    }

    /// SQLite keeps the descriptors of closed connections for reuse, so those of `tree.db` step up to the size of the
    /// read pools at the first burst of reads, whenever that comes. Only those beyond that size count.
    private func descriptors(of process: Child) -> Int {
        let directory = "/proc/\(process.pid)/fd/"
        let files = Files.names(directory).compactMap {
            try? FileManager.default.destinationOfSymbolicLink(atPath: directory + $0)
        }
        return files.count - min(40, files.count { $0.hasSuffix("/tree.db") })
    }

    private func bytes(below path: String) -> Int {
        var status = stat()
        guard lstat(path, &status) == 0 else { return 0 }
        return status.st_mode & S_IFMT == S_IFDIR
            ? Files.names(path).reduce(0) { $0 + bytes(below: path + "/" + $1) } : status.st_size
    }

    /// Waits until every client of every member has had another success.
    private func requireService(_ cluster: SecureCluster, _ load: SteadyLoad, after event: String) throws {
        let now = monotonicSeconds
        let isServed = try eventually(within: 180) {
            if let dead = cluster.members.first(where: { $0.child?.termination != nil }) {
                throw Failure("\(dead.name) exited after \(event): \(dead.log.suffix(3000))")
            }
            return load.stalled(since: now).isEmpty
        }
        if let violation = load.violation { throw Failure("after \(event): \(violation)") }
        guard isServed else { throw Failure("not served after \(event): \(load.stalled(since: now))") }
    }

    private func requireEqualRestore(_ cluster: SecureCluster, _ load: SteadyLoad) async throws {
        let expected = try await settledKeys(of: cluster.survivor)
        try #require(load.wrongKeys(in: expected.kvs) == [])
        for member in cluster.members { _ = try await settledKeys(of: member) }
        for member in cluster.members { try member.stop() }

        let restored = try cluster.makeMember("restored")
        try offline("verify", cluster.archive)
        try offline(
            "restore", "--archive", cluster.archive, "--data-dir", restored.directory, "--bump-revision=0", "--name",
            restored.name,
            "--initial-advertise-peer-urls", restored.peerURL)
        let hashes = try (cluster.members + [restored]).map { member in
            try offline("check", member.directory)
            return try offline("status", member.directory).firstMatch(of: /state hash:? +([0-9a-f]{16,})/)?.1
        }
        try #require(Set(hashes).count == 1 && hashes[0] != nil, "\(hashes)")
        try restored.start()
        let found = try await SecureClient(restored).list()
        guard found.kvs == expected.kvs, found.header.revision == expected.header.revision else {
            throw Failure(
                "the restored keys differ, at revision \(found.header.revision) of \(expected.header.revision)")
        }
    }

    /// Returns the v3 keys once all keys with a lease or a TTL have expired.
    private func settledKeys(of member: EncryptedMember) async throws -> Etcdserverpb_RangeResponse {
        let client = try SecureClient(member)
        for _ in 0..<120 {
            if let v3 = try? await client.list(), v3.kvs.allSatisfy({ $0.lease == 0 }),
                let v2 = try? await client.v2("GET", "expiring?quorum=true"), !v2.contains("expiration")
            {
                return v3
            }
            try await Task.sleep(for: .seconds(1))
        }
        throw Failure("\(member.name) does not answer, or its keys do not expire")
    }

    @discardableResult
    private func offline(_ arguments: String...) throws -> String {
        let run = try Run(Program.offlineTool, arguments, seconds: 600)
        guard run.succeeded else { throw Failure("\(arguments): \(run.text)") }
        return run.text
    }

    /// Flushes so that progress is visible when the output is a pipe.
    private func report(_ text: String) {
        print(text)
        fflush(nil)
    }
}
