import ArgumentParser
import FoundationEssentials
import History
import InspectCtl
import Presentation
import StorageFiles

/// The arguments that select a data directory, a backup, a snapshot of etcd or an archive.
struct SourceOptions: ParsableArguments {
    @Argument(
        help: "A data directory, a backup, a snapshot of etcd, or an archive in a directory or a remote of rclone.")
    var source: String?

    @Option(
        help: ArgumentHelp(
            "Read this remote of rclone, such as s3:backups/prod, and give no <source>.", valueName: "remote"))
    var archiveRemote: String?

    @Option(help: ArgumentHelp("The timeline to read, if the archive has several.", valueName: "id"))
    var timeline: String?

    func validate() throws {
        try RemoteOptions.check(archiveRemote)
        guard source != nil || archiveRemote != nil else {
            throw ValidationError("Missing expected argument '<source>'")
        }
    }

    /// The arguments that follow the source, without the missing ones. With `--archive-remote`, the first has taken the
    /// source's place.
    func arguments(_ later: String?...) throws -> [String] {
        let given: [String] = ((archiveRemote == nil ? [] : [source]) + later).compactMap { $0 }
        guard given.count <= later.count else { throw ValidationError("give either a source or --archive-remote") }
        return given
    }

    func files(space: KeySpace? = nil, progress: ProgressReport? = nil) -> FileSource {
        FileSource(
            archiveRemote ?? source ?? "", isRemote: archiveRemote != nil, timeline: timeline, space: space,
            progress: progress, errorLine: Output.standardError)
    }
}

/// A source, and the store to read in it.
struct KeySource: ParsableArguments {
    @OptionGroup var location: SourceOptions

    @Flag(name: .customLong("v2"), help: "Use the v2 keys, where a prefix names a directory.")
    var isV2 = false

    @Flag(
        name: .customLong("v3"),
        help:
            "Use the v3 keys (the default, unless only v2 keys match). Binary keys are printed and entered as X'00FF'.")
    var isV3 = false

    func validate() throws {
        if isV2, isV3 { throw ValidationError("give either --v2 or --v3") }
    }

    /// The argument that follows the source.
    ///
    /// - Parameter second: The second positional argument.
    func argument(_ second: String?) throws -> String? { try location.arguments(second).first }

    /// Like `argument`, for a command that needs one.
    func key(_ second: String?) throws -> String {
        guard let key = try argument(second) else { throw ValidationError("Missing expected argument '<key>'") }
        return key
    }

    var space: KeySpace? { isV2 ? .v2 : isV3 ? .v3 : nil }

    func files(_ common: CommonOptions) -> FileSource {
        location.files(space: space, progress: common.progressReporter())
    }

    func query(_ name: String?, isPrefix: Bool = true, _ common: CommonOptions) -> KeyQuery {
        KeyQuery(
            KeyArgument(name ?? "", isPrefix: isPrefix), in: files(common), isJSON: common.json,
            line: { Output.print($0) }, errorLine: Output.standardError)
    }
}

/// The state that `replay` or `restore` builds.
struct TargetOptions: ParsableArguments {
    @Option(help: Moment.help("The point in time whose state to build"), transform: Moment.option)
    var to: Moment?

    @OptionGroup var revisions: RevisionOptions

    var space: KeySpace { revisions.space }
}

/// The store whose revisions `@N` names.
struct RevisionOptions: ParsableArguments {
    @Flag(help: "Read @N as a v2 index.")
    var v2 = false

    @Flag(help: "Read @N as a v3 revision (the default).")
    var v3 = false

    func validate() throws {
        if v2, v3 { throw ValidationError("give either --v2 or --v3") }
    }

    var space: KeySpace { v2 ? .v2 : .v3 }
}

extension Moment {
    /// Parses the value of a WHEN option.
    @Sendable static func option(_ text: String) throws -> Moment {
        do { return try Moment(parsing: text, now: Int64(Date().timeIntervalSince1970 * 1e9)) } catch {
            throw ValidationError(error.description)
        }
    }

    /// The help of a WHEN option.
    static func help(_ purpose: String) -> ArgumentHelp { ArgumentHelp("\(purpose): \(syntax).", valueName: "when") }
}
