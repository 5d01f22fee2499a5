import GoCompat
import History
import Kubernetes
import OperatorText

// The output of `kube changed` and `kube revert`. It never has the data of a Secret.

extension EditLog {
    package typealias Entry = (index: UInt64, lines: [String], json: JSONValue)

    /// The list of `kube changed`, oldest first.
    ///
    /// - Parameter command: Returns the command that reverts writes in doubt.
    package func entries(command: (EditedObject) -> String) -> [Entry] {
        edited.flatMap { $0.entries(in: self, left: $0.leftText(command: command)) }.sorted { $0.index < $1.index }
    }
}

extension EditedObject {
    /// Edits that cancel out have no entry.
    fileprivate func entries(in log: EditLog, left: String?) -> [EditLog.Entry] {
        var entries: [EditLog.Entry] = []
        func add(
            _ kind: String, _ change: KeyChange, _ suffix: String = "", details: [String] = [], json: JSONValue = [:]
        ) {
            let heading = "\(change.timeText)  index \(change.index)  \(kind)  \(key.argumentText)\(suffix)"
            let common: JSONValue = ["change": kind, "index": change.index, "time": TimeText.json(change.time)]
            entries.append(
                (change.index, [heading] + details.map { "    " + $0 }, key.json.adding(common).adding(json)))
        }
        if let (change, manager) = creation {
            add(
                change.index == first.index ? "created" : "recreated", change, "  by " + SafeText.escaped(manager.utf8),
                json: ["manager": manager])
        }
        if let deletion { add("deleted", deletion) }
        guard isEdited, let firstEdit else { return entries }
        let note = left.map { ["kube revert leaves this: " + $0] } ?? []
        guard let edit = ObjectEdit(self) else {
            add("unreadable", firstEdit, details: [Self.unreadableText] + note, json: ["left": left])
            return entries
        }
        guard !edit.fields.isEmpty else { return entries }
        let rollback = log.rollback(of: edit)
        add(
            "changed", firstEdit, details: edit.lines(isReversed: false) + note,
            json: [
                "fields": edit.fields, "rollback": rollback?.words.commandText, "warning": rollback?.warning,
                "left": left,
            ])
        return entries
    }

    /// The reason why `kube revert` leaves the edits, and the way to undo them; nil if it does not leave them.
    package func leftText(command: (EditedObject) -> String) -> String? {
        guard let doubt, isEdited else { return nil }
        let reason =
            switch doubt {
            case .controller: "a controller may have written it"
            case .newObject: "the object was created in that time"
            }
        return "\(reason). To revert it anyway: \(command(self))"
    }

    package static let unreadableText = "it was written, but is encrypted at rest or cannot be compared"
}

extension ObjectEdit {
    /// A line for each field with its managers, and a diff below it if the value is long.
    package func lines(isReversed: Bool) -> [String] {
        fields.flatMap { field in
            let lines = (isReversed ? field.change.reversed : field.change).lines
            let managers = SafeText.escaped(field.managers.joined(separator: ", ").utf8)
            return [lines[0] + "  (\(isReversed ? "undoes" : "by") \(managers))"] + lines.dropFirst()
        }
    }
}

extension HelmRollback {
    package static let conflictNote =
        "If Helm 4 reports a conflict with a later write, add --force-conflicts to overwrite that."

    package var warning: String? {
        guard isInOtherNamespace else { return nil }
        return "Warning: the object is in another namespace than this release, and its annotations may be false. "
            + "First check with `helm get manifest` that the release has it."
    }
}

extension ObjectEdit.Field: JSONConvertible {
    package var json: JSONValue {
        ["path": change.path, "before": change.old, "after": change.new, "managers": managers]
    }
}

extension ObjectEdit.Conflict {
    package var text: String {
        switch self {
        case .deleted: "it was deleted since; run `etclitectl kube undelete` first"
        case .replaced: "another object has taken its name; see `etclitectl kube history`"
        case .unreadable: "it is now encrypted, or stored in another version; set the fields with `kubectl edit`"
        case .deletesStorage: "it has no claim, so its earlier reclaim policy would delete its data; bind it first"
        case .unknownField(let number):
            "it has a field that this release knows only by its number, \(number), and cannot patch; "
                + "upgrade etclitectl, or set the fields with `kubectl edit`"
        case .changedAgain(let path): "\(SafeText.escaped(path.utf8)) was changed again; see `etclitectl kube history`"
        case .shared(let path, let manager):
            "\(SafeText.escaped(path.utf8)) was also changed by \(SafeText.escaped(manager.utf8)); "
                + "to undo that too, give --by for each manager"
        }
    }
}

extension [StalePod] {
    package var lines: [String] {
        StalePod.Reason.allCases.flatMap { reason -> [String] in
            let heading =
                switch reason {
                case .readAtStart: "These Pods need a restart, because they may have started with the bad values:"
                case .mounted:
                    "These Pods get the files from the kubelet, and need a restart unless they read them again:"
                case .template:
                    "These Pods have the bad template, and need a restart unless their controller replaces them:"
                }
            let names = filter { $0.reason == reason }.map { "  " + $0.key.argumentText }
            return names.isEmpty ? [] : [heading] + names
        }
    }
}

extension [String] {
    /// The words as a command for a shell, safe for a terminal.
    package var commandText: String { SafeText.escaped(map(SafeText.shellQuoted).joined(separator: " ").utf8) }
}
