import OperatorText

/// The name under which the client was invoked. Under one of etcd's names, it adds nothing to etcd's version and
/// errors.
struct ProgramName: Sendable, CustomStringConvertible {
    let description: String

    init(path: String) { description = path.split(separator: "/").last.map(String.init) ?? "etclitectl" }

    /// True for `etcdctl` and `etcdutl`, also with a suffix.
    var isOfEtcd: Bool { description.hasPrefix("etcd") }

    /// Follows etcd's lines in the output of `version`, because scripts read those by position.
    var releaseLine: String { isOfEtcd ? "" : "etclite version: \(BuildVersion.etclite)\n" }

    var versionInHelp: String { HelpText.version + (isOfEtcd ? "" : " (etclite \(BuildVersion.etclite))") }

    /// The first line of the help; nil under etcd's name, where it is etcd's.
    var clientSummary: String? {
        isOfEtcd ? nil : "The client of etclite: the commands of etcdctl, and more for health, history and undo."
    }

    /// The section that follows that line, with an empty line before it.
    var usefulCommands: String {
        if isOfEtcd { return "" }
        return """

            MOST USEFUL:
            \t\(self) status                          Is the cluster healthy?
            \t\(self) put KEY VALUE                   Write a key
            \t\(self) get PREFIX --prefix             Read keys
            \t\(self) history PREFIX --prefix         Who changed them, and when?
            \t\(self) revert PREFIX --to '10m ago'    Undo those changes, after a preview
            \t\(self) snapshot save FILE              Back up the cluster

            """
    }

    /// The alternatives to a command that users often guess, after a line break; empty for other words.
    func hint(forUnknown command: String) -> String {
        guard !isOfEtcd else { return "" }
        switch command {
        case "ls": return "\nTo list the v3 keys, run: \(self) get PREFIX --prefix --keys-only"
        case "ui": return "\nThe browser view reads a data directory, a backup or an archive. Run: etcliteutl ui PATH"
        case "backup": return "\nTo back up into a file, run: etcliteutl backup --endpoints URL FILE"
        case "undelete":
            return "\nFor Kubernetes objects, run: \(self) kube undelete --since '10m ago'"
                + "\nFor other keys, run: \(self) revert PREFIX --to '10m ago' --deleted-only"
        default: return ""
        }
    }
}
