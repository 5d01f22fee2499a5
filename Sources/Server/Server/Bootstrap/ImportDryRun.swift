import Glibc
import NIOCore
import NIOPosix
import Raft
import Recovery
import StorageFiles
import TLS

/// `--import-etcd-dry-run`: reports what `--import-etcd` would do on this member. It binds no port, and writes only in
/// `TMPDIR`.
struct ImportDryRun {
    private let configuration: ServerConfiguration
    private var isRejected = false
    /// Nil if the certificates are invalid.
    private var peerTLS: TLSPolicy?

    /// Prints the report, and returns the exit status: 0 if nothing rejects the import, 1 if something does, 3 if that
    /// is unknown.
    static func run(_ configuration: ServerConfiguration, notices: [StartupLogEvent]) -> Int32 {
        var run = ImportDryRun(configuration: configuration)
        for notice in notices where notice.level >= .warning { run.report("warning", notice.text) }
        do {
            try run.checkNamedFiles()
            try run.checkDirectory()
        } catch {
            run.report("unfinished", "\(error)")
            if !run.isRejected { return 3 }
        }
        run.report(
            "result",
            run.isRejected
                ? "the import would not succeed; fix the problems above, and repeat the dry run"
                : "nothing on this member rejects the import")
        return run.isRejected ? 1 : 0
    }

    private func report(_ label: String, _ text: String) { FileOutput.write("\(label): \(text)\n", to: STDOUT_FILENO) }

    private mutating func reject(_ reason: String) {
        isRejected = true
        report("problem", reason)
    }

    /// Checks the keys, certificates and log files that the flags name.
    private mutating func checkNamedFiles() throws(StorageError) {
        do { _ = try configuration.tokens.makeProvider() } catch { reject(error.reason) }
        for case .file(let path) in configuration.logOutputs
        where access(FileOperations.exists(path) ? path : FileOperations.directoryOf(path), W_OK) != 0 {
            reject("cannot open the log output \(path): \(FileOperations.errorText(errno)); check --log-outputs")
        }
        // Automatic certificates are written to the data directory.
        let scratch = try ScratchDirectory()
        defer { withExtendedLifetime(scratch) {} }
        var elsewhere = configuration
        elsewhere.dataDirectory = scratch.path
        do { peerTLS = try Certificates(elsewhere).peers } catch { reject(error.reason) }
    }

    private mutating func checkDirectory() throws {
        let directory = DataDirectory(path: configuration.dataDirectory)
        guard directory.holdsEtcdFiles else {
            if directory.isInitialised {
                return reject("\(directory.path) already has etclite's data; give etcd's --data-dir")
            }
            return reject(
                "\(directory.path) holds no files of etcd; check --data-dir")
        }
        var status = stat()
        if stat(directory.member, &status) == 0, status.st_uid != geteuid() {
            report(
                "warning",
                "etcd's files belong to user \(status.st_uid); to check its permissions, run this as that user")
        }
        let site = ImportSite(directory, walDirectory: configuration.walDirectory)
        for problem in site.problems { reject("\(problem)") }
        var convertedBytes = 0
        // Without a rehearsal, only the estimate is known.
        defer { checkSpace(site, converted: convertedBytes) }
        guard site.hasWAL else { return }
        switch try ImportRehearsal.run(at: site) {
        case .rejected(let reason): reject(reason)
        case .imported(let rehearsal):
            convertedBytes = rehearsal.stateBytes
            checkData(rehearsal)
            try checkPeers(rehearsal.vote)
            reportBackups()
            reportDowntime(rehearsal)
        }
    }

