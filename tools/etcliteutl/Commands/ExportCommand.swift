import ArgumentParser
import Presentation
import Recovery

struct ExportCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "export",
        abstract: "Export the v3 keys as an etcd snapshot that etcd's tools can read and restore.",
        discussion: """
            The source is a backup or a data directory, on which a server may be running. Revisions, leases, users, \
            roles and the authentication switch are preserved. Nothing of the v2 API is exported, because etcd snapshots cannot \
            hold it. As with backup, a snapshot that may lack acknowledged writes is kept, but the exit status is 1.
            """
    ).withExamples("/var/lib/etclite snapshot.db", "backup.db snapshot.db")

    @Argument(help: ArgumentHelp("The backup file or data directory to export.", valueName: "source"))
    var source: String

    @Argument(help: ArgumentHelp("The snapshot file to create.", valueName: "file"))
    var file: String

    @OptionGroup var auth: AuthOptions
    @OptionGroup var common: CommonOptions

    func run() throws {
        let report = try EtcdExport.run(
            source, to: file, mayDropAuth: auth.withoutAuth, progress: common.progressReporter())
        for notice in report.notices { Output.note(notice) }
        let summary = report.summary
        if common.json {
            Output.print(
                json: [
                    "file": file, "revision": report.revision, "keys": report.backup.keys, "hash": summary.hash,
                    "bytes": summary.bytes,
                ])
        } else {
            Output.print(table: [
                ("snapshot", file), ("revision", "\(report.revision)"), ("v3 keys", "\(report.backup.keys)"),
                ("hash", String(summary.hash, radix: 16)), ("size", sizeText(summary.bytes)),
            ])
        }
        if report.isDoubtful { throw Backup.doubt(about: file) }
    }
}
