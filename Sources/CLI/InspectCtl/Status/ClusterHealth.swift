import EtcdProto
import GoCompat
import InspectProto

/// The conclusions from a `ClusterSurvey`.
///
/// Only evidence makes a cluster healthy: every member has answered for itself, and has completed a quorum read.
struct ClusterHealth {
    enum Verdict: String {
        case healthy, degraded, unavailable, unknown
    }

    struct Member {
        enum State: String {
            case serving
            /// It answers, but has a fault or no quorum.
            case failing
            /// It does not answer, and no member that does is connected to it.
            case down
            /// It does not answer this client, but another member is connected to it.
            case unseen
        }

        let id: UInt64
        /// Its ID, if the name is not known.
        let name: String
        let isLearner: Bool
        let address: String?
        let reading: MemberReading?
        let state: State

        var role: String {
            isLearner ? "learner" : reading?.metrics["etcd_server_is_leader"] == 1 ? "leader" : "voter"
        }
    }

    private(set) var members: [Member] = []
    private(set) var problems: [Problem] = []
    /// The things that could not be examined, each with the reason.
    var unseen: [String] = []
    /// Whether a member has answered that it has no state yet.
    private(set) var hasStartingMember = false

    init(members listed: [Etcdserverpb_Member], answers: [ClusterSurvey.Answer]) {
        let ids = Set(listed.map(\.id))
        // Two clusters can have a member ID in common, because an ID follows from a peer URL and a token.
        let own = answers.filter { $0.reading.map { $0.knownMembers == ids && ids.contains($0.id) } ?? false }
        members = listed.map { Self.member($0, in: own) }
        hasStartingMember = answers.contains(where: \.isStarting)
        for answer in answers { examine(answer, ids: ids) }
        for member in members {
            if let reading = member.reading {
                examine(member, reading)
            } else {
                reportAbsence(of: member, answers.filter { $0.owner == member.id })
            }
        }
        examineArchives()
    }

    private mutating func examineArchives() {
        // A new archive gets its first entries only after an interval. If they stay away, it is reported as behind.
        for archive in archives
        where (archive.hasEntries || archive.outlook == .coldStorage)
            && !restorableArchives.contains(where: { $0.flag == archive.flag })
        {
            let cause =
                switch archive.outlook {
                case .twoHistories: ", because two copies of the cluster have written to it"
                case .coldStorage: " until its files are retrieved from cold storage"
                default: ""
                }
            add(Problem(.archiveNotRestorable, "\(archive.flag) cannot restore the latest changes\(cause)"))
        }
        if problems.isEmpty, awaitsFirstUpload, !isNew {
            unseen.append("whether the archive works, because its first base snapshot is still on its way; try again")
        }
        for obstacle in readings.filter(\.isReturnEnabled).compactMap(\.returnObstacle) {
            add(Problem(.returnBlocked, "after a loss of all disks, the cluster would \(obstacle)"))
        }
        if isCommandUnchecked {
            unseen.append(
                "whether --archive-command has this cluster's history, since the members cannot list what it has stored; "
                    + "add --archive-dir or use --archive-remote, which they check")
        } else if problems.isEmpty, awaitsCheck, !awaitsListing {
            unseen.append("whether the archive has this cluster's history, which no member has checked yet; try again")
        }
        if awaitsListing {
            unseen.append("the remote archive, which no member has checked yet; try again")
        }
    }

    private static func member(_ listed: Etcdserverpb_Member, in answers: [ClusterSurvey.Answer]) -> Member {
        // Behind a load balancer, the metrics and the probe may come from different members.
        let its = answers.filter { $0.reading?.id == listed.id }
        let answer = its.first { $0.owner == listed.id } ?? its.first
        let state: Member.State
        if let reading = answer?.reading {
            state = reading.fault == nil && reading.metrics["etclite_write_stalled"] == 0 ? .serving : .failing
        } else {
            let isCutOff = answers.allSatisfy { $0.reading?.connectedPeers.contains(listed.id) == false }
            state = isCutOff && !answers.isEmpty ? .down : .unseen
        }
        return Member(
            id: listed.id,
            name: listed.name.isEmpty ? GoFormat.hex(listed.id) : String(escapingNonASCII: listed.name.utf8),
            isLearner: listed.isLearner || answer?.reading?.metrics["etcd_server_is_learner"] == 1,
            address: answer?.address ?? listed.clientUrls.first, reading: answer?.reading, state: state)
    }

