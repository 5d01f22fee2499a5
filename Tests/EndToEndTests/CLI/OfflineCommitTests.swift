import Codec
import Foundation
import RaftLog
import StorageFiles
import Testing
import V2Store

@Suite("Offline commands on members of a cluster", .blocking)
struct OfflineCommitTests {
    @Test func uncommittedWriteIsAppliedOnlyByForceNewCluster() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b"], in: testDir)
        try cluster.start()
        let leader = try cluster.leader()
        try leader.client().put("/k", "committed")
        #expect(
            try eventually(within: 30) { try Program.etcliteutl("get", leader.directory, "/k").text == "committed\n" })
        try leader.stop()
        for member in cluster.members { member.kill() }
        try appendUncommittedWrite(to: leader.directory)

        let get = try Program.etcliteutl("get", leader.directory, "/k")
        #expect(get.text.hasSuffix("\ncommitted\n") && get.text.contains("not known to be committed"), "\(get.text)")
        let backup = try Run(
            Program.client, ["backup", "--data-dir", leader.directory, "--backup-dir", testDir("backup")])
        #expect(backup.termination == .exit(1) && backup.text.contains("not known to be committed"), "\(backup.text)")
        #expect(try Program.etcliteutl("get", testDir("backup"), "/k").text == "committed\n")

        let replay = try Program.etcliteutl("replay", leader.directory, "--to", "now", "--into", testDir("replayed"))
        #expect(replay.termination == .exit(1) && Files.exists(testDir("replayed")), "\(replay.text)")

        leader.flags.append("--force-new-cluster")
        try leader.start()
        #expect(
            eventually { leader.log.contains("--force-new-cluster treats the whole log as committed") }, "\(leader.log)"
        )
        #expect(try leader.client().get("/k", "quorum=true").decodeBody().node?.value == "uncommitted")
    }

    @Test(.enabled(if: PIDNamespace.isAvailable, "a PID namespace needs root"))
    func backupFromAnotherContainerWaitsForTheLastWrite() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b"], in: testDir)
        try cluster.start()
        let leader = try cluster.leader()
        let tool = PIDNamespace.flags + [Program.offlineTool]
        let verify = try Run("unshare", tool + ["verify", leader.directory])
        #expect(verify.succeeded && verify.text.contains("a server is running"), "\(verify.text)")
        for value in ["first", "second", "third"] {
            try leader.client().put("/k", value)
            let backup = try Run("unshare", tool + ["backup", leader.directory, testDir(value)])
            #expect(try Program.etcliteutl("get", testDir(value), "/k").text == value + "\n", "\(backup.text)")
        }
    }

    @Test func memberStartsWhileToolsTryItsLock() throws {
        let testDir = try TestDirectory()
        let directory = DataDirectory(path: testDir("data"))
        try FileManager.default.createDirectory(atPath: directory.member, withIntermediateDirectories: true)
        let tool = open(directory.lockFile, O_RDONLY | O_CREAT | O_CLOEXEC, 0o600)
        try #require(flock(tool, LOCK_SH) == 0)
        Thread.detachNewThread {
            usleep(100_000)
            close(tool)
        }
        try directory.lock()
        defer { directory.unlock() }
        #expect(directory.lockHolder == .process(Int(getpid())))
    }

    /// Reproduces the state of a leader that has stored an entry and lost its followers.
    private func appendUncommittedWrite(to directory: String) throws {
        var command = Command(.set, TreePath("/k"))
        command.value = Array("uncommitted".utf8)
        let log = try LogStore(DataDirectory(path: directory).log)
        let payload = CommandCodec.encode(command, time: 0, client: [], request: 0)
        try log.write(
            nil, [LogEntry(index: log.tail.position.index.next, term: log.tail.position.term, payload: payload)])
        try log.close()
    }

    @Test(.enabled(if: Program.isEtcd34("etcd"), "needs etcd 3.4"))
    func importOfEtcdClusterNeedsMembershipAndSkipsUncommittedEntries() throws {
        let testDir = try TestDirectory()
        let members = try ["a", "b"].map { try ManualMember($0, in: testDir) }
        let all = members.map { "\($0.name)=\($0.peerURL)" }.joined(separator: ",")
        // A leader without a quorum accepts proposals for one election timeout.
        let flags = ["--enable-v2", "--initial-cluster", all, "--election-timeout", "3000"]
        for member in members { try member.spawn(bootstrapFlags: flags, program: "etcd") }
        for member in members { try member.awaitReady() }
        try members[0].client().put("/k", "committed")
        try members[0].client().put("/other", "makes the commit index of the first write durable")
        let leader = try #require(members.first { $0.isLeader() })
        for member in members where member !== leader { member.kill() }
        _ = try? HTTPClient(port: leader.port, timeoutSeconds: 1).put("/k", "uncommitted")
        leader.kill()

        let rejected = try Program.etcliteutl("restore", leader.directory, "--data-dir", testDir("one"))
        #expect(rejected.termination == .exit(1) && rejected.text.contains("cluster of 2 members"), "\(rejected.text)")
        let one = try Program.etcliteutl("restore", leader.directory, "--data-dir", testDir("one"), "--single-member")
        #expect(one.termination == .exit(1) && one.text.contains("bumped to"), "\(one.text)")
        let words = [
            "snapshot", "restore", leader.directory, "--data-dir", testDir("of-two"), "--name", "a",
            "--initial-cluster", all,
            "--initial-advertise-peer-urls", members[0].peerURL,
        ]
        let ofTwo = try Run(Program.client, words, environment: ["ETCDCTL_API": "3"])
        #expect(ofTwo.termination == .exit(1) && ofTwo.text.contains("may lack acknowledged writes"), "\(ofTwo.text)")
        for name in ["one", "of-two"] {
            #expect(try Program.etcliteutl("get", testDir(name), "/k").text == "committed\n")
        }
    }
}
