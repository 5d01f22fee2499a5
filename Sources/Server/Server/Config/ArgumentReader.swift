import GoCompat
import OperatorText

/// Parses the command line by the rules of Go's flag package.
struct ArgumentReader {
    private(set) var settings = Settings()
    private(set) var notices: [StartupLogEvent] = []
    private(set) var isHelpRequested = false

    /// - Parameter arguments: The command line without the program name.
    /// - Throws: `.usage` for a syntax error, `.verification` for a positional argument.
    init(_ arguments: [String]) throws(StartupError) {
        if arguments.first == "grpc-proxy" {
            throw .verification("'grpc-proxy' is not supported by this version of etclite")
        }
        var scanner = FlagScanner(arguments)
        do throws(FlagError) { try readFlags(from: &scanner) } catch { throw .usage(error.text) }
        if !isHelpRequested, let word = scanner.rest.first {
            throw .verification("'\(word)' is not a valid flag")
        }
    }

    /// Stops at a request for help.
    private mutating func readFlags(from scanner: inout FlagScanner) throws(FlagError) {
        while let word = try scanner.next() {
            if word.name == "h" || word.name == "help" {
                isHelpRequested = true
                return
            }
            guard let option = OptionTable.option(word.name) else {
                throw FlagError(text: FlagError.undefined(word.name).text + Self.hint(for: word.name))
            }
            try store(option, typedAs: word.name, value: scanner.value(of: word, isBool: option.kind == .boolean))
        }
    }

    private mutating func store(_ option: Option, typedAs name: String, value: String) throws(FlagError) {
        if option.support == .retired {
            notices.append(.ignoredFlag(name))
            return
        }
        if let problem = option.validationError(value) {
            throw .invalid(value, for: name, isBool: option.kind == .boolean, reason: problem)
        }
        if option.name != OptionTable.withoutPrefix(name) {
            notices.log(.warning, "[deprecated] use -\(option.name), not -\(name)", label: "pkg/flags")
        }
        // Repeated feature gates add up. Any other repeated flag replaces the earlier one.
        let earlier =
            option.kind == .featureGates && settings.isGiven(option.name) ? settings.text(option.name) + "," : ""
        settings.set(option.name, to: earlier + value, from: .flag)
    }

    /// A suggestion for a misspelt flag, such as `--inital-cluster`, which appears in many tutorials.
    private static func hint(for name: String) -> String {
        guard name.count > 3 else { return "" }
        let candidates = OptionTable.all.map { ($0.name, Spelling.distance($0.name, OptionTable.withoutPrefix(name))) }
        guard let best = candidates.min(by: { $0.1 < $1.1 }), best.1 <= 2 else { return "" }
        return "\ndid you mean --\(best.0)?"
    }
}