    /// Adds a problem once, although several members may report it.
    mutating func add(_ problem: Problem) {
        if !problems.contains(where: { $0.text.utf8.elementsEqual(problem.text.utf8) }) { problems.append(problem) }
    }

    private mutating func examine(_ answer: ClusterSurvey.Answer, ids: Set<UInt64>) {
        guard let reading = answer.reading else {
            if answer.owner == nil { unseen.append("\(answer.address): \(answer.failure)") }
            return
        }
        guard reading.knownMembers != ids || !ids.contains(reading.id) else { return }
        let doubt = reading.knownMembers.isDisjoint(with: ids) ? "" : ", or has another list of this one's members"
        add(
            Problem(
                .peerDisconnected, "the member at \(answer.address) belongs to another cluster\(doubt)",
                runbook: Problem.Alert.peerDisconnected.runbook + "#a-member-of-another-cluster"))
    }

    private mutating func reportAbsence(of member: Member, _ answers: [ClusterSurvey.Answer]) {
        let reasons = answers.map { "\($0.address): " + ($0.reading == nil ? $0.failure : "another member answers") }
        let reason = reasons.isEmpty ? "its client URL is not known" : reasons.joined(separator: "; ")
        guard member.state == .unseen else {
            return add(Problem(.memberDown, "\(member.name) is down or cut off (\(reason))"))
        }
        let advice =
            reasons.isEmpty
            ? "; add a valid --user if the cluster has users, or give its address in --endpoints"
            : ", which has just frozen or cannot be reached from here; try again, or give another address of it in "
                + "--endpoints"
        unseen.append("\(member.name) (\(reason))\(advice)")
    }

    private mutating func examine(_ member: Member, _ reading: MemberReading) {
        let name = member.name
        if reading.metrics["etclite_write_stalled"] != 0 {
            // The probe passes with only one fault, which the survey has excluded as NOSPACE.
            let runbook = reading.fault == nil ? "docs/runbooks/full-disk.md" : nil
            add(
                Problem(.writesStalled, "\(name) has a fault: \(reading.fault ?? "its disk is full")", runbook: runbook)
            )
        } else if reading.metrics["etcd_server_has_leader"] == 0 {
            add(Problem(.noLeader, "\(name) has no leader"))
        } else if reading.fault == "NOT READY, STARTING" {
            add(Problem(.memberDown, "\(name) is still starting, and its log says what it waits for"))
        } else if let fault = reading.fault {
            // Only here do the indexes of two members mean a lag: under load, they differ between any two readings.
            let behind = ((readings.map(\.committed).max() ?? 0) - reading.applied).whole
            let text = "\(name) completes no quorum read (\(fault))"
            let isLagging = behind > 0 && members.contains { $0.state == .serving }
            add(isLagging ? Problem(.applyBehind, text + ", and lags by \(behind) entries") : Problem(.noLeader, text))
        }
        for peer in missingPeers(of: member) where peer.state != .down {
            add(Problem(.peerDisconnected, "\(name) has no connection to \(peer.name)"))
        }
        for problem in reading.problems(name: name) { add(problem) }
        for archive in reading.archives {
            for problem in archive.problems(name: name) { add(problem) }
        }
    }

    private func missingPeers(of member: Member) -> [Member] {
        let connected = member.reading?.connectedPeers ?? []
        return members.filter { $0.id != member.id && !connected.contains($0.id) }
    }

    // MARK: Conclusions

    var readings: [MemberReading] { members.compactMap(\.reading) }
    var archives: [ArchiveReading] { readings.flatMap(\.archives) }
    var serving: [Member] { members.filter { $0.state == .serving } }

