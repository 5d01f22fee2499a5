import EtcdProto
import Foundation
import InspectProto
import Testing

@testable import InspectCtl

@Suite("The conclusions of status from the members' metrics")
struct ClusterHealthTests {
    private static let root = URL(filePath: #filePath).appending(path: "../../..").standardized.path

    /// A cluster with a member for each page, which adds to the metrics of a healthy one.
    ///
    /// - Parameters:
    ///   - failing: The member that completes no quorum read.
    ///   - cut: Two members without a connection to each other.
    private func health(_ pages: String..., failing: Int = 0, cut: Set<Int> = []) -> ClusterHealth {
        let ids = 1...pages.count
        let answers = zip(ids, pages).map { id, page in
            var lines = [page, "etcd_server_id{server_id=\"\(id)\"} 1", "etcd_server_has_leader 1"]
            for peer in ids {
                lines.append("etcd_network_known_peers{Remote=\"\(peer)\"} 1")
                lines.append("etcd_network_active_peers{Remote=\"\(peer)\"} \(cut == [id, peer] ? 0 : 1)")
            }
            let metrics = ScrapedMetrics(page: Array(lines.joined(separator: "\n").utf8))
            let reading = MemberReading(metrics: metrics, fault: id == failing ? "timeout" : nil)
            return ClusterSurvey.Answer(address: "host-\(id)", owner: UInt64(id), reading: reading)
        }
        return ClusterHealth(members: ids.map { id in .with { $0.id = UInt64(id) } }, answers: answers)
    }

    private func archive(_ changes: [String: Int] = [:], at destination: String = "remote", isListed: Bool = true)
        -> String
    {
        ["lag_seconds": 0, "restorable": 1, "newest_index": 9].merging(changes) { $1 }
            .map { "etclite_archive_\($0){destination=\"\(destination)\"} \($1)\n" }.joined()
            + (isListed ? "etclite_archive_restore_blocked{destination=\"\(destination)\",reason=\"none\"} 0\n" : "")
    }

    @Test func writeThatTheSampledLagOmitsIsAtRisk() {
        #expect(health(archive() + "etcd_server_proposals_applied_total 9").bestArchive?.lossSeconds == 0)
        #expect(health(archive() + "etcd_server_proposals_applied_total 10").bestArchive?.lossSeconds == 1)
    }

    @Test func archiveThatNoMemberHasCheckedPromisesNothing() {
        let command = archive(at: "command", isListed: false)
        for unchecked in [health(archive(isListed: false)), health(command), health(command, archive(at: "command"))] {
            #expect(unchecked.verdict == .unknown && unchecked.bestArchive == nil)
        }
        let both = health(command + archive(at: "dir"))
        #expect(both.verdict == .healthy && both.bestArchive?.archive.destination == "dir")
    }

    /// The rules, with each `runbook_url` as Prometheus expands it if no base is set.
    private func rules() throws -> [String] {
        let text = try String(contentsOfFile: Self.root + "/tools/packaging/monitoring/alerts.yml", encoding: .utf8)
        let expanded = text.replacing(/'\{\{ \$externalLabels\.runbook_base \}\}([^']+)'/) { String($0.output.1) }
        return Array(expanded.components(separatedBy: "- alert: ").dropFirst())
    }

    @Test func everyAlertLinksToARunbookThatExists() throws {
        for rule in try rules() {
            let link = try #require(rule.firstMatch(of: /runbook_url: ([^#\n]+)#?(.*)/), "\(rule)")
            let page = try? String(contentsOfFile: Self.root + "/" + link.1, encoding: .utf8)
            let heading = link.2.isEmpty ? "# " : "# " + link.2.replacing("-", with: " ") + "\n"
            #expect(page?.lowercased().contains(heading) == true, "\(link.0)")
        }
    }

