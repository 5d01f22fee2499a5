import HTTPTransport
import History
import NIOCore
import ReplicaRuntime

/// Writes the metrics of the history and the archive. docs/archive.md has alert rules for them.
package struct HistoryMetrics {
    let status: ArchiverStatus
    /// In nanoseconds since 1970 UTC.
    let now = WallClock.systemTime

    package init(status: ArchiverStatus) { self.status = status }

    package func write(into page: inout ByteBuffer) {
        page.writeMetric(
            "etclite_backup_age_seconds", .gauge, age(status.backupTime),
            help:
                "Time since this member last made and verified a backup or a base snapshot, in seconds; +Inf if unknown."
        )
        if let window = status.window { writeHistory(window, into: &page) }
        if !status.destinations.isEmpty { writeArchive(into: &page) }
        if let isEnabled = status.isReturnEnabled { writeReturn(isEnabled: isEnabled, into: &page) }
    }

    private func writeReturn(isEnabled: Bool, into page: inout ByteBuffer) {
        page.writeMetric(
            "etclite_archive_return_enabled", .gauge, isEnabled ? "1" : "0",
            help: "Whether --initial-restore names the remote archive (1) or not (0).")
        page.writeMetric(
            "etclite_archive_return_checked", .gauge, status.flagsOutlook == nil ? "0" : "1",
            help:
                "Whether this member has compared the flags of all members that an automatic restore needs (1) or not (0)."
        )
        let reason =
            switch status.flagsOutlook {
            case nil, .clear: status.remote?.outlook?.rawValue
            // The members that have that archive report on it.
            case .otherArchive: String?.none
            case let obstacle?: obstacle.rawValue
            }
        guard let reason else { return }
        page.writeMetric(
            "etclite_archive_return_blocked", .gauge,
            [("reason", reason, reason == RestoreOutlook.clear.rawValue ? "0" : "1")],
            help: "Whether something keeps this cluster from returning from its remote archive (1) or not (0).")
    }

    private func seconds(_ nanoseconds: Int64) -> String { "\(Double(nanoseconds / 1_000_000) / 1000)" }
    private func age(_ time: Int64?) -> String { time.map { seconds(max(0, now - max(0, $0))) } ?? "+Inf" }

    private func writeHistory(_ window: RetainedWindow, into page: inout ByteBuffer) {
        func write(_ name: String, _ kind: MetricKind, _ value: String, help: String) {
            page.writeMetric("etclite_history_" + name, kind, value, help: help)
        }
        write(
            "oldest_index", .gauge, "\(window.start.index)", help: "Log index after which the history has every change."
        )
        write("newest_index", .gauge, "\(window.end.index)", help: "Index of the last log entry in the history.")
        write(
            "oldest_timestamp_seconds", .gauge, seconds(window.start.time),
            help: "Time after which the history has every change, in seconds since 1970-01-01 UTC; 0 if it has all.")
        write(
            "newest_timestamp_seconds", .gauge, seconds(window.end.time),
            help: "Time of the last log entry in the history, in seconds since 1970-01-01 UTC.")
        write("bytes", .gauge, "\(status.bytes)", help: "Size of the history including its base snapshots, in bytes.")
        write(
            "allowed_bytes", .gauge, "\(status.allowedBytes)",
            help: "Size limit of the history, set by --history-max-bytes or by the free disk space, in bytes.")
        write(
            "limited_by_size", .gauge, status.isLimitedBySize ? "1" : "0",
            help: "Whether the size limit has removed changes that are still within the retention (1) or not (0).")
        write(
            "gaps_total", .counter, "\(status.gaps)",
            help: "Number of times that recording the history was interrupted.")
        write(
            "failures_total", .counter, "\(status.failures)",
            help: "Number of history files that were unusable, and of base snapshots that could not be made.")
        write(
            "base_index", .gauge, "\(status.baseIndex ?? 0)",
            help: "Log index of the newest local base snapshot; 0 without one.")
        write(
            "base_age_seconds", .gauge, age(status.baseTime),
            help: "Age of the newest local base snapshot, in seconds; +Inf without one.")
        write(
            "base_needed_bytes", .gauge, "\(status.bytesNeededForBase)",
            help: "Size limit with which a missing base snapshot would fit, in bytes; 0 if none is missing.")
    }

    private func writeArchive(into page: inout ByteBuffer) {
        func write(_ name: String, _ kind: MetricKind, help: String, _ value: (ArchiverStatus.Destination) -> String) {
            page.writeMetric(
                "etclite_archive_" + name, kind, status.destinations.map { ("destination", $0.name, value($0)) },
                help: help)
        }
        write("newest_index", .gauge, help: "Index of the newest log entry that this member has archived.") {
            "\($0.index)"
        }
        write(
            "newest_entry_age_seconds", .gauge,
            help: "Age of the newest archived log entry, in seconds; it grows while idle."
        ) {
            age($0.index > 0 ? $0.time : nil)
        }
        write(
            "lag_seconds", .gauge,
            help: "Time for which the oldest unarchived entry or base snapshot has waited, in seconds."
        ) {
            seconds($0.lag)
        }
        write(
            "restorable", .gauge,
            help:
                "Whether the archive and the files that wait for it follow a base snapshot without a gap (1) or not (0)."
        ) {
            $0.isRestorable ? "1" : "0"
        }
        write("failures_total", .counter, help: "Number of failed attempts to archive a file.") { "\($0.failures)" }
        write("failure_age_seconds", .gauge, help: "Time since the last such failure, in seconds; +Inf without one.") {
            age($0.failureTime)
        }
        write("interval_seconds", .gauge, help: "Value of --archive-interval, in seconds.") { _ in
            seconds(status.archiveInterval)
        }
        write("gaps_total", .counter, help: "Number of gaps in what this member has archived.") { "\($0.gaps)" }
        let outlooks = status.destinations.compactMap { store in store.outlook.map { (store.name, $0) } }
        guard !outlooks.isEmpty else { return }
        let name = "etclite_archive_restore_blocked"
        page.writeMetricHeader(
            name, .gauge,
            help:
                "Whether the last listing shows that a restore would fail, ask for a choice or give another state (1) or not (0)."
        )
        for (destination, outlook) in outlooks {
            page.writeString(
                "\(name){destination=\"\(destination)\",reason=\"\(outlook.rawValue)\"} \(outlook == .clear ? 0 : 1)\n")
        }
    }
}
