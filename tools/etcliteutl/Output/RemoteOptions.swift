import ArgumentParser
import FoundationEssentials
import HistoryStore
import Recovery
import StorageFiles

/// The options that read an archive through shell commands.
struct RemoteOptions: ParsableArguments {
    /// Stands for the archive's directory in messages.
    static let path = "(remote)"

    @Option(help: ArgumentHelp("Shell command that fetches the archived file %f to the path %p.", valueName: "command"))
    var restoreCommand: String?

    @Option(help: ArgumentHelp("Shell command that prints the names of the archived files, one a line.", valueName: "command"))
    var listCommand: String?

    var isGiven: Bool { restoreCommand != nil }

    func validate() throws {
        guard isGiven == (listCommand != nil) else { throw ValidationError("give both --restore-command and --list-command") }
    }

    /// Lists the archive; nil without the options.
    func open(scratchPrefix: String?) throws -> ArchiveSource.Remote? {
        guard let restoreCommand, let listCommand else { return nil }
        let listing: Data
        do {
            let scratch = try ScratchDirectory(prefix: scratchPrefix)
            defer { withExtendedLifetime(scratch) {} }
            let path = scratch.path + "/names"
            try ArchiveCommand("exec > %p; " + listCommand.replacing("%", with: "%%"), isInteractive: true)
                .run(path: path, name: "", CancellationToken())
            listing = try Data(contentsOf: URL(filePath: path))
        } catch { throw RecoveryError.inaccessible("cannot list the archive: \(error); check --list-command") }
        let names = [UInt8](listing).split { $0 < 0x20 }.map { String(decoding: $0, as: UTF8.self) }
        // The newest timeline must not be overlooked because it is in a directory.
        if let name = names.first(where: { Timeline(String(decoding: $0.utf8.prefix { $0 != 0x2F }, as: UTF8.self)) != nil }) {
            throw RecoveryError.rejected(
                "--list-command printed \(name), of a timeline's directory; name that directory in both commands")
        }
        let command = ArchiveCommand(restoreCommand, isInteractive: true)
        return ArchiveSource.Remote(names: names) { (name, path) throws(StorageError) in
            try command.run(path: path, name: name, CancellationToken())
        }
    }
}
