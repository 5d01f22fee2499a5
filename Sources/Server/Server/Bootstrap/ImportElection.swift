import FoundationEssentials
import GoCompat
import HTTPTransport
import Logging
import Members
import NIOConcurrencyHelpers
import NIOCore
import OperatorText
import Raft
import Recovery
import ReplicaCore
import StorageFiles

/// Runs an unfinished `--import-etcd`: exchanges votes with the other members until the source is known, and then
/// creates this member's databases. Runs on the main thread.
///
/// See docs/architecture/import.md.
struct ImportElection {
    let files: InPlaceImport
    let client: PeerClient
    let configuration: ServerConfiguration
    let peerPort: PeerPort

    /// Whether anybody has fetched this member's vote.
    private let isVoteRead = NIOLockedValueBox(false)
    private let log = Logger(label: "import")
    private var isForced: Bool { configuration.forceNewCluster }

    /// Compares this member's data with that of the others, and sets etcd's files aside once nothing stands against the
    /// import.
    func takeOver() throws {
        if files.vote.isBinding { return }
        defer { files.abandon() }
        if isForced {
            if ImportComparison(files.vote, others: []).isMarked(files.vote.member) { throw Self.alarmError }
            return try files.takeOver(with: files.vote)
        }
        var poll = makePoll()
        var others = [ImportVote]()
        var isDisputed = false
        let probe = try HandshakeProbe(as: files.vote, client: client, listen: peerPort.acceptRaft)
        defer { probe.close() }
        try publish(files.vote(answering: []))
        while true {
            let fresh = try poll.votes()
            // A dispute does not end because one side stops responding.
            others = fresh + others.filter { old in isDisputed && !fresh.contains { $0.member == old.member } }
            var vote = files.vote(answering: others)
            try publish(vote)
            let source = others.compactMap(\.source).first
            if let source { try requireAdmission(by: source, asking: poll.urls) }
            probe.dial(others, besides: vote)
            let comparison = ImportComparison(vote, others: others)
            isDisputed = false
            switch comparison.verdict {
            case .proceed:
                if let obstacle = networkObstacle(probe.findings, comparison, others) {
                    try poll.pause(obstacle.text, level: obstacle.level, after: .seconds(1))
                    continue
                }
                if source != nil {
                    vote.update(with: others)
                } else if vote.memberIDs.count > 1 {
                    log.notice(
                        "other members confirm etcd's data up to revision \(comparison.confirmedRevision) of \(vote.contents.revision)"
                    )
                }
                return try files.takeOver(with: vote)
            case .alarmed: throw Self.alarmError
            case .incomplete:
                try poll.pause(
                    silence(of: vote, others, poll.errors)
                        ?? "waiting for a majority of members with equal data and no CORRUPT alarm; if this lasts, see their logs"
                )
            case .suspect:
                let reason =
                    comparison.isMarked(vote.member) ? "is marked CORRUPT by etcd" : "differs from that of the majority"
                try poll.pause(
                    "this member's data \(reason), and is not imported; it receives that of the others once a majority has "
                        + "imported without it. If there is none, start etcd again, and repair the cluster there",
                    level: .warning
                )
            case .disputed(let one, let other):
                isDisputed = true
                let remedy =
                    source == nil
                    ? "Start the import on the remaining members. If that does not decide it, stop all members, compare their keys "
                        + "in etcd, and import without the corrupt one"
                    : "The latter was imported. If its data is right, replace this member; otherwise, \(files.wayBack)"
                try poll.pause(
                    "the data of \(Self.name(one, vote.log.peers)) and \(Self.name(other, vote.log.peers)) differs, and no "
                        + "majority confirms either; etcd's files are still in place here. \(remedy)", level: .error)
            }
        }
    }

    private func publish(_ vote: ImportVote) throws {
        try peerPort.enter { [isVoteRead] in .importing(vote) { isVoteRead.withLockedValue { $0 = true } } }
    }

