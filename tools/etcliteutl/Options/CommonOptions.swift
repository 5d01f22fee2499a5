import ArgumentParser
import Discovery
import Glibc
import ProcessSupport
import Recovery
import StorageFiles

/// The options that the commands share.
struct CommonOptions: ParsableArguments {
    enum Format: String, CaseIterable, ExpressibleByArgument {
        case simple, table, json
    }

    @Option(
        name: [.customShort("w", allowingJoined: true), .long],
        help: ArgumentHelp(
            "The output format. Only JSON is stable; the other two are the same text.", valueName: "format"))
    var writeOut = Format.simple

    @Flag(name: .customLong("json"), help: "Short for -w json.")
    var hasJSONFlag = false

    @Flag(help: "Report progress every second even if standard error is not a terminal.")
    var progress = false

    var json: Bool { hasJSONFlag || writeOut == .json }

    func startProgress(_ stage: String) { ProgressPrinter.start(stage, isForced: progress) }

    func progressReporter() -> ProgressReport {
        startProgress("reading")
        guard progress || isatty(STDERR_FILENO) != 0 else { return ProgressLog("running").report }
        return ProgressPrinter.report
    }
}

/// The option of the commands that make a cluster, or a snapshot for one, from what may be a recording.
struct AuthOptions: ParsableArguments {
    @Flag(
        help:
            "Accept that the result is open to everyone, if the source had authentication but its users cannot be kept."
    )
    var withoutAuth: Bool = false
}

/// The option of the commands that make a new cluster.
struct BumpOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            """
            Add exactly this to the v3 revision and the v2 index. By default, both continue from the clock, above all that \
            clients have seen. 0 means that no write was lost, and also keeps the leases and TTLs of up to a minute.
            """, valueName: "amount"))
    var bumpRevision: UInt64?
}

extension RestoredMembership {
    /// Like `init`, but throws a usage error.
    static func ofFlags(name: String?, initialCluster: String? = nil, advertised: String?) throws(ValidationError)
        -> Self
    {
        do { return try Self(name: name ?? "default", initialCluster: initialCluster, advertised: advertised) } catch {
            throw ValidationError(error.text)
        }
    }
}
