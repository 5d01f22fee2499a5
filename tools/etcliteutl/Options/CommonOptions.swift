import ArgumentParser
import Recovery
import StorageFiles

/// The options that the commands share.
struct CommonOptions: ParsableArguments {
    enum Format: String, CaseIterable, ExpressibleByArgument {
        case simple, table, json
    }

    @Option(
        name: [.customShort("w", allowingJoined: true), .long],
        help: ArgumentHelp("The output format. Only JSON is stable; the other two are the same text.", valueName: "format"))
    var writeOut = Format.simple

    @Flag(name: .customLong("json"), help: "Short for -w json.")
    var hasJSONFlag = false

    @Flag(help: "Report progress on standard error even if it is not a terminal.")
    var progress = false

    var json: Bool { hasJSONFlag || writeOut == .json }

    func startProgress(_ stage: String) { ProgressPrinter.start(stage, isForced: progress) }

    func progressReporter() -> ProgressReport {
        startProgress("reading")
        return ProgressPrinter.report
    }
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