    /// Sends the peer handshake to every member, including this one. A member that is down or cannot be dialed does not
    /// reject the import, and neither does an HTTP proxy in front of only one of two members.
    private mutating func checkPeers(_ vote: ImportVote) throws {
        guard vote.memberIDs.count > 1, !configuration.forceNewCluster, let peerTLS else { return }
        let client = PeerClient(
            loop: MultiThreadedEventLoopGroup.singleton.next(), tls: peerTLS,
            localAddress: configuration.peerLimits.localAddress,
            electionMilliseconds: configuration.electionMilliseconds)
        // The transport does not dial its own ID.
        let stranger = ImportVote(cluster: vote.cluster, member: ~vote.member, log: vote.log, memberIDs: [])
        let probe = try HandshakeProbe(as: stranger, client: client) { _ in }
        defer { probe.close() }
        let peers = vote.log.peers.filter { vote.memberIDs.contains($0.id) }
        probe.dial(peers)
        func isPending(_ peer: ImportVote.Peer) -> Bool {
            !probe.findings.reached.contains(peer.id)
                && probe.findings.failures(of: peer.id).count < peer.peerURLs.count
        }
        let deadline = ContinuousClock.now + .seconds(4 * configuration.peerLimits.handshakeTimeoutSeconds)
        while peers.contains(where: isPending), ContinuousClock.now < deadline { usleep(10_000) }

        let findings = probe.findings
        var proxied: Set<UInt64> = []
        for peer in peers {
            let name = ImportElection.name(peer.id, peers)
            let failures = findings.failures(of: peer.id)
            let mayBeEtcd = failures.compactMap { event -> Bool? in
                if case .answeredWithHTTP(_, _, let mayBeEtcd) = event { mayBeEtcd } else { nil }
            }
            if findings.reached.contains(peer.id) || mayBeEtcd.contains(true) {
                report("peer", "\(name) can be dialed")
            } else if mayBeEtcd.isEmpty {
                let reason = failures.first?.text ?? "\(name) does not respond"
                report(
                    "warning",
                    "\(reason). The import needs a majority whose members can dial each other; check that there is one"
                )
            } else {
                proxied.insert(peer.id)
                report(
                    "warning",
                    "an HTTP proxy answers for \(name), and will not pass etclite's peer protocol; make it forward TCP"
                )
            }
        }
        let usable = vote.memberIDs.filter { $0 == vote.member || !proxied.contains($0) }
        if proxied.contains(vote.member), !ImportComparison(vote, others: []).isMajority(usable) {
            reject(
                "HTTP proxies separate this member from a majority; make them forward TCP, or give the members direct peer URLs"
            )
        }
    }

    private func reportBackups() {
        report("backups", ImportElection.fileCopyNotice)
        if configuration.sendsEtcdSnapshots { return }
        report(
            "backups",
            "`etcdctl snapshot save` will fetch etclite's format; if an existing job checks or restores that file with etcd's own "
                + "tools, start etclite with --snapshot-format etcd")
    }

    private mutating func checkSpace(_ site: ImportSite, converted: Int) {
        if let problem = site.spaceProblem(converted: converted) { reject("\(problem)") }
        let free = site.freeMiB.map { ", \($0) MiB free" } ?? ""
        report("space", "\(site.neededMiB(converted: converted)) MiB needed in \(configuration.dataDirectory)\(free)")
    }

    private mutating func checkData(_ rehearsal: ImportRehearsal) {
        let vote = rehearsal.vote
        report(
            "data",
            "member \(MemberID(vote.member)) of cluster \(ClusterID(vote.cluster)), revision \(vote.contents.revision), "
                + "\(rehearsal.stateBytes >> 20 + 1) MiB after the conversion")
        for notice in rehearsal.notices { report("warning", notice) }
        if let rules = configuration.stricterCertificateRules { report("unchecked", rules) }
        let comparison = ImportComparison(vote, others: [])
        if configuration.forceNewCluster ? comparison.isMarked(vote.member) : comparison.verdict == .alarmed {
            reject(ImportElection.alarmError.reason)
        } else if comparison.isMarked(vote.member) {
            report("warning", "etcd has marked this member CORRUPT, so it would receive the data of the others")
        }
    }

    private func reportDowntime(_ rehearsal: ImportRehearsal) {
        func seconds(_ time: Duration) -> String { "\((time / .milliseconds(100)).rounded(.up) / 10) s" }
        let measured = rehearsal.conversion + rehearsal.installation
        report("measured", "\(seconds(measured)) to import a copy in TMPDIR, once, under this host's present load")
        guard rehearsal.vote.memberIDs.count > 1, !configuration.forceNewCluster else {
            return report("downtime", "an estimated \(seconds(measured)), plus the time to stop etcd and start etclite")
        }
        // A leader is elected, and a second member verifies and installs the state as the first did.
        let estimate = measured + .milliseconds(configuration.electionMilliseconds) + rehearsal.installation
        report(
            "downtime",
            "an estimated \(seconds(estimate)), plus the time to stop etcd, start etclite, and send the converted data to the others"
        )
        report("unchecked", "whether the others reach this member, and have equal data; repeat the dry run on each")
    }
}
