import ArgumentParser
import Recovery

struct RestoreCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "restore",
        abstract: "Create a data directory for a new single-member cluster from a backup or from etcd's data.",
        discussion: """
            The source is an etclite backup, an etcd snapshot, or the data directory of a stopped etcd. From an etcd data \
            directory, both v2 and v3 keys are imported with their indexes, revisions, leases and TTLs. etcd's users and roles \
            are not imported.
            Keys, indexes and terms continue from the backup. The event history is dropped, so v2 watchers of the old cluster \
            get error 401 (event index cleared).
            """)

    @Argument(help: ArgumentHelp("The etclite backup, etcd snapshot or etcd data directory.", valueName: "source"))
    var file: String

    @Option(help: ArgumentHelp("The data directory to create.", valueName: "dir"))
    var dataDir: String

    @Option(help: "The member name. Defaults to the name in the etcd data directory, or else \"default\".")
    var name: String?

    @Option(help: "Token from which the member and cluster IDs are derived, to make a restore repeatable. Random by default.")
    var initialClusterToken: String?

    @Option(
        help:
            "Comma-separated peer URLs of the member. Defaults to those in the etcd data directory, or else http://localhost:2380."
    )
    var initialAdvertisePeerUrls: String?

    @Flag(help: "Do not verify the SHA-256 digest of an etcd snapshot.")
    var skipHashCheck = false

    @Flag(help: "Create a single-member cluster from the data directory of a multi-member etcd cluster.")
    var singleMember = false

    @Option(
        help: "Add this amount to the v2 index and the v3 revision, for when clients have seen higher values than the backup has."
    )
    var bumpIndex: UInt64 = 0

    @OptionGroup var common: CommonOptions

    func validate() throws {
        guard let peerURLs else { return }
        guard !peerURLs.isEmpty, peerURLs.allSatisfy({ $0.hasPrefix("http://") || $0.hasPrefix("https://") }) else {
            throw ValidationError("--initial-advertise-peer-urls: URLs must begin with http:// or https://")
        }
    }

    private var peerURLs: [String]? { initialAdvertisePeerUrls?.split(separator: ",").map(String.init) }

    func run() throws {
        let token = initialClusterToken ?? Restore.randomToken()
        var restore = Restore(name: name, peerURLs: peerURLs, token: token, indexBump: bumpIndex)
        restore.skipsDigest = skipHashCheck
        restore.isMembershipExplicit = singleMember
        let report = try restore.run(file, into: dataDir)
        for notice in report.notices { Output.standardError("note: \(notice)") }
        if common.json { return Output.print(json: RestoreJSON(report)) }
        Output.print(table: [
            ("restored", report.directory), ("member", report.identity.member.description),
            ("cluster", report.identity.cluster.description), ("origin", report.identity.origin),
            ("applied", "\(report.backup.applied.index)"), ("v2 index", "\(report.keysIndex)"),
            ("v2 keys", "\(report.backup.nodes) nodes"), ("v3 keys", "\(report.backup.keys)"),
            ("state hash", report.backup.stateHash),
        ])
    }
}

private struct RestoreJSON: Encodable {
    let directory, memberID, clusterID, origin, stateHash: String
    let appliedIndex, appliedTerm, keysIndex: UInt64
    let nodes, keys: Int

    init(_ report: Restore.Report) {
        directory = report.directory
        memberID = report.identity.member.description
        clusterID = report.identity.cluster.description
        origin = report.identity.origin
        stateHash = report.backup.stateHash
        appliedIndex = report.backup.applied.index.value
        appliedTerm = report.backup.applied.term.value
        keysIndex = report.keysIndex
        nodes = report.backup.nodes
        keys = report.backup.keys
    }
}
