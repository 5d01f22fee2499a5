import Glibc
import OperatorText
import StorageFiles

/// The command with which a fatal message ends.
struct NextStep {
    private let purpose: String
    private let command: String

    /// - Parameter purpose: The start of the sentence, such as "To see the free space".
    init(_ purpose: String, run command: String) {
        self.purpose = purpose
        self.command = command
    }

    /// Leaves a message alone that ends with a more specific command already.
    func appended(to message: String) -> String {
        if message.contains(", run: ") { return message }
        return message + (message.hasSuffix(".") ? " " : ". ") + "\(purpose), run: \(command)"
    }

    static let help = NextStep("For the flags and their meaning", run: "etclite --help")

    static func salvage(_ directory: DataDirectory) -> NextStep {
        NextStep(
            "To save what is readable",
            run: "etcliteutl salvage \(quoted(directory.path)) --into \(quoted(directory.path + ".salvaged"))")
    }

    /// For corruption that the member has not tried to heal. `check` recommends salvage only if replay cannot avoid the
    /// loss.
    static func findRemedy(_ directory: DataDirectory) -> NextStep {
        NextStep("For the remedy", run: "etcliteutl verify \(quoted(directory.path))")
    }

    static func inspect(_ path: String) -> NextStep {
        NextStep("To see its owner and permissions", run: "namei -l \(quoted(path))")
    }

    static func findListener(port: UInt16?, socket: String?) -> NextStep {
        NextStep(
            "To see what listens there",
            run: socket.map { "ss -lxp src \(quoted($0))" } ?? "ss -ltnp sport = :\(port ?? 0)")
    }

    static func removeMember(_ id: String) -> NextStep {
        NextStep("To make room for a new member", run: "etclitectl member remove \(id)")
    }

    static func moveAside(_ directory: DataDirectory) -> NextStep {
        NextStep(
            "Before adding this member again",
            run: "mv \(quoted(directory.path)) \(quoted(directory.path + ".removed"))")
    }

    static func deleteClaim(ofPod pod: String) -> NextStep {
        NextStep(
            "If it is to stay out, lower the replicas as docs/helm.md says. To let it join again with an empty volume",
            run: "kubectl delete pvc \(quoted("data-" + pod)) --wait=false && kubectl delete pod \(quoted(pod))")
    }

    /// The message for a storage error that ends the server.
    static func describe(_ error: StorageError, in directory: DataDirectory) -> String {
        after(error, in: directory).appended(to: error.description)
    }

    private static func after(_ error: StorageError, in directory: DataDirectory) -> NextStep {
        let path = quoted(directory.path)
        switch error {
        case .corrupted(let file, _, _) where file.hasPrefix(directory.log):
            return NextStep(
                "Replace this member if the others have a majority. Otherwise, to save its keys",
                run: salvage(directory).command)
        case .corrupted: return findRemedy(directory)
        case .diskFull:
            let paths = directory.isLogOnStateDisk ? path : "\(path) \(quoted(directory.logDirectory))"
            return NextStep("Free some space and start again. To see how much is left", run: "df -h \(paths)")
        case .locked(let file): return NextStep("To find that program", run: "fuser -v \(quoted(file))")
        case .sqlite where error.lacksSharedMappings:
            return NextStep(
                "Choose a directory on another file system, such as ext4 or XFS. To see the type of this one",
                run: "findmnt -T \(quoted(directory.logDirectory))")
        case .removed, .sqlite, .failed:
            return NextStep("Once the cause is fixed, to verify the files", run: "etcliteutl verify \(path)")
        case .rejected, .newerFormat:
            // An error before the lock is taken concerns the permissions.
            guard case .process(let pid?) = directory.lockHolder else { return inspect(directory.member) }
            guard pid == getpid() else { return NextStep("To see that process", run: "ps -fp \(pid)") }
            guard directory.isInitialised else { return salvage(directory) }
            return NextStep("To see what the directory holds", run: "etcliteutl status \(path)")
        }
    }

    /// Quotes a word for a shell, if necessary.
    static func quoted(_ word: String) -> String { SafeText.shellQuoted(word) }
}
