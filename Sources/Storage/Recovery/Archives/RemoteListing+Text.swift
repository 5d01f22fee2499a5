import Archiving
import OperatorText
import StorageFiles

extension RemoteListing {
    /// The reason why no cluster can be founded from this listing, and the command that decides; nil if one can.
    package func obstacle(in remote: String) -> String? {
        switch verdict {
        case .startEmpty, .restore: return nil
        case .noData where isUnused:
            return
                "\(remote) lists no data. A wrong password or path looks the same, so check both first. Only if this "
                + "cluster is new, run: etcliteutl mark-new --archive-remote \(SafeText.shellQuoted(remote))"
        case .noData:
            return "\(remote) lists no data, but has \(foreignName ?? "the records of an earlier cluster"). Check the "
                + "path and the password; give a new cluster a path of its own"
        case .noLatestTimeline:
            // Their last indexes would suggest that the highest is the latest.
            let list = timelines.map(\.description).joined(separator: ", ")
            return "no timeline of \(remote) has seen all the others, and one may belong to a cluster that still runs "
                + "(\(list)). This command decides, and without --timeline compares them: "
                + Self.chooseCommand(remote, timeline: "ID")
        case .disputed(let timeline):
            return Disputes.explanation(of: timeline) + ". This command decides, and without --timeline compares the "
                + "timelines: " + Self.chooseCommand(remote, timeline: "ID")
        }
    }

    /// A warning that the last choice no longer counts; nil if it does, or has been carried out.
    package func lapse(in remote: String) -> String? {
        lapsedChoice.map { choice in
            "the choice of timeline \(choice.timeline)\(choice.index.map { " at index \($0)" } ?? "") has lapsed, "
                + "because \(remote) has changed since. If you still want that state, stop all members, and run: "
                + Self.chooseCommand(remote, timeline: "\(choice.timeline)\(choice.index.map { " --to \($0)" } ?? "")")
        }
    }

    package static func chooseCommand(_ remote: String, timeline: String) -> String {
        "etcliteutl choose --archive-remote \(SafeText.shellQuoted(remote)) --timeline \(timeline)"
    }
}

extension Disputes {
    package static func explanation(of timeline: Timeline) -> String {
        "timeline \(timeline) is disputed: a running cluster has found that it has writes which that cluster gave up, or "
            + "those of a copy"
    }
}
