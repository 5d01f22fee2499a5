import GoCompat
import InspectProto

/// Something that an operator must act on.
struct Problem: Equatable {
    /// The rule of `alerts.yml` that reports the same, without its prefix. A test compares the runbooks and the limits.
    enum Alert: String, CaseIterable {
        case memberDown = "MemberDown"
        case noLeader = "NoLeader"
        case peerDisconnected = "PeerDisconnected"
        case applyBehind = "ApplyBehind"
        case spaceLow = "SpaceLow"
        case diskLow = "DiskLow"
        case writesStalled = "WritesStalled"
        case alarm = "Alarm"
        case corruptionFound = "CorruptionFound"
        case unusedData = "UnusedData"
        case walPinned = "WALPinned"
        case connectionsHigh = "ConnectionsHigh"
        case certificateExpires = "CertificateExpires"
        case authenticationOff = "AuthenticationOff"
        case archiveBehind = "ArchiveBehind"
        case archiveFailing = "ArchiveFailing"
        case archiveNotRestorable = "ArchiveNotRestorable"
        case archiveConflict = "ArchiveConflict"
        case returnBlocked = "ReturnBlocked"
        case clockOffset = "ClockOffset"
        case noBaseSnapshot = "NoBaseSnapshot"

        var name: String { "Etclite" + rawValue }

        var runbook: String {
            switch self {
            case .memberDown, .noLeader, .peerDisconnected: "docs/runbooks/member-down.md"
            case .applyBehind, .connectionsHigh: "docs/runbooks/slow-cluster.md"
            case .spaceLow: "docs/runbooks/who-fills-the-database.md"
            case .diskLow: "docs/runbooks/full-disk.md"
            case .writesStalled: "docs/runbooks/out-of-service.md"
            case .alarm: "docs/runbooks/nospace-alarm.md"
            case .corruptionFound: "docs/runbooks/bad-disk.md"
            case .unusedData: "docs/repair.md#the-scrub"
            case .walPinned: "docs/runbooks/growing-wal.md"
            case .certificateExpires: "docs/securing.md#rotate-certificates"
            case .archiveBehind, .archiveFailing, .archiveNotRestorable, .archiveConflict:
                "docs/runbooks/failing-archive.md"
            case .authenticationOff: "docs/securing.md"
            case .returnBlocked: "docs/runbooks/cluster-waits-for-its-archive.md"
            case .clockOffset: "docs/runbooks/wrong-clock.md"
            case .noBaseSnapshot: "docs/history.md#retention"
            }
        }
    }

    /// The figures of the alert rules.
    enum Limit {
        static let unappliedEntries = 5000.0
        static let shareOfQuota = 0.8
        /// A volume is low on space if both of these are more than it has free.
        static let shareOfVolume = 0.05
        static let freeBytes = 10.0 * 1024 * 1024 * 1024
        static let pinnedBytes = 256.0 * 1024 * 1024
        static let shareOfConnections = 0.9
        static let certificateDays = 14.0
        static let archiveLagSeconds = 180.0
        static let archiveLagIntervals = 3.0
        static let archiveFailureSeconds = 300.0
        static let clockSeconds = 1.0
    }

    let alert: Alert
    let text: String
    let runbook: String

    init(_ alert: Alert, _ text: String, runbook: String? = nil) {
        self.alert = alert
        self.text = text
        self.runbook = runbook ?? alert.runbook
    }
}

extension MemberReading {
    /// The alerts whose conditions this member's own metrics meet now, except those of the network and the archive.
    func problems(name: String) -> [Problem] {
        var found: [Problem] = []
        func report(_ alert: Problem.Alert, if isMet: Bool, _ text: String) {
            if isMet { found.append(Problem(alert, "\(name) \(text)")) }
        }
        for alarm in metrics.samples("etclite_alarms") where alarm.value > 0 {
            let runbook = alarm["alarm"] == "CORRUPT" ? "docs/runbooks/corrupt-alarm.md" : nil
            found.append(Problem(.alarm, "the alarm \(alarm["alarm"]) is raised", runbook: runbook))
        }
        report(
            .applyBehind, if: committed - applied > Problem.Limit.unappliedEntries,
            "lags: it has yet to apply \((committed - applied).whole) committed entries")
        let quota = metrics["etcd_server_quota_backend_bytes"]
        let used = metrics["etcd_mvcc_db_total_size_in_use_in_bytes"] / quota
        report(
            .spaceLow, if: used > Problem.Limit.shareOfQuota,
            "has little space: its store takes \((used * 100).whole) % of \(GoFormat.size(quota.whole))")
        for (free, size) in zip(metrics.samples("etclite_disk_free_bytes"), metrics.samples("etclite_disk_size_bytes"))
        {
            report(
                .diskLow, if: free.value < min(size.value * Problem.Limit.shareOfVolume, Problem.Limit.freeBytes),
                "has little disk space: its \(free["volume"] == "wal" ? "--wal-dir" : "data directory")'s volume has "
                    + "\(GoFormat.size(free.value.whole)) of \(GoFormat.size(size.value.whole)) free")
        }
        report(
            .corruptionFound, if: metrics["etclite_corrupt_files_kept"] + metrics["etclite_scrub_log_corrupt"] > 0,
            "has found corrupt files")
        report(.unusedData, if: metrics["etclite_scrub_leftovers"] > 0, "has data that nothing refers to")
        report(
            .walPinned, if: metrics["etclite_wal_pinned_bytes"] > Problem.Limit.pinnedBytes,
            "has a WAL that a long read keeps growing")
        let connections = metrics["etclite_client_connections"] / metrics["etclite_client_connections_max"]
        report(.connectionsHigh, if: connections > Problem.Limit.shareOfConnections, "is near its connection limit")
        for days in metrics.samples("etclite_tls_days_until_expiry") {
            report(
                .certificateExpires, if: days.value < Problem.Limit.certificateDays,
                "has a \(days["kind"] == "authority" ? "CA" : "certificate") for its \(days["port"]) port that "
                    + (days.value > 0 ? "expires in \((days.value * 86_400).timeText)" : "has expired"))
        }
        if metrics["etclite_root_password_unused"] > 0 {
            found.append(
                Problem(
                    .authenticationOff,
                    "v3 authentication is off, although --initial-root-password-file is set; that flag acts only on a new "
                        + "cluster. Run: etclitectl user add root && etclitectl auth enable"))
        }
        for offset in metrics.samples("etclite_clock_offset_seconds") where offset["member"] == GoFormat.hex(id) {
            report(
                .clockOffset, if: abs(offset.value) > Problem.Limit.clockSeconds,
                "has a clock that differs from the cluster's time by \(abs(offset.value).timeText)")
        }
        report(
            .noBaseSnapshot, if: metrics["etclite_history_base_needed_bytes"] > 0,
            "has too little space for a base snapshot")
        return found
    }
}

extension Double {
    /// The nearest count. It never traps, whatever a server has sent.
    var whole: Int64 { self > 0 ? Int64(Swift.min(rounded(), 1e18)) : 0 }

    /// This many seconds, in a unit that suits them.
    var timeText: String {
        switch self {
        case ..<120: "\(rounded(.up).whole) s"
        case ..<7200: "\((self / 60).whole) minutes"
        case ..<172_800: "\((self / 3600).whole) hours"
        default: "\((self / 86_400).whole) days"
        }
    }
}
