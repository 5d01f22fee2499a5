import FoundationEssentials
import GoCompat
import History
import Kubernetes
import OperatorText
import Presentation
import StorageFiles

/// The `etclitectl` command that the page offers for its selection and moment.
struct UndoAdvice {
    typealias Advice = (purpose: String, command: String?)

    let scope: UIScope

    func advice(isDeletedOnly: Bool) throws(HistoryError) -> Advice {
        guard let layout = scope.layout else { return revert(isDeletedOnly: isDeletedOnly) }
        if let object = scope.object, !object.isEphemeral, let advice = try undelete(object, layout) { return advice }
        guard scope.isPrefix else { return revert(isDeletedOnly: false) }
        // A revert of many objects would also revive those that were deleted on purpose.
        let namespace = scope.parents.first.flatMap(layout.namespace(ofSelector:)) ?? scope.namespace ?? ""
        return (
            "Select a deleted namespace or object to get the command that brings it back. To list the deletions:",
            command(["kube", "deleted"] + (Self.isSafeArgument(namespace) ? ["-n", namespace] : []))
        )
    }

    private func undelete(_ object: ObjectKey, _ layout: ObjectLayout) throws(HistoryError) -> Advice? {
        var subject = object
        var until = scope.view.lastIndex
        var purpose = "To bring it back, if the cluster has lost it"
        if scope.view.kind != .backup {
            let end = scope.window.upperBound
            until = try isDeleted(object, at: scope.index, layout) ? scope.index : end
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
        let namespace = subject.namespace.isEmpty ? [] : [subject.namespace]
        let name = [
            subject.isNamespace ? "namespace" : subject.isCRD ? "crd" : subject.qualifiedResource, subject.name,
        ]
        guard (name + namespace).allSatisfy(Self.isSafeArgument) else { return nil }
        var words = ["kube", "undelete"] + name
        if !namespace.isEmpty { words += ["-n"] + namespace }
        // A source may end before the cluster does, so the command names the deletion that the page shows. A backup
        // shows none: the deletion is after its last index.
        if needsSource && scope.view.kind != .backup || until < scope.view.lastIndex {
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
            return ("Go back on the timeline to get the command that reverts the selection to that moment.", nil)
        }
        var name = scope.space == .v2 && scope.name.isEmpty ? "/" : KeyFormat.format(scope.name)
        if !name.isEmpty, !Self.isSafeArgument(name) { name = "X'\(Hex.encoded(scope.name, uppercase: true))'" }
        var words = ["revert", name, "--to", "\(scope.index)"]
        if scope.space == .v2 { words.append("--v2") }
        if !scope.isPrefix { words.append("--exact") }
        if isDeletedOnly { words.append("--deleted-only") }
        let purpose =
            isDeletedOnly
            ? "To bring back the keys of this moment that are absent now" : "To revert the selection to this moment"
        return (purpose + " (it shows a preview and asks first):", command(words))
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
                view.path.hasPrefix("/") ? view.path : FileManager.default.currentDirectoryPath + "/" + view.path,
            ]
            if let timeline = source.timeline { words += ["--timeline", timeline] }
        }
        if scope.space == .v3, source.layout.prefix != ObjectKey.defaultPrefix {
            words += ["--etcd-prefix", source.layout.prefix]
        }
        return words.map(SafeText.shellQuoted).joined(separator: " ")
    }
}
