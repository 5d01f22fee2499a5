import ArgumentParser
import Recovery
import Storage

/// The options that the commands share.
struct CommonOptions: ParsableArguments {
    @Flag(help: "Print JSON with stable field names instead of text.")
    var json = false

    @Flag(help: "Report progress on standard error even if it is not a terminal.")
    var progress = false

    func progressReporter() -> ProgressReport { ProgressPrinter(isEnabled: progress).report }
}

/// The argument that names the input data directory.
struct DirectoryArgument: ParsableArguments {
    @Argument(help: ArgumentHelp("The data directory.", valueName: "dir"))
    var directory: String
}