    /// The reason for which the network could keep this member from serving after the import; nil if there is none.
    private func networkObstacle(
        _ findings: HandshakeProbe.Findings, _ comparison: ImportComparison, _ others: [ImportVote]
    )
        -> (text: String, level: Logger.Level)?
    {
        let own = files.vote.member
        let responding = others.map(\.member).sorted()
        if comparison.isMajority([own]) { return nil }
        let isDecided = others.contains { $0.source != nil }
        let reached = responding.filter(findings.reached.contains)
        guard isDecided ? !reached.isEmpty : comparison.isMajority(reached + [own]) else {
            let failures = responding.filter { !reached.contains($0) }.flatMap { findings.failures(of: $0) }.map(\.text)
            if failures.isEmpty { return ("waiting for the peer handshake with the other members", .notice) }
            let text = """
                the other members respond to HTTP, but not to the peer handshake: \(failures.joined(separator: ". ")). etcd's files \
                are still in place here. Let TCP connections through to the peer ports unchanged, or stop etclite and start etcd again
                """
            return (text, .error)
        }
        if isDecided || isVoteRead.withLockedValue({ $0 }) { return nil }
        let text = """
            no member has reached this one's peer port, so it waits until a majority has imported without it; etcd's files are still \
            in place here. If the others are no majority, open that port to them for the import
            """
        return (text, .warning)
    }

    /// etcd's guides allow such a job. A link to `tree.db` would not help it, because that file lacks its WAL.
    static let fileCopyNotice: String =
        "after the import, member/snap/db has no keys, so a job that copies this file succeeds and saves nothing. Such a job "
        + "must change to `etcliteutl backup DATA-DIR FILE`, or to `etcdctl snapshot save FILE`"

    static var alarmError: StartupError {
        .fatal(
            "cannot import: etcd has a CORRUPT alarm for a member that the import needs. etcd's files are unchanged. Start etcd "
                + "again, check or replace the members in `etcdctl alarm list`, and run: etcdctl alarm disarm")
    }

    /// - Returns: The members to connect to, if this member begins with an empty log.
    /// - Throws: `StartupError`, `StorageError`, or `CancellationError` when a shutdown signal arrives.
    func run() throws -> [Member] {
        try files.resume()
        if isForced, files.vote.source != nil, files.lacksState {
            throw StartupError.fatal(
                "--force-new-cluster would start an empty cluster, because this member has not received the imported data yet. "
                    + "Start without it. If the member with the data is lost: \(files.wayBack), and import again without it"
            )
        }
        if files.isFinished { return [] }
        let own = files.vote
        log.notice(
            """
            importing etcd member \(MemberID(own.member)) of cluster \(ClusterID(own.cluster)), whose log ends at index \
            \(own.log.lastIndex) in term \(own.log.lastTerm)
            """)
        let source = try elect()
        log.notice(
            source.member == own.member
                ? "importing this member's data; the cluster continues from its index \(source.index)"
                : "the cluster continues from index \(source.index) of \(Self.name(source.member, source.members)), and sends that state to this member"
        )
        do throws(StorageError) {
            let version = ClusterVersion(BuildVersion.etcdCompatibility)?.text
            for notice in try files.finish(from: source, clusterVersion: version) { log.warning("\(notice)") }
        } catch {
            if case .diskFull = error { throw error }
            throw StartupError.fatal(
                "cannot convert etcd's data: \(error). If that cannot be fixed here: \(files.wayBack)")
        }
        if source.member == own.member { return [] }
        return source.members.map { Member(id: MemberID($0.id), name: $0.name, peerURLs: $0.peerURLs) }
    }

    private func makePoll() -> VotePoll {
        var urls = VotePoll.urls(of: files.vote.log.peers, besides: files.vote)
        // A member that joined recently may not have received the membership yet.
        if !files.vote.memberIDs.contains(files.vote.member) {
            urls.formUnion((try? configuration.parseInitialCluster())?.members.flatMap(\.peerURLs).map(\.text) ?? [])
        }
        return VotePoll(own: files.vote, client: client, urls: urls)
    }

