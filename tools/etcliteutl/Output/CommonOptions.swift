import ArgumentParser
import Recovery
import StorageFiles

/// The options that the commands share.
struct CommonOptions: ParsableArguments {
    @Flag(help: "Print JSON with stable field names instead of text.")
    var json = false

    @Flag(help: "Report progress on standard error even if it is not a terminal.")
    var progress = false

    func progressPrinter(_ stage: String) -> ProgressPrinter {
        ProgressPrinter(stage, isForced: progress, write: Output.standardError)
    }

    func progressReporter() -> ProgressReport { progressPrinter("reading").report }
}

/// The argument that names the input data directory.
struct DirectoryArgument: ParsableArguments {
    @Argument(help: ArgumentHelp("The data directory.", valueName: "dir"))
    var directory: String
}

/// Parses `--initial-advertise-peer-urls`.
enum PeerURLs {
    static func parse(_ list: String?) throws(ValidationError) -> [String]? {
        guard let urls = list?.split(separator: ",").map(String.init) else { return nil }
        guard !urls.isEmpty, urls.allSatisfy({ $0.hasPrefix("http://") || $0.hasPrefix("https://") }) else {
            throw ValidationError("--initial-advertise-peer-urls: URLs must begin with http:// or https://")
        }
        return urls
    }
}
