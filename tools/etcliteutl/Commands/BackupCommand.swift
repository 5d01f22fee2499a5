import ArgumentParser
import FoundationEssentials
import Recovery
import StateTransfer
import StorageFiles
import TLS

struct BackupCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "backup", abstract: "Back up a data directory or a running server to a single, verified SQLite file.",
        usage: "etcliteutl backup <dir> <file>\n       etcliteutl backup --endpoint <url> <file>",
        discussion: """
            Reads a data directory, on which a server may be running, or downloads the backup from --endpoint. Log entries \
            that are not known to be committed are omitted, and a note reports them.
            With - as the file, the backup is made and verified in TMPDIR and then written to standard output, and all messages \
            go to standard error.
            """)

    @OptionGroup var common: CommonOptions

    @Option(help: "Download the backup from the server at this URL, for example http://127.0.0.1:2379.")
    var endpoint: String?

    @Option(
        name: .customLong("ca-file"), help: "Verify the server's TLS certificate with this CA bundle. Defaults to ETCDCTL_CACERT."
    )
    var caFile: String?

    @Option(name: .customLong("cert-file"), help: "TLS client certificate to present to the server. Defaults to ETCDCTL_CERT.")
    var certificateFile: String?

    @Option(name: .customLong("key-file"), help: "Private key of the TLS client certificate. Defaults to ETCDCTL_KEY.")
    var keyFile: String?

    @Option(
        name: [.customLong("username"), .customShort("u")],
        help:
            "name:password of a user with the root role, for --endpoint. Defaults to ETCDCTL_USER, which is hidden from other users of the host."
    )
    var username: String?

    @Flag(help: "Back up only the state database (tree.db), for when the log is unreadable. The latest writes may be missing.")
    var treeOnly = false

    @Argument(
        help: ArgumentHelp("The data directory (omitted with --endpoint) and the backup file to create.", valueName: "dir file"))
    var paths: [String]

    func validate() throws {
        guard paths.count == (endpoint == nil ? 2 : 1) else {
            throw ValidationError(
                endpoint == nil ? "expected a data directory and a backup file" : "expected only a backup file with --endpoint")
        }
        guard endpoint == nil || !treeOnly else { throw ValidationError("--tree-only cannot be used with --endpoint") }
        guard endpoint == nil || (tls.certificateFile == nil) == (tls.keyFile == nil) else {
            throw ValidationError("--cert-file and --key-file must be used together")
        }
        guard endpoint == nil || credentials?.contains(":") != false else {
            throw ValidationError("--username, ETCDCTL_USER and ETCDCTL_USERNAME must have the form name:password")
        }
    }

    /// Falls back to etcdctl's environment variables of either API, so that one setting serves both tools.
    private func setting(_ flag: String?, or variables: String...) -> String? {
        ([flag] + variables.map { ProcessInfo.processInfo.environment["ETCDCTL_" + $0] }).compactMap { $0 }.first { !$0.isEmpty }
    }

    private var credentials: String? {
        guard let user = setting(username, or: "USER", "USERNAME") else { return nil }
        guard !user.contains(":"), let password = setting(nil, or: "PASSWORD") else { return user }
        return user + ":" + password
    }

    private var tls: TLSSettings {
        var tls = TLSSettings()
        tls.trustedCAFile = setting(caFile, or: "CACERT", "CA_FILE")
        tls.certificateFile = setting(certificateFile, or: "CERT", "CERT_FILE")
        tls.keyFile = setting(keyFile, or: "KEY", "KEY_FILE")
        return tls
    }

    /// Makes the backup, and returns the entries of a directory's log that it omits.
    private func make(_ file: String) async throws -> (CopyManifest, UncommittedTail?) {
        let result = try await copy(to: file)
        for notice in try ExcludedPrefixes.notices(forFile: file) { Output.standardError("note: \(notice)") }
        return result
    }

    private func copy(to file: String) async throws -> (CopyManifest, UncommittedTail?) {
        if let endpoint {
            let download = BackupDownload(endpoint: endpoint, tls: tls, credentials: credentials)
            return (try await download.run(to: file, progress: common.progressReporter()), nil)
        }
        if treeOnly {
            let manifest = try Backup.make(ofStateIn: paths[0], to: file, progress: common.progressReporter())
            Output.standardError("note: the log was not read; writes after index \(manifest.applied.index) are omitted")
            return (manifest, nil)
        }
        var omittedTail: UncommittedTail?
        let manifest = try Remedy.suggesting(for: paths[0]) {
            try Backup.make(of: paths[0], to: file, progress: common.progressReporter(), onOmittedTail: { omittedTail = $0 })
        }
        return (manifest, omittedTail)
    }

    func run() async throws {
        let file = paths[paths.count - 1]
        let ((manifest, omittedTail), bytes) =
            file == StandardStreams.name
            ? try await StandardStreams.send(make) : (try await make(file), FileOperations.size(file) ?? 0)
        if let omittedTail { Output.standardError("note: \(omittedTail.omissionNotice)") }
        if common.json { return Output.print(json: BackupJSON(manifest, file: file, bytes: bytes, omittedTail: omittedTail)) }
        Output.print(table: [
            ("backup", file), ("source member", "\(manifest.member) of cluster \(manifest.cluster)"),
            ("applied", "\(manifest.applied.index), term \(manifest.applied.term)"), ("v2 index", "\(manifest.keysIndex)"),
            ("last entry", manifest.time == 0 ? "unknown" : TimestampFormat.format(manifest.time)),
            ("v2 keys", "\(manifest.nodes) nodes"), ("v3 keys", "\(manifest.keys)"), ("state hash", manifest.stateHash),
            ("size", "\(bytes) bytes"),
        ])
    }
}

struct BackupJSON: Encodable {
    let file, memberID, clusterID, stateHash, created: String
    let appliedIndex, appliedTerm, keysIndex, uncommittedEntries: UInt64
    let lastEntryTime: String?
    let schema, nodes, keys, bytes: Int

    init(_ manifest: CopyManifest, file: String, bytes: Int, omittedTail: UncommittedTail?) {
        self.file = file
        uncommittedEntries = omittedTail?.count ?? 0
        memberID = manifest.member.description
        clusterID = manifest.cluster.description
        stateHash = manifest.stateHash
        created = manifest.created
        appliedIndex = manifest.applied.index.value
        appliedTerm = manifest.applied.term.value
        keysIndex = manifest.keysIndex
        lastEntryTime = manifest.time == 0 ? nil : TimestampFormat.format(manifest.time)
        schema = manifest.schema
        nodes = manifest.nodes
        keys = manifest.keys
        self.bytes = bytes
    }
}
