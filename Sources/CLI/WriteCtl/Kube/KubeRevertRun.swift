import GoCompat
import History
import InspectCtl
import Kubernetes
import OperatorText
import Presentation
import ProcessSupport
import Recovery

/// The objects of one `kube revert`. It reads them from the store, and writes them through kube-apiserver.
final class KubeRevertRun {
    /// The names are part of the JSON output.
    enum Status: String {
        case revert, reverted, unchanged, helm, unreadable, conflict, rejected, overwritten, left
    }

    struct Item {
        let key: ObjectKey
        let edit: ObjectEdit?
        var patches: ObjectEdit.Patches?
        /// The objects to which the earlier values refer.
        var needs: [ObjectKey] = []
        var status = Status.revert
        /// The reason why the values are not back, and the next step.
        var problem: String?

        mutating func fail(_ status: Status, _ problem: String) {
            self.status = status
            self.problem = problem
        }
    }

    private(set) var items: [Item] = []
    private let cluster: TargetCluster
    private let reader: ObjectHistoryReader
    /// Pods that are created after the revision of an object's patch have its reverted values.
    private var patchRevisions: [ObjectKey: Int64] = [:]

    private var prefix: String { reader.prefix }

    /// The objects that have no problem so far.
    var active: [(index: Int, edit: ObjectEdit, patches: ObjectEdit.Patches)] {
        items.enumerated().compactMap { index, item in
            guard item.problem == nil, let edit = item.edit, let patches = item.patches else { return nil }
            return (index, edit, patches)
        }
    }

    init(_ log: EditLog, from reader: ObjectHistoryReader, _ cluster: TargetCluster) async throws {
        self.cluster = cluster
        self.reader = reader
        let edited = log.edited.filter(\.isEdited)
        let objects = edited.filter { $0.doubt == nil }
        let references = try await objects.isEmpty ? ReferenceCheck() : reader.readReferenceCheck()
        // A reverted workload starts Pods, which must find the reverted ConfigMaps and Secrets.
        for object in objects.filter(\.key.holdsData) + objects.filter({ !$0.key.holdsData }) {
            ProgressPrinter.report("comparing objects", UInt64(items.count), UInt64(objects.count))
            items.append(try await plan(object, in: log, references))
        }
        for object in edited {
            guard let reason = object.leftText(command: reader.commandToRevertAnyway) else { continue }
            let edit = ObjectEdit(object)
            if edit?.fields.isEmpty != true {
                items.append(Item(key: object.key, edit: edit, status: .left, problem: reason))
            }
        }
    }

    private func plan(_ object: EditedObject, in log: EditLog, _ references: ReferenceCheck) async throws -> Item {
        var item = Item(key: object.key, edit: ObjectEdit(object))
        guard let edit = item.edit else {
            let key = [String(decoding: object.first.key, as: UTF8.self)].commandText
            item.fail(
                .unreadable, EditedObject.unreadableText + "; `etclitectl revert \(key) --to WHEN` restores its bytes")
            return item
        }
        let present = try await state(of: edit)
        do {
            item.patches = try edit.patches(for: present?.value)
            if item.patches?.managers == nil { item.status = .unchanged }
        } catch {
            item.fail(.conflict, error.text)
        }
        if item.status != .unchanged, let rollback = log.rollback(of: edit) {
            let advice = "Helm changed it; give a --since after that upgrade, or run: " + rollback.words.commandText
            item.fail(.helm, advice + (rollback.warning.map { "\n    " + $0 } ?? ""))
        } else if item.status == .revert, let patches = item.patches {
            item.needs = references.objects(neededBy: patches, of: item.key)
            if let problem = try await missingText(item.needs) {
                item.fail(.conflict, problem)
            } else if let entry = try await firstMissing(references.entries(neededBy: patches, of: item.key)) {
                let advice = "revert that first, or add the key"
                item.fail(
                    .conflict,
                    "its earlier values name a key that \(entry.object.argumentText) no longer has; \(advice)")
            }
        }
        return item
    }

    /// An object that this run reverts too is taken to get its entries back.
    private func firstMissing(_ entries: [ReferenceCheck.Entry]) async throws -> ReferenceCheck.Entry? {
        let doubtful = entries.filter { entry in !items.contains { $0.key == entry.object && $0.status == .revert } }
        let states = try await cluster.states(of: Set(doubtful.map(\.object)).map { $0.bytes(prefix: prefix) })
        return doubtful.first { entry in
            states[entry.object.bytes(prefix: prefix)].map { entry.isMissing(in: $0.value) } == true
        }
    }

