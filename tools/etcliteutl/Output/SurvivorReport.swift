import GoCompat
import OperatorText
import Presentation
import Recovery
import StorageFiles

/// The output of `status` for several directories: a comparison, the best survivor, and the commands to run next.
struct SurvivorReport {
    let choice: SurvivorChoice

    private struct Step {
        let text: String
        var commands: [String] = []
    }

    var text: String {
        var lines = choice.survivors.flatMap { survivor in
            let name = survivor.member.map { " (\(SafeText.escaped($0.name.utf8)))" } ?? ""
            let identity = survivor.identity.map { "member \($0.member)\(name) of cluster \($0.cluster)" }
            let log = survivor.last.map { last in
                "last entry: term \(last.term), index \(last.index)"
                    + (survivor.status.map { "; committed at least \($0.commit)" } ?? "")
            }
            return ["\(survivor.path):"] + [identity, log, verdict(survivor)].compactMap { $0.map { "  " + $0 } }
        }
        lines += ["", "best survivor: \(choice.best?.path ?? "none")", reason, "", "Next:"]
        for (number, step) in zip(1..., steps) {
            lines += ["\(number). \(step.text)"] + step.commands.map { "     " + $0 }
        }
        return lines.joined(separator: "\n")
    }

    var json: JSONValue {
        let directories = choice.survivors.map { survivor -> JSONValue in
            let identity = survivor.identity
            let last = survivor.last
            let member = survivor.member
            return [
                "directory": survivor.path, "memberID": identity.map { "\($0.member)" },
                "clusterID": identity.map { "\($0.cluster)" }, "name": member?.name, "lastTerm": last?.term.value,
                "lastIndex": last?.index.value, "commitIndex": survivor.status?.commit.value,
                "learner": member?.isLearner,
                "running": survivor.isRunning, "excluded": survivor.exclusion?.kind.rawValue,
                "verdict": verdict(survivor),
            ]
        }
        return [
            "best": choice.best?.path.json ?? JSONValue.null, "reason": reason, "hasQuorum": choice.hasQuorum,
            "directories": directories, "commands": steps.flatMap(\.commands),
        ]
    }

    private func verdict(_ survivor: Survivor) -> String {
        if let (kind, reason) = survivor.exclusion {
            return
                "excluded, \(kind == .otherCluster ? "other cluster" : kind.rawValue): \(SafeText.escaped(reason.utf8))"
        }
        var parts = [
            choice.best.map {
                $0.path == survivor.path ? "best" : $0.isAhead(of: survivor) ? "behind" : "as up to date"
            }
                ?? "usable"
        ]
        if survivor.member?.isLearner == true { parts.append("a learner, which --force-new-cluster makes a voter") }
        if case .history = survivor.corruption { parts.append("some history files are corrupt") }
        if survivor.isRunning { parts.append("running, so its log may still grow") }
        return parts.joined(separator: "; ")
    }

    private var reason: String {
        if choice.isAmbiguous {
            return "The directories belong to different clusters or timelines, whose logs cannot be compared."
        }
        guard let last = choice.best?.last else { return "No directory can be used as it is." }
        return "No usable directory has a more up-to-date log than term \(last.term), index \(last.index): "
            + "the later term wins, and then the higher index."
    }

    private var steps: [Step] {
        if choice.isAmbiguous {
            return [Step(text: "Run this command again with only the directories of the cluster to recover.")]
        }
        guard !choice.hasQuorum else {
            return [
                Step(
                    text:
                        "The usable directories hold a majority of the voters, so the quorum is not lost. Start their members as "
                        + "usual, without forcing a new cluster, and then replace the others.")
            ]
        }
        let repairs = choice.corruptAhead.map { survivor in
            guard survivor.exclusion?.kind != .incomplete else {
                return Step(
                    text:
                        "\(survivor.path) lacks the end of its log, and may still have the latest entries. Prefer the original, if it "
                        + "is a copy. Otherwise this makes a new cluster of one from it:",
                    commands: ["etcliteutl replay \(SafeText.shellQuoted(survivor.path)) --to now --into NEW"])
            }
            let remedy = Remedy(survivor.corruption ?? .state(canReplay: true), of: survivor.path)
            let loss =
                choice.best == nil
                ? "is corrupt" : "is corrupt, but has later entries, which may have been acknowledged"
            return Step(
                text: "\(survivor.path) \(loss). Repair it, and compare the result with the others:",
                commands: remedy.commands)
        }
        guard let best = choice.best else {
            let restore = [
                "etcliteutl restore BACKUP --data-dir NEW", "etcliteutl restore --archive ARCHIVE --data-dir NEW",
            ]
            return repairs + [
                Step(text: "\(repairs.isEmpty ? "Restore" : "Or restore") a backup or an archive:", commands: restore)
            ]
        }
        let endpoint = best.member?.clientURLs.first.map { " --endpoints " + SafeText.shellQuoted($0) } ?? ""
        let others = best.status?.members.filter { !$0.isRemoved && $0.id != best.identity?.member } ?? []
        let additions = others.map { member in
            let name = member.name.isEmpty ? "NAME" : member.name
            let urls = member.peerURLs.joined(separator: ",")
            return
                "ETCDCTL_API=3 etclitectl\(endpoint) member add \(SafeText.shellQuoted(name)) --peer-urls \(SafeText.shellQuoted(urls))"
        }
        // The marker of an earlier recovery would make the member ignore the flag.
        let directory = DataDirectory(path: best.path)
        let reset =
            MarkerFile.forced.exists(in: directory)
            ? ["rm " + SafeText.shellQuoted(MarkerFile.forced.path(in: directory))] : []
        return repairs + [
            Step(
                text:
                    "Stop all members, and make sure that the lost ones stay down. Writes that only they had are lost."),
            Step(
                text:
                    "Make the best survivor a cluster of one. Prefer `etcliteutl replay --to now`, as in "
                    + "docs/runbooks/lost-quorum.md, which repeats no revision. To keep its IDs and its whole log instead, "
                    + "start it like this, with its TLS and other usual flags added:",
                commands: reset + [startCommand(best)]
            ),
            Step(
                text:
                    "Add the other members one at a time. Start each with an empty data directory and the printed settings "
                    + "before you add the next:", commands: additions),
        ]
    }

    private func startCommand(_ survivor: Survivor) -> String {
        var words = ["etclite", "--data-dir", survivor.path, "--force-new-cluster"]
        guard let member = survivor.member else { return words.map(SafeText.shellQuoted).joined(separator: " ") }
        if !member.name.isEmpty { words += ["--name", member.name] }
        let kinds = [
            (member.peerURLs, "--initial-advertise-peer-urls", "--listen-peer-urls"),
            (member.clientURLs, "--advertise-client-urls", "--listen-client-urls"),
        ]
        for (urls, advertise, listen) in kinds where !urls.isEmpty {
            words += [advertise, urls.joined(separator: ",")]
            // A member cannot listen on a host name.
            let hosts = urls.map { (try? MemberURL(parsing: $0)).flatMap { HostAndPort($0.authority)?.host } ?? "" }
            if hosts.allSatisfy({ $0 == "localhost" || HostAndPort.isAddress($0) }) {
                words += [listen, urls.joined(separator: ",")]
            }
        }
        return words.map(SafeText.shellQuoted).joined(separator: " ")
    }
}
