import Ctl
import FoundationEssentials
import History
import Presentation

extension V3.Invocation {
    package var namedSpace: KeySpace? { KeySpace.allCases.first { flags.bool($0.name) } }
    package var keySpace: KeySpace { namedSpace ?? .v3 }

    /// The value of a flag; nil if it was not given.
    package func text(_ name: String) -> String? { flags.given.contains(name) ? flags.string(name) : nil }

    /// The flags that lead a printed command to the same history.
    package var sourceArguments: [String] {
        arguments(repeating: ["source", "archive-remote", "timeline", "etcd-prefix"])
    }

    package func arguments(repeating names: [String]) -> [String] {
        names.flatMap { name in text(name).map { ["--" + name, $0] } ?? [] }
    }

    /// Whether to print JSON instead of text. These commands have no other formats.
    package func printsJSON() throws(CommandError) -> Bool {
        guard [.json, .simple, .table].contains(options.format) else {
            throw CommandError(
                v3: "this command prints text or JSON; use -w simple or -w json", status: CommandError.badFeature)
        }
        return options.format == .json
    }

    /// The value of a WHEN flag; nil if it was not given.
    package func moment(_ name: String) throws(CommandError) -> Moment? {
        guard flags.given.contains(name) else { return nil }
        do { return try Moment(parsing: flags.string(name), now: Int64(Date().timeIntervalSince1970 * 1e9)) } catch {
            throw CommandError(usage: "--\(name): \(error)")
        }
    }

    package func positive(_ name: String) throws(CommandError) -> Int {
        guard flags.int(name) > 0 else { throw CommandError(usage: "--\(name) must be at least 1") }
        return Int(clamping: flags.int(name))
    }
}