    private func elect() throws -> ImportVote.Source {
        var poll = makePoll()
        var others = [ImportVote]()
        // A member that cannot dial this one may still wait for a handshake.
        let probe = try HandshakeProbe(as: files.vote, client: client, listen: peerPort.acceptRaft)
        defer { probe.close() }
        try publish(files.vote)
        while true {
            var vote = files.vote(answering: others)
            if isForced { vote.force() } else { vote.update(with: others) }
            if vote != files.vote {
                if let source = vote.source { try requireAdmission(by: source, asking: poll.urls) }
                try files.store(vote)
                try publish(vote)
            }
            if let source = vote.source { return source }
            probe.dial(others, besides: vote)
            if poll.rounds > 0 {
                try poll.pause(
                    silence(of: vote, others, poll.errors) ?? "waiting for the members to agree on the most recent log")
            }
            others = try poll.votes()
        }
    }

    /// Rejects a result that would lose data of this member, or that it has acted on before.
    private func requireAdmission(by source: ImportVote.Source, asking urls: Set<String>) throws {
        let own = files.vote
        let id = MemberID(own.member)
        guard own.log.committed <= source.index else {
            throw StartupError.fatal(
                "etcd had committed index \(own.log.committed) on this member, but the others imported only up to index "
                    + "\(source.index), so some members ran etcd again after they began the import. Keep the data that you "
                    + "need; \(files.wayBack)")
        }
        guard source.members.contains(where: { $0.id == own.member }) else {
            throw StartupError.fatal(
                "member \(id) does not belong to the imported cluster; add a new member there, and start it with an empty "
                    + "data directory and --initial-cluster-state existing")
        }
        if isForced || source.members.count == 1 { return }
        let clusters = try client.wait { [client] in
            await PeerClient.responses(of: urls) { url -> RunningCluster? in
                // A member that still runs etcd lists client URLs for everybody.
                guard try await client.importVote(at: url) != nil else { return nil }
                return try await client.cluster(at: url)
            }
        }
        // An imported member has no client URLs until it runs. One that has run has lost its votes and entries.
        let members = clusters.filter { $0.clusterID == own.cluster }.flatMap(\.members)
        guard members.contains(where: { $0.id == own.member && $0.isPublished }) else { return }
        throw StartupError.fatal(
            NextStep.removeMember(id.description).appended(
                to:
                    "member \(id) was imported before and has run since, so this copy of etcd's data is outdated. Start it on "
                    + "its imported data directory, or replace it with a new member"))
    }

    /// Describes the wait for members that do not respond; nil if all do.
    private func silence(of vote: ImportVote, _ others: [ImportVote], _ errors: [String: String]) -> String? {
        let silent = vote.log.peers.filter { peer in peer.id != vote.member && !others.contains { $0.member == peer.id }
        }
        guard !silent.isEmpty else { return nil }
        if silent.contains(where: { $0.id == vote.candidate }) {
            return
                "waiting for \(Self.name(vote.candidate, silent)), which has this member's vote and no longer responds. Start "
                + "it again. If it is lost: \(files.wayBack), and import again without it"
        }
        let names = silent.map { peer in
            ([Self.name(peer.id, silent)] + peer.peerURLs.compactMap { errors[$0] }).joined(separator: ": ")
        }.joined(separator: ", ")
        return
            "waiting for a majority of the members to begin the import; no response from \(names). Stop etcd there, and start "
            + "etclite with --import-etcd; if that is done, check the peer URLs and the firewall. "
            + "If a majority is lost for good, start one member with --force-new-cluster as well"
    }

    static func name(_ id: UInt64, _ peers: [ImportVote.Peer]) -> String {
        let peer = peers.first { $0.id == id }
        let details = ([peer?.name ?? ""] + (peer?.peerURLs ?? [])).filter { !$0.isEmpty }.joined(separator: " at ")
        return "member \(MemberID(id)) (\(details))"
    }
}

/// Fetches the votes of the other members in rounds.
private struct VotePoll {
    let own: ImportVote
    let client: PeerClient
    var urls: Set<String>
    var rounds = 0
    /// The error of each URL that did not respond in the last round.
    var errors: [String: String] = [:]
    var report = (status: "", due: ContinuousClock.now)

    /// Bounds the addresses that other members can make this one poll.
    private static let maxURLs = 256

    static func urls(of peers: [ImportVote.Peer], besides own: ImportVote) -> Set<String> {
        Set(peers.filter { $0.id != own.member }.flatMap(\.peerURLs))
    }

