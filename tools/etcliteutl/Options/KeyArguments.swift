import ArgumentParser
import OperatorText

/// A command with arguments that are keys, which may be any bytes. All other arguments must be UTF-8, because they would
/// name another file or user.
protocol TakesKeys {
    /// Each comes from one word of the command line.
    var keyArguments: [String?] { get throws }
}

extension ParsableCommand {
    /// - Parameter words: The command line, as `ByteText`.
    func requireText(outsideKeysOf words: [String]) throws {
        let keys = try (self as? any TakesKeys)?.keyArguments.compactMap { $0 } ?? []
        guard words.count(where: { !ByteText.isPlain($0) }) > keys.count(where: { !ByteText.isPlain($0) }) else {
            return
        }
        throw ValidationError(ByteText.rejection(of: "an argument"))
    }
}

extension ListCommand: TakesKeys {
    var keyArguments: [String?] { get throws { [try target.argument(prefix)] } }
}

extension GetCommand: TakesKeys {
    var keyArguments: [String?] { get throws { [try target.argument(key)] } }
}

extension HistoryCommand: TakesKeys {
    var keyArguments: [String?] { get throws { [try target.argument(key)] + exclude.map(Optional.some) } }
}

extension DiffCommand: TakesKeys {
    var keyArguments: [String?] { get throws { [try operands.prefix] } }
}

extension DumpCommand: TakesKeys {
    var keyArguments: [String?] { get throws { [try target.argument(prefix)] } }
}

extension UsageCommand: TakesKeys {
    var keyArguments: [String?] { get throws { [try target.argument(prefix)] } }
}

extension LogCommand: TakesKeys {
    var keyArguments: [String?] { [key] }
}
