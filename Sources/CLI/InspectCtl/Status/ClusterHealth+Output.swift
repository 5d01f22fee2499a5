import GoCompat
import OperatorText
import Presentation

extension ClusterHealth {
    /// Such as "Healthy: 3 of 3 members; can lose 1".
    var headline: String {
        let learners = members.count(where: \.isLearner)
        let total = counted(members.count, "member") + (learners > 0 ? ", with \(counted(learners, "learner"))" : "")
        let none = hasStartingMember ? "no member serves yet" : "no member has answered"
        var parts = [members.isEmpty ? none : "\(serving.count) of \(total)"]
        if let spareVoters { parts.append("can lose \(spareVoters)") }
        if verdict == .unavailable, readings.allSatisfy({ $0.fault != nil }) {
            parts.append("no quorum seen")
        }
        if !problems.isEmpty { parts.append(counted(problems.count, "problem")) }
        let unseenMembers = members.count { $0.state == .unseen }
        if !unseen.isEmpty, !members.isEmpty {
            parts.append(
                unseenMembers > 0 ? counted(unseenMembers, "member") + " not seen" : "not everything could be seen")
        }
        let word = verdict.rawValue
        return word.prefix(1).uppercased() + word.dropFirst() + ": " + parts.joined(separator: "; ")
    }

    /// The writes that would be lost with the disks of all members.
    private var loss: String {
        if let (best, seconds) = bestArchive {
            return (seconds > 0 ? "the writes of the last \(seconds.timeText)" : "nothing")
                + (best.destination == "dir" ? ", if the volume of \(best.flag) survives" : "")
        }
        if isCommandUnchecked || awaitsCheck, !serving.isEmpty {
            return "not known, because the members have not seen what the archive holds"
        }
        if let archive = restorableArchives.max(by: { $0.member.applied < $1.member.applied }) {
            return "not known without a quorum; \(archive.flag) "
                + (archive.lag > 0
                    ? "is at least \(archive.lag.timeText) behind" : "has all that its member has applied")
        }
        if awaitsFirstUpload, problems.isEmpty { return "all writes so far, until the archive gets its first file" }
        if !archives.isEmpty { return "possibly everything, because the archive cannot restore the latest changes" }
        guard !readings.isEmpty else { return "not known" }
        return "everything since your last backup, because no archive was seen"
    }

    /// Whether empty members would then restore the latest state by themselves; nil if that is not known.
    private var automaticRestore: (isExpected: Bool?, text: String) {
        let enabled = readings.filter(\.isReturnEnabled)
        if let obstacle = enabled.compactMap(\.returnObstacle).first { return (false, "no, it would " + obstacle) }
        // The members decide, with the code of a start. One that no --initial-cluster names needs no flag.
        let isChecked = !enabled.isEmpty && enabled.allSatisfy(\.hasCheckedFlags)
        guard isChecked || enabled.count == readings.count else {
            return (false, enabled.isEmpty ? "not configured" : "no, because not every member has --initial-restore")
        }
        guard enabled.contains(where: { $0.returnOutlook != nil }) else { return (nil, "not known") }
        guard isChecked else {
            return (nil, "not known, because a member that is down cannot tell its flags")
        }
        return (true, "yes, as far as the last listing of the archive shows")
    }

    private var backupLine: String {
        if archives.isEmpty, unseen.isEmpty, !readings.isEmpty {
            return "Continuous backup: not configured (see docs/archive.md)"
        }
        return "Data at risk if all disks are lost: \(loss). Automatic restore: \(automaticRestore.text)."
    }

    var text: String {
        func safe(_ text: String) -> String { SafeText.escaped(text.utf8) }
        var sections = [[headline]]
        let rows: [[String]] = members.map {
            [$0.name, $0.role, $0.state.rawValue, $0.reading?.release ?? "-", $0.address ?? "-"].map(safe)
        }
        if !rows.isEmpty {
            sections.append([ColumnLayout.text([["MEMBER", "ROLE", "STATE", "RELEASE", "ENDPOINT"]] + rows)])
        }
        sections.append(problems.map { "Problem: \(safe($0.text))\n  See \($0.runbook)" })
        sections.append(unseen.map { "Not seen: " + safe($0) })
        if readings.isEmpty {
            sections.append(["Try another endpoint, or see " + Problem.Alert.memberDown.runbook])
        }
        if readings.isEmpty, hasStartingMember {
            sections.append(["If the member waits for a remote archive, see " + Problem.Alert.returnBlocked.runbook])
        }
        if let format = finalizableFormat {
            sections.append([
                "All members support format \(format). To switch to it, which rules out a rollback, run: etclitectl upgrade finalize"
            ])
        }
        sections.append([backupLine])
        return sections.filter { !$0.isEmpty }.map { $0.joined(separator: "\n") }.joined(separator: "\n\n")
    }

    var json: JSONValue {
        let members: [JSONValue] = members.map {
            [
                "id": GoFormat.hex($0.id), "name": $0.name, "role": $0.role, "state": $0.state.rawValue,
                "release": $0.reading?.release, "endpoint": $0.address,
            ]
        }
        let problems: [JSONValue] = problems.map {
            ["alert": $0.alert.name, "message": $0.text, "runbook": $0.runbook]
        }
        return [
            "verdict": verdict.rawValue, "summary": headline, "canLose": spareVoters, "members": members,
            "problems": problems, "unseen": unseen, "loss": loss,
            "lossSeconds": bestArchive?.lossSeconds.rounded(.up).whole,
            "returnsByItself": automaticRestore.isExpected,
        ]
    }
}
