import Discovery
import GoCompat

/// The raw option values by their names in `OptionTable`: from the config file if there is one, else from flags and
/// then environment variables.
struct Settings: Equatable, Sendable {
    enum Source: Sendable {
        case flag, environment, file
    }

    private struct Value: Equatable {
        let text: String
        let source: Source
    }

    private var values: [String: Value] = [:]

    /// The effective value: the given one, else the default.
    func text(_ name: String) -> String {
        values[name]?.text ?? OptionTable.option(name)?.defaultValue ?? ""
    }

    /// The value, if the option was set to a non-empty one.
    func given(_ name: String) -> String? { values[name].flatMap { $0.text.isEmpty ? nil : $0.text } }

    func isGiven(_ name: String) -> Bool { given(name) != nil }

    /// Like `text`, but an empty value selects the default too.
    func textOrDefault(_ name: String) -> String { given(name) ?? OptionTable.option(name)?.defaultValue ?? "" }

    func source(of name: String) -> Source? { values[name]?.source }

    mutating func set(_ name: String, to text: String, from source: Source) {
        values[name] = Value(text: text, source: source)
    }

    func boolean(_ name: String) -> Bool { GoLiteral.bool(text(name)) ?? false }

    /// In nanoseconds.
    func duration(_ name: String) -> Int64 { GoLiteral.duration(text(name), allowsDays: true) ?? 0 }

    /// A size is in bytes, and a timeout in milliseconds, whatever unit it was given in.
    func unsigned(_ name: String) -> UInt64 {
        OptionTable.option(name).flatMap { OptionValue.unsigned(text(name), $0.kind) } ?? 0
    }

    func count(_ name: String) -> Int { Int(clamping: unsigned(name)) }

    func signed(_ name: String) -> Int64 { OptionValue.signed(text(name)) ?? 0 }

    func urls(_ name: String) -> [EndpointURL] { (try? EndpointURL.list(text(name))) ?? [] }

    /// The options with a non-default value, in table order.
    var nonDefaultOptions: [Option] {
        OptionTable.all.filter { option in
            values[option.name].map { option.differsFromDefault(value: $0.text) } ?? false
        }
    }
}
