import GoCompat
import HTTPTransport
import ProcessSupport
import Recovery
import StorageFiles

/// The `backup` command: copies the keys into a data directory for a single member with new IDs.
enum BackupCommand {
    static let bumpUsage: String =
        "How much to increase the latest revision (default: up to the clock's reading); 0 keeps revisions and short leases"

    @Sendable static func run(_ invocation: Invocation) async throws {
        invocation.console.startProgress("reading")
        let flags = invocation.flags
        // `--wal-dir` is not needed, because the data directory records where its log is.
        let walDirectory = flags.optionalString("backup-wal-dir")
        let source = flags.string("data-dir")
        let target = flags.string("backup-dir")
        guard !target.isEmpty else {
            let hint = invocation.context.program.hint(forUnknown: "backup")
            throw CommandError(lines: "no backup directory provided (use --backup-dir)" + hint)
        }
        let bump = try flags.revisionBump()
        let report: Restore.Report
        do {
            report =
                source.isEmpty
                ? try await download(invocation, into: target, walDirectory, bump)
                : try Restore.backUp(
                    source, into: target, walDirectory: walDirectory, bump: bump,
                    progress: ProgressPrinter.report)
        } catch let error as StorageError {
            throw CommandError(lines: error.commandMessage)
        } catch let failure as ClusterError {
            throw CommandError(failure, status: CommandError.serverError)
        }
        for notice in report.notices { invocation.console.errorLine("note: \(notice)") }
        let backup = report.backup
        invocation.console.errorLine(
            "backed up member \(backup.member) of cluster \(backup.cluster) at index \(backup.applied.index) to \(target), "
                + "as member \(report.member.identity.member) of cluster \(report.member.identity.cluster)")
        if report.isDoubtful { throw Backup.doubt(about: target) }
    }

    /// Downloads from the first reachable endpoint. There is no timeout, because the duration is unpredictable.
    private static func download(
        _ invocation: Invocation, into target: String, _ walDirectory: String?, _ bump: UInt64?
    ) async throws
        -> Restore.Report
    {
        let client = try await invocation.connect(syncs: false)
        ProgressPrinter.report("waiting for the server's copy")
        var mayBeStale: Bool = false
        var report: Restore.Report = try await Restore.backUp(into: target, walDirectory: walDirectory, bump: bump) {
            incoming in
            try await client.withStreamedResponse(to: "/etclite/backup") { head, body in
                guard head.status == 200 else {
                    throw CommandError(
                        lines: "backup request failed: the server returned \(head.status) \(head.reason)")
                }
                mayBeStale = head.headers["X-Etclite-May-Be-Stale"] != nil
                var received: UInt64 = 0
                for try await chunk in body {
                    try chunk.withUnsafeBytes(incoming.append)
                    received += UInt64(chunk.count)
                    ProgressPrinter.reportBytes("downloading", received, of: nil)
                }
                ProgressPrinter.report("verifying the backup and creating \(target)", 0, nil)
                return head.headers["X-Etclite-State-Hash"]
            }
        }
        if mayBeStale { report.notices.append(Backup.staleNotice) }
        report.isDoubtful = mayBeStale
        return report
    }
}

extension ParsedFlags {
    /// The value of `--bump-revision`; nil if it is not given.
    func revisionBump() throws -> UInt64? {
        guard given.contains("bump-revision") else { return nil }
        guard let bump = UInt64(string("bump-revision")) else {
            throw CommandError(v3: "--bump-revision: \(string("bump-revision")) is not a non-negative integer")
        }
        return bump
    }
}
