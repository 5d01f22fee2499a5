import History
import InspectProto

/// The metrics of one member about one destination of its archive.
struct ArchiveReading {
    /// The end of its flag, such as `dir`.
    let destination: String
    let member: MemberReading

    private subscript(name: String) -> Double? {
        member.metrics.samples("etclite_archive_" + name).first { $0["destination"] == destination }?.value
    }

    var flag: String { "--archive-" + destination }
    /// The metric is sampled a few times a second, so only the indexes show the newest writes.
    var lag: Double {
        let sampled: Double = self["lag_seconds"] ?? .infinity
        return sampled == 0 && hasEntries && self["newest_index"] ?? 0 < member.applied ? 1 : sampled
    }
    var newestEntryAge: Double { self["newest_entry_age_seconds"] ?? .infinity }
    /// The result of the member's last listing.
    var outlook: RestoreOutlook? {
        let own = member.metrics.samples("etclite_archive_restore_blocked").first { $0["destination"] == destination }
        return own.flatMap { RestoreOutlook(rawValue: $0["reason"]) }
    }
    /// The metric follows what the member has delivered, and a listing may show that some of it is gone or out of reach.
    var isRestorable: Bool { self["restorable"] == 1 && ![.empty, .gap, .coldStorage].contains(outlook) }
    /// False during the first interval of a new archive.
    var hasEntries: Bool { self["newest_index"] ?? 0 > 0 }

    func problems(name: String) -> [Problem] {
        var found: [Problem] = []
        if let age = self["failure_age_seconds"], age < Problem.Limit.archiveFailureSeconds {
            found.append(Problem(.archiveFailing, "\(flag) of \(name) failed \(age.timeText) ago; its log says why"))
        } else if self["failures_total"] ?? 0 > 0, !hasEntries {
            found.append(Problem(.archiveFailing, "\(flag) of \(name) has only failed so far; its log says why"))
        }
        let conflict: String? =
            switch outlook {
            case .noLatestTimeline:
                "\(flag) has another timeline with writes that this cluster lacks, as after an accidental empty start, or of a copy"
            case .otherTimeline: "a restore from \(flag) would give another state than this cluster's"
            case .disputed:
                "\(flag) has writes that a running cluster has given up, or those of a copy, so a restore would ask"
            default: nil
            }
        if let conflict { found.append(Problem(.archiveConflict, conflict)) }
        let interval = self["interval_seconds"] ?? 0
        if lag > max(Problem.Limit.archiveLagSeconds, Problem.Limit.archiveLagIntervals * interval) {
            found.append(Problem(.archiveBehind, "\(flag) of \(name) is \(lag.timeText) behind"))
        }
        return found
    }
}

extension MemberReading {
    /// Whether `--initial-restore` names the remote archive, from which the cluster then returns by itself.
    var isReturnEnabled: Bool { metrics["etclite_archive_return_enabled"] == 1 }

    /// Whether the member has compared the flags that a return depends on.
    var hasCheckedFlags: Bool { metrics["etclite_archive_return_checked"] == 1 }

    /// `none`, or the reason that would block that return. Nil until the member has checked the archive.
    var returnOutlook: String? { metrics.samples("etclite_archive_return_blocked").first?["reason"] }

    /// The behaviour of a cluster that would not return with its latest state.
    var returnObstacle: String? {
        switch returnOutlook {
        case nil, "none": nil
        case "unreachable": "wait, because the archive cannot be reached"
        case "empty": "wait, because the archive lists no data"
        case "no_latest_timeline": "wait for you to choose a timeline"
        case "other_timeline": "restore another timeline or an earlier point in time"
        case "disputed": "wait for you to choose, because a running cluster has disputed the latest timeline"
        case "gap": "wait, because the archive has a gap"
        case "two_histories": "wait, because two copies of the cluster have written to the archive"
        case "cold_storage": "wait, because files that it needs are in cold storage"
        case "invalid_flags": "wait, because a member's flags do not allow it; its log says which"
        case "cluster_state_existing": "wait, because its first member has --initial-cluster-state existing"
        case "listed_member_missing": "wait for a member that --initial-cluster names, and the cluster does not have"
        case "flags_differ": "wait, because the members' flags differ; search all their logs for 'automatic restore'"
        case let reason?: "wait (\(reason))"
        }
    }

    var archives: [ArchiveReading] {
        metrics.samples("etclite_archive_lag_seconds").map {
            ArchiveReading(destination: $0["destination"], member: self)
        }
    }
}
