import ArgumentParser
import History
import InspectCtl
import Presentation
import Recovery
import StorageFiles

struct DiffCommand: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "diff", abstract: "Show the keys that differ between two sources, or two points in time.",
        usage: """
            etcliteutl diff <source> <later-source> [<prefix>] [<options>]
            etcliteutl diff <source> [<prefix>] --from <when> [<options>]
            """,
        discussion: """
            Prints the keys in byte order; with -w json, one object per line. With two sources, --from and --timeline are for \
            the first, and --to is for the second. To compare a source with a cluster, use etclitectl diff --source.
            """
    ).withExamples(
        "monday.db tuesday.db /config/ --brief", "/var/lib/etclite /config/ --from '10m ago'")

    @OptionGroup var target: KeySource

    @Argument(help: ArgumentHelp("The source to compare with.", valueName: "later-source"))
    var second: String?

    @Argument(
        help: ArgumentHelp("The v3 prefix or the v2 directory to compare (default: all keys).", valueName: "prefix"))
    var third: String?

    @Flag(name: .customLong("prefix"), help: "Compare the keys with this prefix (the default).")
    var hasPrefixFlag: Bool = false

    @Option(help: Moment.help("The earlier point in time"), transform: Moment.option)
    var from: Moment?

    @Option(help: Moment.help("The later point in time, instead of the present"), transform: Moment.option)
    var to: Moment?

    @Flag(help: "Print one line for each key, without the values.")
    var brief: Bool = false

    @Flag(help: "Exit with 1 if there are differences, and with 2 if the comparison fails.")
    var exitCode: Bool = false

    @OptionGroup var common: CommonOptions

    /// With `--from`, a lone argument after the source is the prefix.
    var operands: (later: String?, prefix: String?) {
        get throws {
            let given: [String] = try target.location.arguments(second, third)
            return from != nil && given.count < 2 ? (nil, given.first) : (given.first, given.dropFirst().first)
        }
    }

    func validate() throws {
        let (later, prefix): (String?, String?) = try operands
        let hint: String = "to compare two points in time of one source, add --from"
        guard later != nil || from != nil else { throw ValidationError("name a second source; \(hint)") }
        if let later, third == nil, !later.contains(":"), FileOperations.isAbsent(later) {
            throw ValidationError("\(later): no such file or directory; \(hint)")
        }
        // A misspelt file would be a prefix without keys, and so pass a check for differences.
        if later == nil, let prefix,
            SourceKind(prefix) != nil || exitCode && (prefix.hasPrefix(".") || prefix.hasSuffix(".db"))
        {
            throw ValidationError(
                "\(prefix) could be a second source or a prefix; for a source, add a prefix after it, or '' for all keys"
            )
        }
    }

    func run() async throws {
        let differs: Bool
        do { differs = try await compare() } catch  where exitCode {
            guard let failure = error as? StorageError ?? (error as? HistoryError).map(StorageError.init) else {
                throw error
            }
            throw StorageError.failed(failure.commandMessage)
        }
        if differs, exitCode { throw ExitCode(1) }
    }

    private func compare() async throws -> Bool {
        let (later, prefix): (String?, String?) = try operands
        let query: KeyQuery = target.query(prefix, common)
        guard let later else {
            return try await query.printDifferences(from: from ?? .latest, to: to, isBrief: brief, isStrict: exitCode)
        }
        let files: FileSource = FileSource(
            later, timeline: nil, space: target.space, progress: common.progressReporter(),
            errorLine: Output.standardError)
        return try await query.printDifferences(from: from, with: files, at: to, isBrief: brief, isStrict: exitCode)
    }
}
