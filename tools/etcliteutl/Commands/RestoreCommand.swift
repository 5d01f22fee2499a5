import ArgumentParser
import Recovery

struct RestoreCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "restore", abstract: "Make a data directory from a backup, or from what an etcd has kept: a new cluster of one new member.",
        discussion: """
            The source is a backup of etclite, a snapshot of etcd, or the data directory of an etcd that is stopped: then the keys of both APIs come \
            with their indexes and revisions, leases and times to live; users and roles do not.
            Keys, indexes and terms go on from the backup; the history of events is dropped, so watchers of the old cluster are \
            told that their index is cleared (error 401).
            """)

    @Argument(help: ArgumentHelp("The backup, snapshot or directory of etcd.", valueName: "source"))
    var file: String

    @Option(help: ArgumentHelp("The directory to make.", valueName: "dir"))
    var dataDir: String

    @Option(help: "The name of the member: \"default\", or as in the directory of etcd, when not given.")
    var name: String?

    @Option(help: "Makes the identities, so that a restoration can be repeated. Drawn at random when not given.")
    var initialClusterToken: String?

    @Option(help: "URLs for its peers, joined by commas: http://localhost:2380, or as in the directory of etcd, when not given.")
    var initialAdvertisePeerUrls: String?

    @Flag(help: "Take a snapshot of etcd though it is not what its digest says.")
    var skipHashCheck = false

    @Flag(help: "Make a cluster of one member from the directory of an etcd that has several members.")
    var singleMember = false

    @Option(help: "Add this to the v2 index, when clients have seen higher ones than the backup has.")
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
        var restore = Restore(name: name, peerURLs: peerURLs, token: token, indexesSkipped: bumpIndex)
        restore.skipsDigest = skipHashCheck
        restore.isMembershipExplicit = singleMember
        let report = try restore.run(file, into: dataDir)
        for notice in report.notices { Output.standardError("note: \(notice)") }
        if common.json { return Output.print(json: RestoreJSON(report)) }
        Output.print(table: [
            ("restored", report.directory), ("member", report.identity.member.description),
            ("cluster", report.identity.cluster.description), ("origin", report.identity.origin),
            ("applied", "\(report.backup.applied.index)"), ("v2 index", "\(report.keysIndex)"),
            ("keys", "\(report.backup.nodes) nodes"), ("v3 keys", "\(report.backup.keys)"), ("state hash", report.backup.stateHash),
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
