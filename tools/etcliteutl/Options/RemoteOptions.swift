import Archiving
import ArgumentParser
import FoundationEssentials
import Glibc
import Recovery
import StorageFiles

/// The options that read an archive through rclone or shell commands.
struct RemoteOptions: ParsableArguments {
    static var help: ArgumentHelp {
        ArgumentHelp("The archive as a remote of rclone, such as s3:backups/prod.", valueName: "remote")
    }

    @Option(help: RemoteOptions.help)
    var archiveRemote: String?

    @Option(help: ArgumentHelp("Shell command that fetches the archived file %f to the path %p.", valueName: "command"))
    var restoreCommand: String?

    @Option(
        help: ArgumentHelp(
            "Shell command that prints the names of the archived files, one a line.", valueName: "command"))
    var listCommand: String?

    var isGiven: Bool { archiveRemote != nil || restoreCommand != nil }

    /// Stands for the archive's directory in messages.
    var path: String { archiveRemote ?? "(remote)" }

    /// It is no `transform`, because ArgumentParser would quote the value, which may contain a password.
    static func check(_ remote: String?) throws {
        if let remote, let problem = Rclone.problem(withRemote: remote) { throw ValidationError(problem) }
    }

    func validate() throws {
        try Self.check(archiveRemote)
        guard archiveRemote == nil || restoreCommand == nil else {
            throw ValidationError("give either --archive-remote or --restore-command")
        }
        guard (restoreCommand != nil) == (listCommand != nil) else {
            throw ValidationError("give both --restore-command and --list-command")
        }
    }

    /// Nil without the options.
    func open(scratchPrefix: String?) throws -> (any ArchiveReader)? {
        if let archiveRemote { return Rclone(archiveRemote, isInteractive: true) }
        guard let restoreCommand, let listCommand else { return nil }
        let listing: Data
        do {
            let scratch = try ScratchDirectory(prefix: scratchPrefix)
            defer { withExtendedLifetime(scratch) {} }
            let path = scratch.path + "/names"
            let command = ArchiveCommand("exec > %p; " + listCommand.replacing("%", with: "%%"), isInteractive: true)
            try Self.run(command, path: path, name: "", pauses: Self.pauses)
            listing = try Data(contentsOf: URL(filePath: path))
        } catch { throw StorageError.failed("cannot list the archive: \(error); check --list-command") }
        let names = [UInt8](listing).split { $0 < 0x20 }.map { String(decoding: $0, as: UTF8.self) }
        // The newest timeline must not be overlooked because it is in a directory.
        if let name = names.first(where: {
            Timeline(String(decoding: $0.utf8.prefix { $0 != 0x2F }, as: UTF8.self)) != nil
        }) {
            throw StorageError.rejected(
                "--list-command printed \(name), of a timeline's directory; name that directory in both commands")
        }
        let command = ArchiveCommand(restoreCommand, isInteractive: true)
        var isFailing = false
        return RestoreCommandStore(names: names) { (name, path) throws(StorageError) in
            // A command that is broken fails for several files before it is given up.
            let pauses = exchange(&isFailing, with: true) ? [0] : Self.pauses
            try Self.run(command, path: path, name: name, pauses: pauses)
            isFailing = false
        }
    }

    /// The seconds before each further attempt. An object store fails some requests even when it works.
    private static let pauses = [0.1, 1, 3]

    private static func run(_ command: ArchiveCommand, path: String, name: String, pauses: [Double])
        throws(StorageError)
    {
        for pause in pauses {
            // A pipeline hides the failure of its first command.
            if (try? command.run(path: path, name: name, CancellationToken())) != nil,
                FileOperations.size(path) ?? 0 > 0
            {
                return
            }
            try FileOperations.remove(path)
            usleep(UInt32(pause * 1e6))
        }
        try command.run(path: path, name: name, CancellationToken())
    }
}