    @Test(arguments: Problem.Alert.allCases)
    func problemHasTheRunbookAndTheFiguresOfItsAlert(alert: Problem.Alert) throws {
        typealias Limit = Problem.Limit
        let figures: [Problem.Alert: String] = [
            .applyBehind: "> \(Limit.unappliedEntries.whole)\n", .spaceLow: "> \(Limit.shareOfQuota)\n",
            .walPinned: "> \(Limit.pinnedBytes.whole >> 20) * 1024 * 1024\n",
            .connectionsHigh: "> \(Limit.shareOfConnections)\n", .clockOffset: "> \(Limit.clockSeconds.whole)\n",
            .certificateExpires: "< \(Limit.certificateDays.whole)\n",
            .diskLow: "< \(Limit.shareOfVolume) and etclite_disk_free_bytes "
                + "< \(Limit.freeBytes.whole >> 30) * 1024 * 1024 * 1024\n",
            .archiveFailing: "[\(Limit.archiveFailureSeconds.whole / 60)m]",
            .archiveBehind: "> \(Limit.archiveLagSeconds.whole) unless etclite_archive_lag_seconds "
                + "<= \(Limit.archiveLagIntervals.whole) *",
        ]
        let rule = try #require(try rules().first { $0.hasPrefix(alert.name + "\n") })
        #expect(rule.contains("runbook_url: \(alert.runbook)\n"))
        if let figure = figures[alert] { #expect(rule.contains(figure)) }
    }

    @Test func figureIsAProblemOnlyBeyondItsLimit() {
        let limits: [(Problem.Alert, String, Int)] = [
            (.applyBehind, "etcd_server_proposals_committed_total", 5000),
            (.spaceLow, "etcd_server_quota_backend_bytes 100\netcd_mvcc_db_total_size_in_use_in_bytes", 80),
            (.connectionsHigh, "etclite_client_connections_max 100\netclite_client_connections", 90),
            (.walPinned, "etclite_wal_pinned_bytes", 256 << 20), (.corruptionFound, "etclite_corrupt_files_kept", 0),
            (.clockOffset, "etclite_clock_offset_seconds{member=\"1\"}", 1),
            (.writesStalled, "etclite_write_stalled", 0),
            (.archiveBehind, "etclite_archive_lag_seconds", 180),
            (.archiveBehind, "etclite_archive_interval_seconds 600\netclite_archive_lag_seconds", 1800),
        ]
        for (alert, series, limit) in limits {
            #expect(health("\(series) \(limit)").verdict == .healthy)
            for value in ["\(limit + 1)", "+Inf"] {
                #expect(health("\(series) \(value)").problems.map(\.alert) == [alert])
            }
        }
    }

    @Test func oldFailureOfTheArchiveIsNoProblem() {
        #expect(health(archive(["failures_total": 1, "failure_age_seconds": 299])).verdict == .degraded)
        #expect(
            health(archive(["failures_total": 1, "failure_age_seconds": 300, "lag_seconds": 5])).verdict == .healthy)
    }

    @Test func newArchiveIsNoProblemButOneWithAGapIs() {
        let empty = archive(["restorable": 0, "newest_index": 0])
        let new = health(empty + "etclite_history_oldest_index 0")
        #expect(new.verdict == .healthy && new.text.contains("lost: all writes so far"))
        #expect(health(empty + "etclite_history_oldest_index 90").verdict == .unknown, "restored data is not safe yet")
        #expect(health(archive(["restorable": 0])).problems.map(\.alert) == [.archiveNotRestorable])
        #expect(health(archive(["restorable": 0]), archive()).verdict == .healthy)
    }

    @Test func volumeIsLowOnlyIfItsShareAndItsBytesAre() {
        func alerts(free: Int, of size: Int) -> [Problem.Alert] {
            health("etclite_disk_free_bytes{volume=\"wal\"} \(free)\netclite_disk_size_bytes{volume=\"wal\"} \(size)")
                .problems.map(\.alert)
        }
        #expect(alerts(free: 49, of: 1000) == [.diskLow] && alerts(free: 50, of: 1000) == [])
        #expect(alerts(free: 10 << 30, of: 4 << 40) == [])
    }

    @Test func historyThatWasOnceCutShortIsNoProblem() {
        #expect(health("etclite_history_limited_by_size 1").verdict == .healthy)
    }