    /// Two histories in an archive concern all members, also those whose listing does not show them yet.
    var restorableArchives: [ArchiveReading] {
        let spoiled = archives.filter { $0.outlook == .twoHistories }.map(\.destination)
        return archives.filter { $0.isRestorable && !spoiled.contains($0.destination) }
    }

    /// The restorable archives in which a listing has shown this cluster's history. That of a command never does.
    private var checkedArchives: [ArchiveReading] {
        restorableArchives.filter { $0.outlook != nil && $0.destination != "command" }
    }

    /// True until a listing has shown that the archive has this cluster's history.
    var awaitsCheck: Bool { !restorableArchives.isEmpty && checkedArchives.isEmpty && !isCommandUnchecked }

    var isCommandUnchecked: Bool {
        !restorableArchives.isEmpty && checkedArchives.isEmpty && archives.allSatisfy { $0.destination == "command" }
    }

    /// True from the start of a timeline, or of an archive, until a file has arrived there.
    var awaitsFirstUpload: Bool {
        !archives.isEmpty && restorableArchives.isEmpty && !archives.contains(where: \.hasEntries)
    }

    /// Whether the history reaches back to the first entry, so that the archive needs no base snapshot.
    var isNew: Bool { readings.contains { $0.metrics["etclite_history_oldest_index"] == 0 } }

    /// True in the first seconds of a cluster that is to return from its remote archive.
    var awaitsListing: Bool {
        readings.contains(where: \.isReturnEnabled) && readings.allSatisfy { $0.returnOutlook == nil }
    }

    /// The format to which `upgrade finalize` would switch the cluster now, if any. It follows from the metrics, because
    /// `upgrade status` needs root.
    var finalizableFormat: Int? {
        guard members.allSatisfy({ $0.state == .serving && missingPeers(of: $0).isEmpty }),
            !problems.contains(where: { $0.alert == .alarm })
        else { return nil }
        let latest: Set<Double> = Set(readings.map { $0.metrics["etclite_format_latest"] })
        guard latest.count == 1, let target = latest.first,
            readings.allSatisfy({ $0.metrics["etclite_format"] < target })
        else { return nil }
        return Int(exactly: target)
    }

    var verdict: Verdict {
        if readings.isEmpty { return .unknown }
        if serving.isEmpty { return .unavailable }
        return !problems.isEmpty ? .degraded : unseen.isEmpty ? .healthy : .unknown
    }

    /// How many more voters may fail, whichever they are, before the quorum is lost. Nil if that is not known.
    var spareVoters: Int? {
        let voters = members.filter { !$0.isLearner }
        guard !serving.isEmpty, !voters.contains(where: { $0.state == .unseen }) else { return nil }
        let reliable = voters.count { voter in
            voter.state == .serving && !missingPeers(of: voter).contains { $0.state == .serving && !$0.isLearner }
        }
        return max(0, reliable - (voters.count / 2 + 1))
    }

    /// The archive that restores the most, and the age of the oldest write that it may lack. A directory comes last,
    /// because it may be lost with the disks.
    ///
    /// A member without a quorum read does not count, because it cannot know which writes its archive lacks.
    var bestArchive: (archive: ArchiveReading, lossSeconds: Double)? {
        let usable = checkedArchives.filter { $0.member.fault == nil }.sorted { $0.lag < $1.lag }
        guard let best = usable.first(where: { $0.destination != "dir" }) ?? usable.first else { return nil }
        guard best.lag > 0 else { return (best, 0) }
        // A lag runs from the moment at which its member has applied the write, which is late if it had to catch up. So
        // the longest counts, but no write is older than the last one that any member has archived.
        let longestLag = archives.filter { $0.destination == best.destination }.map(\.lag).max() ?? 0
        let newestAge = usable.filter { $0.destination == best.destination }.map(\.newestEntryAge).min() ?? .infinity
        return (best, max(best.lag, min(longestLag, newestAge)))
    }
}
