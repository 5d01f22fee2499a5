import GoCompat
import StorageFiles

/// The result of inspecting the data directory before anything in it is opened.
struct DataDirectorySurvey {
    let state: DirectoryState
    private(set) var notices: [StartupLogEvent] = []

    /// Whether all bootstrap flags are ignored.
    var holdsMember: Bool { state == .member || state == .etcd }

    /// - Throws: `.fatal` if this version cannot use the directory.
    init(_ directory: String, importsEtcd: Bool, hostEnvironment: HostEnvironment) throws(StartupError) {
        let names = try Self.names(in: directory, hostEnvironment)
        let unexpected = names.filter {
            !["member", "proxy", "fixtures", "etcd-original", "member.import", "former-members"].contains($0)
        }.sorted()
        // Access by group or others may be deliberate, so the mode is not changed.
        for path in [directory, directory + "/member"] {
            guard let mode = hostEnvironment.mode(path), mode & 0o077 != 0 else { continue }
            let text =
                "check file permission: directory \(GoFormat.quoted(path)) exist, but the permission is \"d\(Self.text(mode))\". "
                + "The recommended permission is \"-rwx------\" to prevent possible unprivileged access to the data."
            notices.log(.warning, text, label: "pkg/fileutil")
        }
        for name in unexpected {
            notices.log(
                .warning,
                "found invalid file/dir \(name) under data dir \(directory) (Ignore this if you are upgrading etcd)")
        }
        let files = names.contains("member") ? try Self.names(in: directory + "/member", hostEnvironment) : []
        if names.contains("proxy") {
            // When etcd falls back to a proxy it leaves a member directory without a log, and then does not restart.
            // Tolerate that.
            guard !files.contains("log.db"), !files.contains("wal") else {
                throw .fatal("invalid datadir. Both member and proxy directories exist.")
            }
            state = .proxy
            return
        }
        let isImporting = files.contains("import") || names.contains("member.import") && !names.contains("member")
        let data = DataDirectory(path: directory)
        // The log may be in a WAL directory.
        let hasLog =
            files.contains("log.db") || files.contains(DataDirectory.provisionalLogName)
            || files.contains("wal-dir") && (files.contains("tree.db") || data.isInitialised)
        let holdsOurs = hasLog || isImporting
        let holdsEtcd = data.holdsEtcdFiles
        state = holdsEtcd || isImporting ? .etcd : hasLog ? .member : .empty
        if holdsEtcd, !holdsOurs, !importsEtcd {
            throw .fatal(
                "data dir \(directory) holds files of etcd (member/wal, member/snap); to convert them and keep the original, stop "
                    + "etcd on all members and start each with --import-etcd, or else choose another --data-dir")
        }
    }

    /// Formats a mode, for example `rwxr-x---`.
    private static func text(_ mode: UInt32) -> String {
        String("rwxrwxrwx".enumerated().map { index, letter in mode >> UInt32(8 - index) & 1 == 1 ? letter : "-" })
    }

    private static func names(in directory: String, _ hostEnvironment: HostEnvironment) throws(StartupError) -> [String]
    {
        switch hostEnvironment.list(directory) {
        case .missing: return []
        case .names(let names): return names
        case .failed(let reason):
            throw .fatal(
                NextStep.inspect(directory).appended(to: "cannot access data directory: open \(directory): \(reason)"))
        }
    }
}
