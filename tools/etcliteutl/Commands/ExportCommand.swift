import ArgumentParser
import Recovery

struct ExportCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "export", abstract: "Write the keys of the v3 API as a snapshot of etcd, which etcd's own tools read and restore.",
        discussion: """
            The source is a backup or a data directory, on which a server may be running. Revisions, history and leases are as they were; nodes of the v2 API \
            are not in a snapshot of etcd, and users and roles are to be made anew.
            """)

    @OptionGroup var common: CommonOptions

    @Argument(help: ArgumentHelp("The backup or data directory.", valueName: "source"))
    var source: String

    @Argument(help: ArgumentHelp("The snapshot to make.", valueName: "file"))
    var file: String

    func run() throws {
        let report = try EtcdExport.run(source, to: file, progress: common.report())
        if report.backup.nodes > 0 { Output.standardError("note: nodes of the v2 API stay behind (\(report.backup.nodes)): no snapshot of etcd has them") }
        if let tail = report.leftOut { Output.standardError("note: \(tail.leftOutNotice)") }
        let summary = report.summary
        if common.json { return Output.print(json: ExportJSON(file: file, revision: report.revision, keys: report.backup.keys, hash: Int(summary.hash), bytes: summary.bytes)) }
        Output.print(table: [
            ("snapshot", file), ("revision", "\(report.revision)"), ("v3 keys", "\(report.backup.keys)"),
            ("hash", String(summary.hash, radix: 16)), ("size", "\(summary.bytes) bytes"),
        ])
    }
}

private struct ExportJSON: Encodable {
    let file: String
    let revision: Int64
    let keys, hash, bytes: Int
}
