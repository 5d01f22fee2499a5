import OperatorText
import Recovery
import StorageFiles

/// The next step for a corrupt data directory.
struct Remedy {
    /// A sentence that leads to the commands.
    let text: String
    let commands: [String]

    /// Runs `body`, and adds the next step to an error about a corrupt database of the directory at `path`.
    static func suggesting<Value>(for path: String, _ body: () throws -> Value) throws -> Value {
        do { return try body() } catch let failure as StorageError {
            let directory = DataDirectory(path: path)
            let isCorrupt = [directory.stateDatabase, directory.log].contains {
                failure.description.hasPrefix($0 + " is corrupt")
            }
            throw isCorrupt ? error(failure.description, in: path) : failure
        }
    }

    /// Adds the next step, unless `reason` names one.
    static func error(_ reason: String, in path: String) -> StorageError {
        if reason.contains(" run: ") { return .rejected(reason) }
        return .rejected("\(reason); for the remedy, run: etcliteutl verify \(SafeText.shellQuoted(path))")
    }

    init(_ corruption: Check.Corruption, of path: String) {
        let path = DataDirectory(path: path).path
        let directory = SafeText.shellQuoted(path)
        let new = SafeText.shellQuoted(path + ".new")
        let heal = "a member with healthy peers heals when it runs; otherwise stop it and"
        switch corruption {
        case .diverged:
            text =
                "to take the majority's state, stop the member, move its own away, and start it with its usual flags:"
            let kept = SafeText.shellQuoted(path + ".diverged")
            commands = [
                "mkdir -m 700 \(kept) && mv \(directory)/member/tree.db* \(kept)", "etclite --data-dir \(directory)",
            ]
        case .log:
            text =
                "try to start the member, which may not need these entries. If that fails, replace it if the others have a "
                + "majority; otherwise save what is readable:"
            commands = ["etcliteutl salvage \(directory) --into \(new)"]
        case .state(canReplay: true):
            text = "\(heal) rebuild its state database without a loss:"
            commands = ["etcliteutl replay \(directory) --into \(new)"]
        case .state(canReplay: false):
            text = "\(heal) restore a backup, or save what is readable:"
            commands = ["etcliteutl salvage \(directory) --into \(new)"]
        case .history(let files):
            text = "the keys are intact; set the corrupt history aside, which leaves a gap in it:"
            commands = files.map { "mv \(SafeText.shellQuoted($0)) \(SafeText.shellQuoted($0 + ".corrupt"))" }
        }
    }
}
