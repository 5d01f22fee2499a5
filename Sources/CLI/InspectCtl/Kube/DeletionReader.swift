import Ctl
import History
import Kubernetes
import MVCC
import Presentation

/// The changes from which one deletion is reconstructed. They are all that an undelete needs from the history.
struct DeletionRecord {
    let root: ObjectKey
    /// In order for each key.
    private(set) var changes: [KeyChange] = []
    /// The states just before the deletion began.
    private(set) var before: [ObjectKey: KeyState] = [:]
    /// The last changes of the encrypted objects that changed since, without values.
    var encrypted: [(key: ObjectKey, last: KeyChange)] = []
    /// The same for the claims and Secrets that were created since, and are gone again.
    var transient: [(key: ObjectKey, last: KeyChange)] = []
    /// The revisions that created an object with exactly its old value.
    private(set) var restoringRevisions: Set<Int64> = []
    /// Where the history ends, or has a gap. Nil for a saved record.
    var end: HistoryPosition?
    var hasLaterGap = false
    var isFiltered = false
    private var log: DeletionLog
    private let prefix: String

    init(of root: ObjectKey, prefix: String) { (self.root, self.prefix, log) = (root, prefix, DeletionLog(prefix: prefix)) }

    mutating func add(_ change: KeyChange) {
        guard let key = ObjectKey(change.key, prefix: prefix) else { return }
        if log.add(change) || before[key] == nil { changes.append(change) }
        before[key] = before[key] ?? change.before
        if change.before == nil, let after = change.after, after.value == before[key]?.value {
            restoringRevisions.insert(after.created)
        }
    }

    var deletion: Deletion? { log.deletions().first { $0.root.node.key == root } }

    /// The reasons to believe that the deletion took more than the record shows, each with what to do.
    ///
    /// - Parameter revision: That of the cluster before the undelete.
    func doubts(at revision: Int64) -> [String] {
        guard let deletion else { return [] }
        var doubts = deletion.likelyMembers(among: encrypted).map {
            "\($0.argumentText) is encrypted, and this deletion probably took it or left it terminating. Check it with kubectl, "
                + "and undelete it by name once it is gone."
        }
        if deletion.root.node.metadata == nil, root.isContainer, deletion.removals.count == 1 {
            doubts.append(
                "the start of this deletion is encrypted, so the contents are not found. Use `etclitectl revert` for them.")
        }
        if let end, end.revision < revision, deletion.mayContinue(after: end.time) {
            doubts.append(
                "the history stops at \(end.text), when the deletion may have been under way. "
                    + "For the rest, give a --source that reaches further, or a backup from before the deletion.")
        }
        if isFiltered { doubts.append("objects that you may not read are left out. Repeat this as a user who may read all.") }
        return doubts
    }
}

/// Reads the deletions of Kubernetes objects from a history. It never reads events and leases, which are most of the changes.
struct DeletionReader {
    let history: any HistorySource
    let prefix: String
    /// The retained ranges of log indexes after `--since`, oldest first.
    let spans: [(after: UInt64, upTo: UInt64)]
    /// Whether the history has all changes after `--since`.
    let isComplete: Bool

    init(_ invocation: V3.Invocation, target: TargetCluster? = nil) async throws {
        let since = try invocation.moment("since")
        let history = try await invocation.historySource(since: since, target: target)
        let windows = await history.allWindows()
        let (start, isRetained) = try await history.retainedIndex(since: since)
        (self.history, prefix) = (history, invocation.flags.string("etcd-prefix"))
        spans = windows.filter { $0.end.index > start }.map { (max($0.start.index, start), $0.end.index) }
        isComplete = isRetained && windows.last?.contains(start) == true
    }

    private var lastingKeys: [KeySelection] {
        var (rest, selections) = (KeySelection(.v3, prefix: ObjectKey.root(prefix)), [KeySelection]())
        for resource in ObjectKey.ephemeralResources.sorted() {
            let skipped = ObjectKey(resource: resource, name: "").bytes(prefix: prefix)
            selections.append(KeySelection(.v3, KeyRange(rest.range.start, .before(skipped))))
            // '0' follows '/' in ASCII.
            rest = rest.resuming(at: skipped.dropLast() + [UInt8(ascii: "0")])
        }
        return selections + [rest]
    }

    /// Oldest first.
    func allDeletions() async throws -> [Deletion] {
        var deletions: [Deletion] = []
        for span in spans { deletions += try await self.deletions(of: lastingKeys, after: span.after, upTo: span.upTo) }
        return deletions
    }

    private func deletions(of selections: [KeySelection], after start: UInt64, upTo end: UInt64) async throws -> [Deletion] {
        var log = DeletionLog(prefix: prefix)
        for keys in selections {
            try await history.visitChanges(of: keys, after: start, upTo: end) { changes in
                for change in changes { log.add(change) }
                return true
            }
        }
        return log.deletions()
    }

    /// Reads the object's last deletion that began at or before the log index `until`.
    func record(of root: ObjectKey, until: UInt64) async throws -> DeletionRecord? {
        let key = KeySelection(.v3, KeyRange(root.bytes(prefix: prefix)))
        for span in spans.reversed() where span.after < until {
            guard let last = try await deletions(of: [key], after: span.after, upTo: min(until, span.upTo)).last else { continue }
            return try await record(of: root, after: max(last.root.change.index, 1) - 1, upTo: span.upTo)
        }
        return nil
    }

    /// The net differences cost one item for each key, however often it changed. They tell which keys' changes are worth reading.
    private func record(of root: ObjectKey, after start: UInt64, upTo end: UInt64) async throws -> DeletionRecord {
        var record = DeletionRecord(of: root, prefix: prefix)
        record.hasLaterGap = end < history.now.index
        record.end = await history.allWindows().first { record.hasLaterGap && $0.end.index == end }?.end ?? history.now
        var (nodes, lastIndexes) = ([ObjectNode](), [ObjectKey: UInt64]())
        for keys in lastingKeys {
            try await history.visitDifferences(of: keys, after: start, upTo: end) { differences in
                for difference in differences {
                    guard let key = ObjectKey(difference.key, prefix: prefix) else { continue }
                    guard let before = difference.before else {
                        if difference.after == nil, ["persistentvolumeclaims", "secrets"].contains(key.qualifiedResource) {
                            record.transient.append((key, difference.last.withoutValues))
                        }
                        continue
                    }
                    nodes.append(ObjectNode(key, value: before.value))
                    lastIndexes[key] = difference.last.index
                    if StoredValue.isEncrypted(before.value) { record.encrypted.append((key, difference.last.withoutValues)) }
                }
            }
        }
        for objects in Dictionary(grouping: nodes.reachable(from: root), by: \.qualifiedResource).values {
            let keys = objects.map { $0.bytes(prefix: prefix) }.sorted { $0.compareBytes(to: $1) < 0 }
            let (range, wanted) = (KeyRange(keys[0], .before(keys[keys.count - 1] + [0])), Set(keys))
            let last = objects.compactMap { lastIndexes[$0] }.max() ?? end
            try await history.visitChanges(of: KeySelection(.v3, range), after: start, upTo: last) { changes in
                for change in changes where wanted.contains(change.key) { record.add(change) }
                return true
            }
        }
        record.isFiltered = history.isFiltered
        return record
    }
}
