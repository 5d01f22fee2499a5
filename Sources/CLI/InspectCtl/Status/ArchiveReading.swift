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
    var lag: Double { self["lag_seconds"] ?? .infinity }
    /// The metric follows what the member has uploaded, and the listing of a remote may show that some of it is gone.
    var isRestorable: Bool {
        self["restorable"] == 1 && !(destination == "remote" && ["empty", "gap"].contains(member.returnOutlook))
    }
    /// False during the first interval of a new archive.
    var hasEntries: Bool { self["newest_index"] ?? 0 > 0 }

    /// Release 1.1 counts its failures, but does not say when the last one was. If writes wait, it may still be failing.
    var mayBeFailing: Bool { self["failure_age_seconds"] == nil && self["failures_total"] ?? 0 > 0 && lag > 0 }

    func problems(name: String) -> [Problem] {
        var found: [Problem] = []
        if let age = self["failure_age_seconds"], age < Problem.Limit.archiveFailureSeconds {
            found.append(Problem(.archiveFailing, "\(flag) of \(name) failed \(age.timeText) ago; its log says why"))
        } else if self["failures_total"] ?? 0 > 0, !hasEntries {
            found.append(Problem(.archiveFailing, "\(flag) of \(name) has only failed so far; its log says why"))
        }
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

    /// `none`, or the reason that would block that return. Nil until the member has checked the archive.
    var returnOutlook: String? { metrics.samples("etclite_archive_return_blocked").first?["reason"] }

    /// The behaviour of a cluster that would not return with its latest state.
    var returnObstacle: String? {
        switch returnOutlook {
        case nil, "none": nil
        case "unreachable": "wait, because the archive cannot be reached"
        case "empty": "wait, because the archive lists no data"
        case "no_latest_timeline": "wait for you to choose a timeline"
        case "other_timeline": "return with another timeline or an earlier moment"
        case "gap": "wait, because the archive has a gap"
        case "two_histories": "wait, because two copies of the cluster have written to the archive"
        case let reason?: "wait (\(reason))"
        }
    }

    var archives: [ArchiveReading] {
        metrics.samples("etclite_archive_lag_seconds").map {
            ArchiveReading(destination: $0["destination"], member: self)
        }
    }
}