    /// Returns nil if all of these objects exist, and none is being deleted.
    private func missingText(_ keys: [ObjectKey]) async throws -> String? {
        let states = try await cluster.states(of: keys.map { $0.bytes(prefix: prefix) })
        let missing = keys.filter { key in
            states[key.bytes(prefix: prefix)].map { ObjectNode(key, value: $0.value).isTerminating } ?? true
        }
        guard !missing.isEmpty else { return nil }
        let commands = missing.map { "\n    " + reader.command("undelete", $0.arguments, keepingFilters: false) }
        return "its earlier values name an object that is gone. First create that, or run:" + commands.joined()
    }

    /// Returns true, or marks the object and returns false.
    private func requireNeededObjects(_ index: Int) async throws -> Bool {
        guard let problem = try await missingText(items[index].needs) else { return true }
        items[index].fail(.conflict, problem)
        return false
    }

    func dryRun() async {
        for (index, edit, patches) in active {
            ProgressPrinter.report("trying patches", UInt64(index), UInt64(items.count))
            guard let first = patches.values ?? patches.managers else { continue }
            if let error = Kubectl.patch(edit, with: first, isDryRun: true) {
                items[index].fail(.rejected, error)
            }
        }
    }

    func write() async throws {
        for (index, edit, patches) in active where items[index].status == .revert {
            ProgressPrinter.report("patching objects", UInt64(index), UInt64(items.count))
            guard try await requireNeededObjects(index) else { continue }
            let revision = try await cluster.revision()
            if let values = patches.values, let error = Kubectl.patch(edit, with: values) {
                items[index].fail(.rejected, error)
                continue
            }
            patchRevisions[edit.key] = revision
            items[index].status = .reverted
            // The managers may have changed since the preview.
            guard let present = try await requireReverted(index, edit),
                let managers = present.managers ?? patches.managers,
                let error = Kubectl.patch(edit, with: managers), try await requireReverted(index, edit) != nil
            else { continue }
            items[index].fail(.rejected, "the values are back, but not their field managers: " + error)
        }
    }

    /// Marks the objects whose values are no longer the earlier ones, or name an object that is gone by now.
    func check() async throws {
        for (index, edit, _) in active where try await requireNeededObjects(index) {
            _ = try await requireReverted(index, edit)
        }
    }

    func stalePods() async throws -> [StalePod] {
        let edits = active.filter { items[$0.index].status != .unchanged }.map(\.edit)
        var pods: [StalePod] = []
        for namespace in Set(edits.map(\.key.namespace)).subtracting([""]).sorted() {
            let directory = ObjectKey(resource: "pods", namespace: namespace, name: "").bytes(prefix: prefix)
            try await cluster.listing(of: KeySelection(.v3, prefix: directory)).visit { bytes, state in
                let later = edits.filter { state.created <= patchRevisions[$0.key] ?? .max }
                if let key = ObjectKey(bytes, prefix: prefix), let pod = StalePod(key, state, edits: later) {
                    pods.append(pod)
                }
            }
        }
        return pods
    }

    /// Returns the remaining patches, or marks the object and returns nil.
    private func requireReverted(_ index: Int, _ edit: ObjectEdit) async throws -> ObjectEdit.Patches? {
        let value = try await state(of: edit)?.value
        if let patches = try? edit.patches(for: value), patches.values == nil { return patches }
        guard let value else {
            items[index].fail(.conflict, ObjectEdit.Conflict.deleted.text)
            return nil
        }
        let manager = edit.manager(in: value).flatMap {
            $0 == ObjectEdit.fieldManager ? nil : SafeText.escaped($0.utf8)
        }
        items[index].fail(
            .overwritten,
            "\(manager ?? "a controller or a webhook") has set other values again; pause it, or correct its source")
        return nil
    }

    private func state(of edit: ObjectEdit) async throws -> KeyState? {
        try await cluster.states(of: [edit.key.bytes(prefix: prefix)]).values.first
    }
}

extension KubeRevertRun.Item {
    var heading: String { "\(status.rawValue)  \(key.argumentText)" + (problem.map { ": " + $0 } ?? "") }

    var preview: [String] {
        guard let edit, status != .unchanged, status != .helm else { return [heading] }
        if status == .revert, patches?.values == nil { return [heading, "    only the field managers"] }
        if edit.fields.isEmpty { return [heading, "    only the annotation of `kubectl apply`"] }
        return [heading] + edit.lines(isReversed: status != .left).map { "    " + $0 }
    }

    var json: JSONValue { key.json.adding(["status": status.rawValue, "reason": problem, "fields": edit?.fields]) }
}
