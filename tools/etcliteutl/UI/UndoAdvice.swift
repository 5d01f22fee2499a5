import FoundationEssentials
import GoCompat
import History
import InspectCtl
import Kubernetes
import MVCC
import OperatorText
import Presentation
import StorageFiles

/// The `etclitectl` command that the page offers for its selection and moment.
struct UndoAdvice {
    typealias Advice = (purpose: String, command: String?)

    let scope: UIScope

    func advice(isDeletedOnly: Bool) throws(HistoryError) -> Advice {
        guard let layout = scope.layout else { return revert(isDeletedOnly: isDeletedOnly) }
        if let object = scope.object, !object.isEphemeral {
            if let advice = try undelete(object, at: scope.index, layout) { return advice }
            if !scope.isPrefix, let advice = try revertFields(of: object, upTo: nil, layout) { return advice }
        }
        guard scope.isPrefix else { return revert(isDeletedOnly: false) }
        // A revert of many objects would also revive those that were deleted on purpose.
        let namespace = scope.parents.first.flatMap(layout.namespace(ofSelector:)) ?? scope.namespace ?? ""
        return (
            "Select a deleted namespace or object to get the command that brings it back. To list the deletions:",
            command(["kube", "deleted"] + (Self.isSafeArgument(namespace) ? ["-n", namespace] : []))
        )
    }

    /// The command that undoes only what the log entry after the moment did to the selection; nil if there is none.
    func adviceForNextEntry() throws(HistoryError) -> Advice? {
        guard scope.index < scope.window.upperBound else { return nil }
        let entry = scope.index + 1
        var common: [UInt8]?
        var count = 0
        try scope.changes.visitChanges(of: scope.keys, after: scope.index, upTo: entry) { change in
            // A v2 prefix is a whole path, so the common one ends at the last slash that all of these share.
            let key = change.key + (scope.space == .v2 ? [UIScope.slash] : [])
            common = zip(common ?? key, key).prefix { $0.0 == $0.1 }.map(\.0)
            count += 1
            return true
        }
        guard var name = common else { return nil }
        if let layout = scope.layout, count == 1, let object = layout.object(name), !object.isEphemeral {
            if let advice = try undelete(object, at: entry, layout) { return advice }
            return try revertFields(of: object, upTo: entry, layout)
        }
        if scope.space == .v2 { name = Array(name[..<(name.lastIndex(of: UIScope.slash) ?? 0)]) }
        let words = revertWords(name) + ["--until", "\(entry)"] + (count == 1 ? ["--exact"] : [])
        return ("To undo only this change (it shows a preview and asks first):", command(words))
    }

    /// Nil unless the object was readable at the moment, and has been edited since.
    ///
    /// - Parameter entry: The last change to undo; nil for all.
    private func revertFields(of object: ObjectKey, upTo entry: UInt64?, _ layout: ObjectLayout) throws(HistoryError)
        -> Advice?
    {
        let end = entry ?? scope.window.upperBound
        guard scope.view.kind.hasHistory, scope.index < end, let name = Self.arguments(naming: object) else {
            return nil
        }
        let keys = KeySelection(.v3, KeyRange(layout.bytes(object)))
        let page = try scope.changes.differences(of: keys, after: scope.index, upTo: end, limit: PageLimit())
        guard let edit = page.differences.first, let before = edit.before, before.created == edit.after?.created,
            ObjectMetadata(before.value) != nil
        else { return nil }
        var words = ["kube", "revert"] + name + ["--since", "\(scope.index)"]
        if entry != nil || needsSource || end < scope.view.lastIndex { words += ["--until", "\(end)"] }
        let subject = entry == nil ? "that people changed after this point in time" : "of this change"
        return ("To put back the fields \(subject) (it shows a preview and asks first):", command(words))
    }

    /// The kind, the name and the namespace; nil if one is unsafe.
    private static func arguments(naming object: ObjectKey) -> [String]? {
        let name = [object.isNamespace ? "namespace" : object.isCRD ? "crd" : object.qualifiedResource, object.name]
        guard name.allSatisfy(isSafeArgument) else { return nil }
        if object.namespace.isEmpty { return name }
        return isSafeArgument(object.namespace) ? name + ["-n", object.namespace] : nil
    }

