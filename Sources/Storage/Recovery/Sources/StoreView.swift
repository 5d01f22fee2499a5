import Archiving
import History
import HistoryStore
import MVCC
import OperatorText
import Raft
import StateStore
import StateTransfer
import StorageFiles

/// A read-only view of the keys and the history in a data directory, a backup, a snapshot of etcd or an archive, as of
/// the moment it was opened.
///
/// The view of a running member holds a read transaction, which keeps the member's WAL from being reused, and retention
/// removes the segments that it lists. Do not keep such a view while idle; open a new one. Confined to one thread.
package final class StoreView {
    /// The queries that the view must answer. Of an archive, only the files for those are read. Nil stands for either
    /// end.
    package enum Scope: Hashable, Sendable {
        case everything
        case keys(at: Moment?)
        case changes(from: Moment?, to: Moment?)
    }

    /// The numbers of changes that the entries after `start` and up to `end` made.
    package struct Activity: Equatable, Sendable {
        package let start: UInt64
        package let end: UInt64
        package var written = 0
        package var removed = 0
    }

    /// The client of a recording's changes. Without one, the history would attribute them to the cluster itself.
    package static let recorderClient = Array("unknown".utf8)

    package let path: String
    package let kind: SourceKind
    /// Whether a server had the directory open.
    package let isRunning: Bool
    /// Whether it is a stopped member, without which other voters may have gone on.
    package private(set) var mayLag: Bool = false
    /// The prefixes of the v3 keys that the recorder left out (docs/recorder.md). Of an archive, this reads a base
    /// snapshot.
    package private(set) lazy var excluded: ExcludedPrefixes = ExcludedPrefixes(value: exclusionState()?.value ?? [])
    private let timeline: String?
    private let source: ArchiveSource
    /// Nil unless the view is of a data directory.
    private var freshness: Freshness?
    /// For any other source.
    private var sourceNotices: [String] = []
    private let store: RecordedStore
    private let isDiverged: Bool
    /// Keeps the file that a snapshot of etcd was converted to.
    private var backup: SavedState?

    /// A backup is verified in full first.
    ///
    /// - Parameter source: Reads an archive that is not in a local directory.
    /// - Parameter timeline: Selects one timeline of an archive that has several.
    /// - Parameter catalog: The catalog of an earlier view of the same data directory, which saves opening its closed
    ///   segments.
    package init(
        _ path: String, source: ArchiveSource = ArchiveSource(), timeline: String? = nil, scope: Scope = .everything,
        catalog: SegmentCatalog? = nil,
        progress: ProgressReport? = nil
    ) throws(StorageError) {
        self.path = path
        self.timeline = timeline
        self.source = source
        let directory = DataDirectory(path: path)
        kind = SourceKind(assuming: path, in: source)
        guard timeline == nil || kind == .archive else { throw .rejected("\(path) is not an archive; omit --timeline") }
        isRunning = kind == .directory && directory.lockHolder != .unlocked
        isDiverged = kind == .directory && CorruptionMarker(in: directory).isDiverged
        guard kind.hasHistory else {
            let saved: SavedState = try SavedState(path, kind)
            store = try RecordedStore(backup: saved.backup)
            backup = saved
            sourceNotices = saved.notices
            mayLag = saved.hasOtherMembers
            return
        }
        if kind == .archive {
            let archive = try Archive.require(path, source: source)
            let files = try archive.openLatest(unless: timeline)
            store = try RecordedStore(archive: files.open(for: scope, progress: progress))
            sourceNotices =
                files.disputeNotices + files.freshnessNotices + [files.unreadableStart?.description].compactMap { $0 }
            if timeline == nil, archive.directories.count > 1, let latest = archive.latest?.timeline {
                sourceNotices.append("this is the latest timeline, \(latest); read an earlier one with --timeline")
            }
            return
        }
        if HistoryFile.all(in: directory.history).isEmpty { _ = try ReadOnlyOpen.directory(path) }
        try directory.requireSupportedFormat()
        let member = DirectorySource(directory)
        freshness = member.freshness
        store = try RecordedStore(directory, reader: member.reader, catalog: catalog, progress: progress)
        if !isRunning, let own = try? member.log.get().identity.member {
            mayLag = member.stored?.configuration.hasVoters(besides: own) == true
        }
    }

    /// The entries at the end of a directory's log that the view omits.
    package var uncommittedTail: UncommittedTail? { freshness?.uncommittedTail(after: Index(lastIndex)) }

    /// Warnings for an operator about the result. A scan adds one for each state that it finds corrupt.
    package var notices: [String] {
        var notices = (store.skipped + store.states.failures).map { "not used: \($0)" }
        if isDiverged { notices.append("the state in \(path) differs from the majority's; prefer another member") }
        if let staleness = store.staleness {
            return notices + ["changes after index \(store.lastIndex) may be missing: \(staleness)"]
        }
        return notices + (freshness?.notices(after: Index(lastIndex)) ?? sourceNotices)
    }

    // MARK: History

    /// The entries with their outcomes, including committed ones that only the log has yet.
    package var changes: RecordedHistory { store.history }

    /// The index of the newest state that the view has.
    package var lastIndex: UInt64 { store.lastIndex }

    /// The position of the newest state that the view has.
    package func current() throws(HistoryError) -> HistoryPosition { try changes.position(at: lastIndex) }

    /// Resolves a moment; nil stands for the present. That fails if corruption hides the latest changes, so that an
    /// earlier state is never taken for the present one.
    package func index(at moment: Moment?, in space: KeySpace) throws(HistoryError) -> UInt64 {
        var sequel: RecordedHistory.Sequel = kind == .directory ? .nothing : .unknown
        if let staleness = store.staleness {
            sequel = .unreadable(
                "\(staleness). The last readable state is that of index \(lastIndex); name that index to read it")
        }
        return try changes.index(at: moment ?? .latest, in: space, followedBy: sequel, last: lastIndex)
    }

    /// Counts the selected changes between each two neighbours of `bounds`, which are indexes in ascending order and
    /// may repeat.
    package func activity(of keys: KeySelection, between bounds: [UInt64]) throws(HistoryError) -> [Activity] {
        guard let start = bounds.first, let end = bounds.last else { return [] }
        var result = zip(bounds, bounds.dropFirst()).map { Activity(start: $0, end: $1) }
        var offset = 0
        func add(_ index: UInt64, _ isRemoval: Bool) {
            guard index > start, index <= end else { return }
            // The changes of one segment are close together.
            while index <= bounds[offset] { offset -= 1 }
            while index > bounds[offset + 1] { offset += 1 }
            if isRemoval { result[offset].removed += 1 } else { result[offset].written += 1 }
        }
        try changes.visitSegments(after: start, upTo: end) { (segment, start, end) throws(StorageError) in
            try segment.visitChangeIndexes(of: keys, where: changes.isVisible, after: start, upTo: end, add)
            return true
        }
        return result
    }

    /// Visits the key of each selected removal, in any order, without reading values.
    package func visitRemovedKeys(
        of keys: KeySelection, after start: UInt64, upTo end: UInt64, _ body: ([UInt8]) -> Void
    )
        throws(HistoryError)
    {
        guard start < end else { return }
        try changes.visitSegments(after: start, upTo: end) { (segment, start, end) throws(StorageError) in
            try segment.visitRemovedKeys(of: keys, after: start, upTo: end, body)
            return true
        }
    }

    // MARK: Keys

    /// Visits the selected keys that exist at `index`, in byte order. For the next page of a result, use
    /// `KeySelection.resuming`.
    ///
    /// - Parameter withValues: If false, all values are empty.
    package func scan(
        _ keys: KeySelection, at index: UInt64, withValues: Bool = true, _ body: ([UInt8], KeyState) -> ScanStep
    )
        throws(HistoryError)
    {
        try store.states.scan(keys, at: index, withValues: withValues, body)
    }

    /// Nil if the key does not exist at `index`.
    package func state(of key: [UInt8], in space: KeySpace, at index: UInt64) throws(HistoryError) -> KeyState? {
        try firstState(of: KeySelection(space, KeyRange(key)), at: index, withValues: true)
    }

    private func firstState(of keys: KeySelection, at index: UInt64, withValues: Bool) throws(HistoryError) -> KeyState?
    {
        var found: KeyState?
        try scan(keys, at: index, withValues: withValues) { _, state in
            found = state
            return .stop
        }
        return found
    }

    /// Visits the contents of a v2 directory depth-first, in pre-order, with names in byte order. If `path` is a file,
    /// visits only that file.
    ///
    /// - Parameter hidden: Includes nodes whose name begins with an underscore, and their descendants.
    /// - Throws: `HistoryError`, or `StorageError.rejected` if `path` does not exist.
    package func visitTree(
        _ path: [UInt8], at index: UInt64, recursive: Bool, hidden: Bool, _ body: ([UInt8], KeyState) -> Void
    )
        throws
    {
        if !path.isEmpty {
            guard let node = try state(of: path, in: .v2, at: index) else {
                throw StorageError.rejected("\(SafeText.escaped(path)): key not found")
            }
            if !node.isDirectory { return body(path, node) }
        }
        let slash = UInt8(ascii: "/")
        var order = PreOrder()
        try scan(KeySelection(.v2, prefix: path + [slash]), at: index) { key, state in
            let names = key[path.count...].split(separator: slash)
            let firstHidden = hidden ? nil : names.firstIndex { $0.first == UInt8(ascii: "_") }
            if let omitted = recursive ? firstHidden : 0, omitted < names.count - 1 {
                // '0' follows '/' in ASCII.
                return .skip(to: key[..<names[omitted].endIndex] + [UInt8(ascii: "0")])
            }
            if firstHidden == nil { order.add(key, state, body) }
            return .next
        }
        order.flush(body)
    }

    /// Adds the selected keys that exist at `index` to `usage`, without v2's directories.
    ///
    /// - Parameter withOldRevisions: Adds the old v3 revisions in the state database, which an archive does not have.
    package func usage(
        of keys: KeySelection, at index: UInt64, _ usage: PrefixUsage, withOldRevisions: Bool = false,
        progress: ProgressReport? = nil
    )
        throws(HistoryError) -> UsageReport
    {
        var usage = usage
        var count: UInt64 = 0
        var old: OldRevisions = OldRevisions(of: keys, in: withOldRevisions ? store.stored : nil)
        try scan(keys, at: index) { key, state in
            old.add(upTo: key, to: &usage)
            if !state.isDirectory { usage.add(key: key, valueBytes: state.value.count) }
            count += 1
            if count % 10_000 == 0 { progress?("counting keys", count, nil) }
            return .next
        }
        old.add(upTo: nil, to: &usage)
        if let failure = old.failure { throw .unreadable(failure.description) }
        return usage.report
    }

    /// About how many keys are selected, for a bar of progress; nil if that is not cheap to find out.
    package func estimatedCount(of keys: KeySelection) -> UInt64? {
        (try? store.stored?.count(of: keys)).map { UInt64(clamping: $0) }
    }

    private var mayBeRecording: Bool {
        guard let window = changes.windows.last else { return true }
        var client = Self.recorderClient
        try? changes.visitChanges(of: KeySelection(.v3, prefix: []), after: window.start.index, upTo: window.end.index)
        {
            client = $0.client
            return false
        }
        return client == Self.recorderClient
    }

    /// An archive without a readable base snapshot still has the key among its changes, if an excluded key has changed.
    private func exclusionState() -> KeyState? {
        // Reading a base snapshot is slow, and the archive of a cluster needs none.
        guard kind != .archive || mayBeRecording else { return nil }
        let key = ExcludedPrefixes.key
        do { return try state(of: key, in: .v3, at: lastIndex) } catch {
            do {
                let view = try StoreView(path, source: source, timeline: timeline, scope: .keys(at: .index(lastIndex)))
                return try view.state(of: key, in: .v3, at: lastIndex)
            } catch {
                let keys = KeySelection(.v3, KeyRange(key))
                return changes.windows.compactMap {
                    try? changes.differences(of: keys, after: $0.start.index, upTo: $0.end.index, limit: PageLimit())
                        .differences
                        .first
                }.last?.after
            }
        }
    }

    /// Whether a v3 key was ever written, as far as the state database tells.
    package var isV3Used: Bool { (try? store.stored?.runningState().revisions.change) ?? 0 > 0 }

    /// Whether the state database has a revision of any of these v3 keys, even of a deleted one.
    package func hasRevisions(of keys: KeySelection) -> Bool {
        (try? store.stored?.keySizes(of: keys, after: nil, count: 1).sizes.isEmpty) == false
    }

    /// Whether any selected key exists at `index`.
    package func hasKeys(_ keys: KeySelection, at index: UInt64) throws(HistoryError) -> Bool {
        try firstState(of: keys, at: index, withValues: false) != nil
    }
}

/// Turns the byte order of paths into pre-order. They differ only after a directory `/a` that has a sibling such as
/// `/a-b`, which sorts before `/a/c`; the nodes of both are then held back and sorted.
private struct PreOrder {
    private var lastDirectory: [UInt8]?
    /// Nodes before this path are held back.
    private var end: [UInt8] = []
    private var held: [(order: [UInt16], path: [UInt8], node: KeyState)] = []

    mutating func add(_ path: [UInt8], _ node: KeyState, _ body: ([UInt8], KeyState) -> Void) {
        let slash = UInt8(ascii: "/")
        if let last = lastDirectory, path.count > last.count, path[last.count] < slash, path.starts(with: last) {
            end = last + [slash + 1]
        }
        lastDirectory = nil
        guard path.compareBytes(to: end) >= 0 else {
            return held.append((path.map { $0 == slash ? 0 : UInt16($0) + 1 }, path, node))
        }
        flush(body)
        body(path, node)
        if node.isDirectory { lastDirectory = path }
    }

    mutating func flush(_ body: ([UInt8], KeyState) -> Void) {
        for item in held.sorted(by: { $0.order.lexicographicallyPrecedes($1.order) }) { body(item.path, item.node) }
        held = []
    }
}
