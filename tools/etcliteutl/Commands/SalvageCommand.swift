import ArgumentParser
import Discovery
import OperatorText
import Presentation
import Recovery
import Repair
import StorageFiles

import enum GoCompat.JSONValue

struct SalvageCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "salvage",
        abstract: "Save what is readable in a corrupt data directory or backup, and list what is not.",
        discussion: """
            The last resort, for when neither another member nor replay can rebuild tree.db. It reads every page with a valid \
            checksum, completes the keys from the history and the log, and creates the only member of a new cluster with the \
            keys, leases, users and roles of both APIs. Old revisions and events are not kept. The server must be stopped.
            Exits with status 1 if anything was lost; the new directory is created all the same.
            """
    ).withExamples("/var/lib/etclite --into new.etcd", "backup.db --into new.etcd --name node-1")

    @Argument(help: ArgumentHelp("The corrupt data directory or backup.", valueName: "source"))
    var source: String

    @Option(
        name: [.long, .customLong("data-dir")], help: ArgumentHelp("The data directory to create.", valueName: "dir"))
    var into: String

    @Option(help: "The member name. Defaults to that of the corrupt member, or else \"default\".")
    var name: String?

    @Option(help: "Comma-separated peer URLs. Defaults to those of the corrupt member, or else http://localhost:2380.")
    var initialAdvertisePeerUrls: String?

    @OptionGroup var bump: BumpOptions

    @Flag(help: "If the root user is unreadable or was not recorded, turn authentication off instead of failing.")
    var withoutAuth = false

    @OptionGroup var common: CommonOptions

    func validate() throws { _ = try peerURLs() }

    private func peerURLs() throws -> [String]? {
        try RestoredMembership.ofFlags(name: name, advertised: initialAdvertisePeerUrls).peerURLs
    }

    func run() throws {
        var salvage = Salvage()
        salvage.peerURLs = try peerURLs()
        salvage.name = name
        salvage.bump = bump.bumpRevision
        salvage.mayDropAuth = withoutAuth
        let report = try salvage.run(source, into: into, progress: common.progressReporter())
        for notice in report.notices { Output.note(SafeText.escaped(notice.utf8)) }
        if common.json { Output.print(json: json(report)) } else { printText(report) }
        if !report.salvaged.losses.isEmpty { throw ExitCode(1) }
    }

    private func printText(_ report: Salvage.Report) {
        let salvaged = report.salvaged
        let backup = report.restored.backup
        let losses = report.salvaged.losses
        for key in losses.keys {
            Output.print("\(key.reason.rawValue): \(key.space.name) \(KeyFormat.format(key.key))")
        }
        for range in losses.ranges {
            let after = range.after.map(KeyFormat.format)
            let before = range.before.map(KeyFormat.format)
            Output.print(
                "missing range: \(range.space.name) after \(after ?? "(the start)") and before \(before ?? "(the end)")"
            )
        }
        for problem in losses.problems { Output.print("lost: " + SafeText.escaped(problem.utf8)) }
        if !losses.isEmpty { Output.print("") }
        let pages = salvaged.corruptPages
        var rows = [
            ("salvaged", into),
            ("from", "\(report.file), " + (salvaged.stored.map { "at index \($0)" } ?? "at an unknown index")),
            (
                "unreadable pages",
                pages.isEmpty ? "none that hold data" : "\(pages.count): " + SafeText.shortened("\(pages)", to: 100)
            ),
            ("member", "\(report.restored.member.identity.member) (new)"),
            ("cluster", "\(report.restored.member.identity.cluster) (new)"),
            ("applied", "\(salvaged.reached)"),
            ("v2 keys", "\(count(backup.nodes, "node")), at index \(report.restored.member.counters.keysIndex)"),
            ("v3 keys", "\(backup.keys), at revision \(report.restored.member.counters.revision)"),
        ]
        for reason in LostKey.Reason.allCases where losses.keys.contains(where: { $0.reason == reason }) {
            rows.append((reason.rawValue, "\(losses.keys.count { $0.reason == reason }) \(meaning(of: reason))"))
        }
        if !losses.ranges.isEmpty {
            rows.append(("missing ranges", "\(losses.ranges.count), in which keys with unknown names may be lost"))
        }
        let loss = losses.keys.contains { $0.reason == .unreadable } ? "DATA WAS LOST" : "DATA MAY BE LOST"
        rows.append(
            ("result", losses.isEmpty ? "nothing was lost: the keys match the state hash" : loss + ", as listed above"))
        Output.print(table: rows)
        let from = SafeText.shellQuoted(source)
        let new = SafeText.shellQuoted(into)
        if report.canReplay {
            Output.print(
                "\nReplay can rebuild this member without a loss, and keeps its identity and old revisions. Prefer it:\n"
                    + "  etcliteutl replay \(from) --into \(SafeText.shellQuoted(DataDirectory(path: into).path + "-replayed"))"
            )
        }
        Output.print(
            "\nTo use the salvaged directory, keep all members of the old cluster stopped, and run with the usual flags:\n"
                + "  etclite --name \(SafeText.shellQuoted(report.name)) --data-dir \(new)")
    }

    private func meaning(of reason: LostKey.Reason) -> String {
        switch reason {
        case .unreadable: "keys were not restored, because their values are unreadable"
        case .unconfirmed: "keys were not restored: they existed once, but their last state is unknown"
        case .outdated: "keys are as they were before log entries that were not applied and may have changed them"
        case .recreated: "v2 directories were created again, without their TTLs"
        }
    }

    private func json(_ report: Salvage.Report) -> JSONValue {
        let salvaged = report.salvaged
        let restored = report.restored
        let losses = report.salvaged.losses
        let keys: [JSONValue] = losses.keys.map {
            ["api": $0.space.name, "reason": $0.reason.rawValue, "key": JSONBytes($0.key)]
        }
        let ranges: [JSONValue] = losses.ranges.map {
            ["api": $0.space.name, "after": $0.after.map(JSONBytes.init), "before": $0.before.map(JSONBytes.init)]
        }
        return [
            "directory": into, "source": report.file, "memberID": "\(restored.member.identity.member)",
            "clusterID": "\(restored.member.identity.cluster)", "storedIndex": salvaged.stored.map { $0.value },
            "appliedIndex": salvaged.reached.value, "v2Index": restored.member.counters.keysIndex,
            "revision": report.restored.member.counters.revision,
            "nodes": restored.backup.nodes, "keys": restored.backup.keys, "corruptPages": salvaged.corruptPages,
            "lossless": losses.isEmpty, "verified": salvaged.isVerified, "canReplay": report.canReplay,
            "lostKeys": keys,
            "lostRanges": ranges, "problems": losses.problems,
        ]
    }
}