    mutating func votes() throws -> [ImportVote] {
        rounds += 1
        let round = try client.wait { [client, urls, own] in await client.votes(at: urls, besides: own) }
        let others = round.votes
        errors = round.errors
        // A log that lags may lack members and addresses.
        let known = Self.urls(of: others.flatMap(\.log.peers), besides: own)
        urls.formUnion(known.subtracting(urls).prefix(max(0, Self.maxURLs - urls.count)))
        return others
    }

    /// Waits for the next round, and logs the reason from time to time.
    ///
    /// - Parameter delay: The time for which the reason must last before it is logged.
    mutating func pause(_ status: String, level: Logger.Level = .notice, after delay: Duration = .zero) throws {
        if status != report.status { report = (status, ContinuousClock.now + delay) }
        if report.due <= ContinuousClock.now {
            Logger(label: "import").log(level: level, "\(status)")
            report.due = ContinuousClock.now + .seconds(30)
        }
        // Poll fast at first, because members usually start together and clients are waiting; then back off.
        try client.pause(milliseconds: rounds < 200 ? 20 : 250)
    }
}

extension ServerConfiguration {
    /// The certificates that etcd accepts and this member does not; nil if it asks its clients for none.
    var stricterCertificateRules: String? {
        let tls = TLSOptions.clients(settings)
        guard tls.requiresCertificate || tls.trustedCAFile != nil else { return nil }
        return
            "a client's certificate is rejected if its key usage lacks digitalSignature, or if it has policy constraints; "
            + "issue such certificates again"
    }

    /// Converts a directory of etcd, or opens one that was taken over earlier. Returns nil for any other directory.
    func openImport(in directory: DataDirectory) throws -> InPlaceImport? {
        if importsEtcd, directory.holdsEtcdFiles {
            let log = Logger(label: "import")
            log.notice("converting etcd's data")
            log.warning("\(ImportElection.fileCopyNotice)")
            if let stricterCertificateRules { log.notice("\(stricterCertificateRules)") }
        }
        do throws(StorageError) {
            return try InPlaceImport.open(directory, isRequested: importsEtcd, walDirectory: walDirectory)
        } catch {
            let advice =
                error.isCorruption ? ". Import the other members, and replace this one if they are a majority" : ""
            throw StartupError.fatal("cannot import \(directory.path): \(error)\(advice)")
        }
    }
}

extension PeerClient {
    /// The vote of the member at a peer URL; nil if it was not imported from etcd.
    func importVote(at url: String) async throws -> ImportVote? {
        let response = try await get(ImportVote.path, at: url)
        return response.status == 200 ? try? CheckedJSON.decode(ImportVote.self, from: response.body) : nil
    }

    /// One vote of each other member of the same cluster that responds, and the error of each URL that does not.
    fileprivate func votes(at urls: Set<String>, besides own: ImportVote) async -> (
        votes: [ImportVote], errors: [String: String]
    ) {
        let errors = NIOLockedValueBox([String: String]())
        let all = await Self.responses(of: urls) { url -> ImportVote? in
            do {
                return try await importVote(at: url)
            } catch {
                errors.withLockedValue { $0[url] = "\(error)" }
                return nil
            }
        }
        var seen = Set([own.member])
        return (
            all.filter { $0.cluster == own.cluster && seen.insert($0.member).inserted }, errors.withLockedValue { $0 }
        )
    }
}

extension ImportVote {
    fileprivate static let path = "/etcd-import"

    /// Serves an imported member's vote on the peer port, to anybody who may read the member list there. It does so for
    /// good, because another member may be imported much later.
    ///
    /// - Parameter next: Serves all other requests.
    func makeHandler(next: any HTTPResponder, onRead: @escaping () -> Void = {}) -> any HTTPResponder {
        let body = ByteBuffer(bytes: (try? JSONEncoder().encode(self)) ?? Data())
        return PortHandler { request, exchange in
            guard request.verb == .get, request.target == Self.path else {
                return next.respond(to: request, on: exchange)
            }
            onRead()
            exchange.respond(.ok, .json, body: body)
        }
    }
}