    private func undelete(_ object: ObjectKey, at index: UInt64, _ layout: ObjectLayout) throws(HistoryError) -> Advice?
    {
        var subject = object
        var until = scope.view.lastIndex
        var purpose = "To bring it back, if the cluster has lost it"
        if scope.view.kind.hasHistory {
            let end = scope.window.upperBound
            until = try isDeleted(object, at: index, layout) ? index : end
            guard try isDeleted(object, at: until, layout) else { return nil }
            purpose = "To bring it back, with all that its deletion took along"
            let containers = [
                ("CRD", ObjectKey(crd: object.qualifiedResource)),
                ("namespace", ObjectLayout.key(ofNamespace: object.namespace)),
            ]
            for (kind, container) in containers {
                guard try isDeleted(container, at: end, layout) else { continue }
                purpose = "Its \(kind) was deleted too, and must come back first"
                subject = container
                until = end
            }
        }
        guard let name = Self.arguments(naming: subject) else { return nil }
        var words = ["kube", "undelete"] + name
        // A source may end before the cluster does, so the command names the deletion that the page shows. A backup
        // shows none: the deletion is after its last index.
        if needsSource && scope.view.kind.hasHistory || until < scope.view.lastIndex {
            words += ["--until", "\(until)"]
        }
        return (purpose + " (it shows a preview and asks first):", command(words))
    }

    /// Whether the object is terminating at `index`, or was removed in the window and has not returned.
    private func isDeleted(_ object: ObjectKey, at index: UInt64, _ layout: ObjectLayout) throws(HistoryError) -> Bool {
        guard let change = try scope.lastChange(of: layout.bytes(object), upTo: index) else { return false }
        return change.after.map { ObjectMetadata($0.value)?.deletionTimestamp != nil } ?? true
    }

    private func revert(isDeletedOnly: Bool) -> Advice {
        // A running member has changes that a backup or an archive lacks, so their last moment is in the past, too.
        if scope.view.kind == .directory, scope.index == scope.view.lastIndex {
            return ("Go back on the timeline to get the command that reverts the selection to that point in time.", nil)
        }
        // A revert of the whole store would also remove every key that was created since.
        let isDeletedOnly = isDeletedOnly || scope.isPrefix && scope.name.isEmpty
        var words = revertWords(scope.name)
        if !scope.isPrefix { words.append("--exact") }
        if isDeletedOnly { words.append("--deleted-only") }
        let purpose =
            isDeletedOnly
            ? "To bring back the keys of this point in time that are absent now"
            : "To revert the selection to this point in time"
        return (purpose + " (it shows a preview and asks first):", command(words))
    }

    private func revertWords(_ key: [UInt8]) -> [String] {
        var name = scope.space == .v2 && key.isEmpty ? "/" : KeyFormat.format(key)
        if !name.isEmpty, !Self.isSafeArgument(name) { name = "X'\(Hex.encoded(key, uppercase: true))'" }
        return ["revert", name, "--to", "\(scope.index)"] + (scope.space == .v2 ? ["--v2"] : [])
    }

    /// Quoting does not cover a word that `etclitectl` takes for a flag, or control characters, which act when they are
    /// pasted.
    private static func isSafeArgument(_ word: String) -> Bool {
        let bytes = Array(word.utf8)
        guard let first = bytes.first else { return false }
        return first != UInt8(ascii: "-") && KeyFormat.isText(bytes)
    }

    /// Only a running member is known to be part of a cluster that has this history, with these log indexes.
    private var needsSource: Bool {
        !scope.view.isRunning || MarkerFile.recording.exists(in: DataDirectory(path: scope.view.path))
    }

    /// The line for a shell, with the flags that name the store.
    func command(_ arguments: [String]) -> String {
        let view = scope.view
        let source = scope.source
        var words = ["etclitectl"] + arguments
        if scope.space == .v3, needsSource {
            words += [
                "--source",
                view.path.hasPrefix("/") || source.files.isRemote
                    ? view.path : FileManager.default.currentDirectoryPath + "/" + view.path,
            ]
            if let timeline = source.files.timeline { words += ["--timeline", timeline] }
        }
        if scope.space == .v3, source.layout.prefix != ObjectKey.defaultPrefix {
            words += ["--etcd-prefix", source.layout.prefix]
        }
        return words.map(SafeText.shellQuoted).joined(separator: " ")
    }
}