    @Test(arguments: ["no_latest_timeline", "other_timeline", "disputed"])
    func rivalTimelineIsAProblemWithoutAnAutomaticReturn(reason: String) {
        let page =
            archive(isListed: false) + "etclite_archive_restore_blocked{destination=\"remote\",reason=\"\(reason)\"} 1"
        #expect(health(page).problems.map(\.alert) == [.archiveConflict])
    }

    @Test func laggingMemberIsReportedAndDoesNotLowerTheLoss() {
        let ahead = "etcd_server_proposals_committed_total 70"
        let text = health(
            archive(["lag_seconds": 40, "newest_entry_age_seconds": 40]) + ahead, archive(["lag_seconds": 50]),
            archive(), failing: 3
        )
        .text
        #expect(text.contains("lags by 70 entries") && text.contains("the writes of the last 40 s"))
    }

    @Test func memberThatHasJustCaughtUpDoesNotLowerTheLoss() {
        let pages = [16, 1].map { archive(["lag_seconds": $0, "newest_entry_age_seconds": 900]) }
        #expect(health(pages[0], pages[1]).text.contains("the writes of the last 16 s"))
    }

    @Test func clusterThatCanBeFinalizedSaysSoAndIsHealthy() {
        func page(format: Int = 1, latest: Int = 2) -> String {
            "etclite_format \(format)\netclite_format_latest \(latest)\n"
        }
        let ready = health(page(), page(), page())
        #expect(ready.verdict == .healthy && ready.problems.isEmpty)
        #expect(ready.text.split(separator: "\n").count { $0.contains("etclitectl upgrade finalize") } == 1)
        for other in [
            health(""), health(page(), ""), health(page(), page(latest: 3)), health(page(format: 2)),
            health(page(), page(format: 2)), health(page(), page(), failing: 2), health(page(), page(), cut: [1, 2]),
            health(page() + "etclite_alarms{alarm=\"NOSPACE\"} 1"), ClusterHealth(members: [], answers: []),
        ] {
            #expect(!other.text.contains("finalize"), "\(other.text)")
        }
    }

    @Test func cutBetweenTwoFollowersLeavesNoMemberToLose() {
        #expect(health("", "", "", cut: [2, 3]).headline == "Degraded: 3 of 3 members; can lose 0; 2 problems")
    }

    @Test func returnIsPromisedOnlyAfterAListingWithoutAnObstacle() {
        let enabled = archive(isListed: false) + "etclite_archive_return_enabled 1\netclite_archive_return_checked 1\n"
        func page(_ reason: String) -> String {
            // A listing cannot show an obstacle in the flags.
            let listed =
                ["invalid_flags", "cluster_state_existing", "listed_member_missing", "flags_differ"].contains(reason)
                ? "none" : reason
            return enabled + "etclite_archive_return_blocked{reason=\"\(reason)\"} \(reason == "none" ? 0 : 1)\n"
                + "etclite_archive_restore_blocked{destination=\"remote\",reason=\"\(listed)\"} \(listed == "none" ? 0 : 1)"
        }
        let clear = page("none")
        #expect(health(enabled).verdict == .unknown)
        #expect(health(clear).verdict == .healthy && health(clear).text.contains("restore: yes"))
        let unchecked = clear.replacing("checked 1", with: "checked 0")
        #expect(
            health(clear, unchecked).verdict == .healthy && health(clear, unchecked).text.contains("restore: not known")
        )
        #expect(health(unchecked, archive()).text.contains("restore: no, because"))
        for reason in [
            "unreachable", "empty", "no_latest_timeline", "other_timeline", "gap", "two_histories",
            "cold_storage", "invalid_flags", "cluster_state_existing", "listed_member_missing", "flags_differ",
            "of_a_later_release",
        ] {
            let blocked = health(page(reason))
            #expect(blocked.problems.last?.alert == .returnBlocked && blocked.text.contains("restore: no, it would"))
            #expect(
                blocked.text.contains("possibly everything")
                    == ["empty", "gap", "two_histories", "cold_storage"].contains(reason))
        }
        let conflict = health(clear, page("two_histories"))
        #expect(conflict.text.contains("possibly everything"), "one member has seen it")
    }
}
