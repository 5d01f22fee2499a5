import Algorithms
import Codec
import History
import MVCC
import Members
import Raft
import SQLite
import StorageFiles
import V2Store

/// Appends to one open segment. Confined to one thread at a time.
package final class SegmentWriter {
    let path: String
    /// The state after the last entry.
    private(set) var end: StateMark
    private(set) var timeline: UInt32
    /// The size of the file after the last commit.
    package private(set) var bytes = 0
    private let connection: Connection
    private let insertEntry: RowInserter
    private let insertChange: RowInserter
    private let insertState: Statement
    private let updateHeader: Statement
    private var changeCount: Int64 = 0
    private var keyBytes = 0
    /// The bytes that the running transaction may still add.
    private var allowance = 0
    private let format: Int
    private let hasLargePages: Bool
    /// Whether the other page size would have suited the last flush.
    private var wasLastFlushUnsuited = false
    private var values = SegmentValues()
    private var hasKeyIndex = false

    /// A segment that starts with a flush of this size gets large pages. A value of 2 KB fills a default page alone.
    /// Updates of that size ran at 74 % of the rate without history, and run at 93 % with large pages.
    static let largeFlushBytes = 1 << 20
    private static let largeFlushDeletions = 10_000
    private static let largePageBytes = 64 << 10
    /// With large pages, a commit writes about 600 KB more than its rows. One small flush may be the end of a burst, or
    /// one that was asked for; the next starts a new segment.
    private static let smallFlushBytes = 256 << 10
    /// Bounds the memory of `values`, and of sorting the keys when the segment is closed.
    private static let maxChanges: Int64 = 250_000
    private static let maxKeyBytes = 32 << 20

    /// Whether a segment that starts with `buffer` gets large pages.
    static func needsLargePages(_ buffer: WriteBuffer) -> Bool {
        buffer.totalBytes >= largeFlushBytes || buffer.largeDeletionKeys >= largeFlushDeletions
    }

    /// False if a new segment is cheaper. Small pages are poorly filled under load; without load, each commit writes
    /// several large pages twice. A key index would be updated at random places.
    func isSuitable(for buffer: WriteBuffer) -> Bool {
        // A segment is never migrated.
        guard buffer.state.format == format else { return false }
        guard !hasKeyIndex, changeCount < Self.maxChanges, keyBytes < Self.maxKeyBytes else { return false }
        guard hasLargePages || buffer.largeDeletionKeys < Self.largeFlushDeletions else { return false }
        return !wasLastFlushUnsuited || suitsPageSize(buffer)
    }

    private func suitsPageSize(_ buffer: WriteBuffer) -> Bool {
        Self.needsLargePages(buffer) ? hasLargePages : !hasLargePages || buffer.totalBytes >= Self.smallFlushBytes
    }

    /// Creates the file. It counts as empty until the first `append` has committed.
    package init(_ path: String, identity: Identity, start: StateMark, format: Int, hasLargePages: Bool = false)
        throws(StorageError)
    {
        let connection = try Connection(path, as: .segmentWriter)
        self.path = path
        self.connection = connection
        end = start
        timeline = Timeline.unassigned
        self.format = format
        self.hasLargePages = hasLargePages
        if hasLargePages {
            try connection.execute("PRAGMA page_size=\(Self.largePageBytes); PRAGMA cache_size=16")
        }
        _ = try Migrator.migrate(connection, Schema.history, upTo: format)
        insertEntry = try RowInserter(connection, into: "log", columns: 17)
        insertChange = try RowInserter(
            connection, into: "changes", columns: 20, hasLiterals: format >= FormatVersion.second)
        insertState = try connection.prepare("INSERT INTO states VALUES (?, ?, ?, ?, ?, ?)")
        updateHeader = try connection.prepare(
            """
            INSERT INTO segment VALUES (1, '\(identity.cluster)', '\(identity.member)', ?, ?, ?, ?, ?)
            ON CONFLICT(only) DO UPDATE SET timeline = excluded.timeline, max_time = max(max_time, excluded.max_time),
                min_time = min(min_time, excluded.min_time), clock_steps = clock_steps + excluded.clock_steps,
                total_clock_steps = excluded.total_clock_steps
            """)
    }

    package func close() { connection.close() }

    /// Indexes a segment whose path is `:memory:`, and hands it over for reading.
    package func finishInMemory() throws(StorageError) -> Connection {
        if !hasKeyIndex { try connection.execute(SegmentWriter.keyIndexSQL) }
        return connection
    }

    /// Appends the entries of a write buffer in one durable transaction. After an error the writer must be closed.
    ///
    /// - Parameters:
    ///   - stored: The state before the buffer.
    ///   - maxBytes: Throws `diskFull` once the rows exceed this size.
    package func append(_ buffer: WriteBuffer, end newEnd: StateMark, stored: StateReader, maxBytes: Int)
        throws(StorageError)
    {
        // The cached pages lack their checksums. They must not reach the journal, which a sqlite3 shell may roll back.
        connection.releaseCacheMemory()
        allowance = maxBytes
        wasLastFlushUnsuited = !suitsPageSize(buffer)
        // With a weaker lock, each statement that spills the cache would wait for a reader's lock again.
        try connection.execute("BEGIN EXCLUSIVE")
        defer { connection.rollBack() }
        if connection.needsSeal { try connection.seal() }
        let times = try stored.withSnapshot { () throws(StorageError) in try putEntries(of: buffer, stored) }
        if bytes == 0 { try put(end) }
        try put(newEnd)
        try updateHeader.bind(1, Int64(buffer.timeline ?? timeline))
        try updateHeader.bind(2, times.latest)
        try updateHeader.bind(3, times.earliest)
        try updateHeader.bind(4, times.steps)
        try updateHeader.bind(5, buffer.state.clockSteps)
        try updateHeader.run()
        Failpoint.hit("history.before-commit")
        try connection.execute("COMMIT")
        end = newEnd
        timeline = buffer.timeline ?? timeline
        bytes = max(1, FileOperations.size(path) ?? 0)
    }

    /// The summary by which a search for a time skips a segment.
    private struct EntryTimes {
        var earliest = Int64.max
        var latest: Int64 = 0
        var steps: Int64 = 0

        mutating func add(_ payload: EntryPayload) {
            if payload.time != 0 {
                earliest = min(earliest, payload.time)
                latest = max(latest, payload.time)
            }
            if payload.kind == EntryKind.clock.rawValue { steps += 1 }
        }
    }

    private func putEntries(of buffer: WriteBuffer, _ stored: StateReader) throws(StorageError) -> EntryTimes {
        let recording = buffer.recording
        let revisions = buffer.revisions ?? MVCCWriteBuffer(first: 1)
        var nodesStart = 0
        var changesStart = 0
        var times = EntryTimes()
        var nextTombstone = 0
        /// Records the tombstones of `entry` that precede the change at `offset`.
        func putTombstones(before offset: Int, of entry: Recording.Entry) throws(StorageError) {
            while nextTombstone < revisions.tombstones.count {
                let tombstone = revisions.tombstones[nextTombstone]
                guard tombstone.offset <= offset, tombstone.deletion.revision <= entry.revision else { return }
                try revisions.visitKeys(ofTombstone: nextTombstone, stored: stored) {
                    (state, cached) throws(StorageError) in
                    try put(
                        tombstone.change(of: KeyBytes(state.key), previous: cached.change), of: entry, in: revisions,
                        stored)
                }
                nextTombstone += 1
            }
        }
        if !revisions.tombstones.isEmpty, buffer.largeDeletionKeys >= Self.largeFlushDeletions {
            try prepareForLargeDeletion()
        }
        insertEntry.expect(recording.entries.count)
        // Large deletions add further rows.
        let nodes = recording.nodes.count { if case .node = $0 { true } else { false } }
        insertChange.expect(nodes + (recording.entries.last?.changesEnd ?? 0))
        for entry in recording.entries {
            for offset in nodesStart..<entry.nodesEnd {
                try put(recording.nodes[offset], of: entry, in: buffer, stored)
            }
            for offset in changesStart..<entry.changesEnd {
                try putTombstones(before: offset, of: entry)
                let number = revisions.number(at: offset, after: revisions.tombstones[..<nextTombstone].last)
                try put(revisions.changes[offset], number: number, of: entry, in: revisions, stored)
            }
            try putTombstones(before: entry.changesEnd, of: entry)
            try spend(entry.entry.payload.size)
            try put(entry)
            nodesStart = entry.nodesEnd
            changesStart = entry.changesEnd
            times.add(entry.entry.payload)
        }
        precondition(insertEntry.isDone && insertChange.isDone, "history: all rows must be written")
        return times
    }

    /// Creates the key index now: built afterwards, it would sort all deleted keys in memory, whereas they arrive in
    /// order.
    private func prepareForLargeDeletion() throws(StorageError) {
        guard !hasKeyIndex else { return }
        try connection.execute(SegmentWriter.keyIndexSQL)
        hasKeyIndex = true
    }

    private func put(
        _ change: Recording.NodeChange, of entry: Recording.Entry, in buffer: WriteBuffer, _ stored: StateReader
    )
        throws(StorageError)
    {
        func version(_ node: TreeNode) -> SegmentValues.Version {
            SegmentValues.Version(number: Int64(clamping: node.modified), state: KeyState(node))
        }
        switch change {
        case .node(let path, let keysIndex, let before, let after):
            try put(
                .v2, path.bytes, entry.action, Int64(clamping: keysIndex), of: entry, before: before.map(version),
                after: after.map(version))
        case .storedSubtree(let offset, let keysIndex):
            let removal = buffer.deferredRemovals[offset]
            try stored.visitSubtree(removal.path) { (path, node) throws(StorageError) in
                guard removal.includes(path) else { return }
                try put(
                    .v2, path.bytes, entry.action, Int64(clamping: keysIndex), of: entry, before: version(node),
                    after: nil)
            }
        }
    }

    /// - Parameter number: Its MVCC change number. Nothing refers to a deletion, which therefore needs none.
    private func put(
        _ change: MVCCChange, number: Int64 = 0, of entry: Recording.Entry, in buffer: MVCCWriteBuffer,
        _ stored: StateReader
    )
        throws(StorageError)
    {
        var before: SegmentValues.Version?
        if !change.isNew {
            let previous: KeyValue? =
                if let buffered = buffer[change.previous] { buffered.state } else {
                    try stored.mvcc.state(after: change.previous, key: change.key.bytes, withValue: true)
                }
            guard let previous else {
                throw .corrupted(
                    file: stored.connection.path, location: "table revisions",
                    reason: "change \(change.previous) is missing")
            }
            before = SegmentValues.Version(number: change.previous, state: KeyState(previous))
        }
        let isPut = change.version != 0
        try put(
            .v3, change.key.bytes, isPut ? .put : entry.action, change.revision, of: entry, before: before,
            after: isPut ? SegmentValues.Version(number: number, state: KeyState(change.state)) : nil)
    }

    private func put(
        _ space: KeySpace, _ key: [UInt8], _ action: ChangeAction, _ revision: Int64, of entry: Recording.Entry,
        before: SegmentValues.Version?, after: SegmentValues.Version?
    ) throws(StorageError) {
        changeCount += 1
        keyBytes += key.count
        // The size of a deletion of long keys, or of a v2 directory, is not known in advance.
        if keyBytes > 2 * Self.maxKeyBytes || changeCount > 2 * Self.maxChanges { try prepareForLargeDeletion() }
        let (previous, value) = values.place(
            before: before, after: after, of: key, in: space, change: changeCount, entry: entry.entry)
        try spend(64 + key.count + (value?.bytes?.count ?? 0) + (previous?.bytes?.count ?? 0))
        let (row, first) = insertChange.next()
        try row.bind(first + 1, changeCount)
        try row.bind(first + 2, Int64(clamping: entry.entry.index.value))
        try row.bind(first + 3, Int64(space.rawValue))
        try row.bind(first + 4, blob: key)
        try row.bind(first + 5, Int64(action.rawValue))
        try row.bind(first + 6, revision)
        try bind(after?.state, of: space, to: row, from: first + 7)
        try bind(before?.state, of: space, to: row, from: first + 11)
        try row.bind(first + 15, value?.change)
        try row.bind(first + 16, previous?.change)
        try row.bind(first + 17, value?.range.map { Int64($0.lowerBound + 1) })
        try row.bind(first + 18, value?.range.map { Int64($0.count) })
        if let bytes = value?.bytes { try row.bind(first + 19, blob: bytes) } else { try row.bindNull(first + 19) }
        if let bytes = previous?.bytes { try row.bind(first + 20, blob: bytes) } else { try row.bindNull(first + 20) }
        if insertChange.hasLiterals {
            let literals: Literals = Literals(
                key: key, value: after?.state.value, previousValue: before?.state.value,
                client: entry.entry.payload.client)
            try row.bind(first + 21, literals.rawValue)
        }
        try insertChange.insert()
    }

    private func bind(_ state: KeyState?, of space: KeySpace, to row: Statement, from first: Int32) throws(StorageError)
    {
        guard let state else {
            for position in first..<first + 4 { try row.bindNull(position) }
            return
        }
        try row.bind(first, state.created)
        try row.bind(first + 1, state.modified)
        try row.bind(first + 2, space == .v3 ? state.version : state.isDirectory ? 1 : 0)
        try row.bind(first + 3, state.lease != 0 ? state.lease : state.expiration)
    }

    private func put(_ recorded: Recording.Entry) throws(StorageError) {
        let (row, first) = insertEntry.next()
        let payload = recorded.entry.payload
        try row.bind(first + 1, Int64(clamping: recorded.entry.index.value))
        try row.bind(first + 2, Int64(clamping: recorded.entry.term.value))
        try row.bind(first + 3, payload.time)
        try row.bind(first + 4, Int64(recorded.outcome.rawValue))
        try row.bind(first + 5, recorded.revision)
        try row.bind(first + 6, Int64(clamping: recorded.keysIndex))
        try row.bind(first + 7, changeCount)
        try row.bind(first + 8, Int64(payload.kind))
        try row.bind(first + 9, Int64(payload.version))
        try row.bind(first + 10, Int64(payload.operation))
        try row.bind(first + 11, Int64(bitPattern: payload.request))
        try row.bind(first + 12, Int64(bitPattern: payload.proposer.member.value))
        try row.bind(first + 13, Int64(bitPattern: payload.proposer.run))
        try row.bind(first + 14, text: payload.client)
        try row.bind(first + 15, blob: payload.path)
        try row.bind(first + 16, blob: payload.options)
        try row.bind(first + 17, blob: payload.value)
        try insertEntry.insert()
    }

    private func put(_ mark: StateMark) throws(StorageError) {
        try insertState.bind(1, Int64(clamping: mark.index))
        try insertState.bind(2, Int64(clamping: mark.term.value))
        try insertState.bind(3, mark.position.time)
        try insertState.bind(4, mark.position.revision)
        try insertState.bind(5, Int64(clamping: mark.position.keysIndex))
        try insertState.bind(6, text: mark.hash.hex)
        try insertState.run()
    }

    private func spend(_ count: Int) throws(StorageError) {
        allowance -= count
        guard allowance >= 0 else {
            throw .diskFull("the changes of one flush exceed the space allowed for the history")
        }
    }

    package static let keyIndexSQL = "CREATE INDEX changes_key ON changes(key, api)"
}

/// Finds the values that an open segment already has, so that a change can refer to them instead of repeating them.
struct SegmentValues {
    /// A key's state, with a number that grows with each change in its key space: the MVCC change number, or the v2
    /// index.
    struct Version {
        let number: Int64
        let state: KeyState
    }

    /// Where a row of `changes` has one of its values.
    enum Place {
        case row([UInt8])
        case entryValue
        case entryOptions(Range<Int>)
        /// The new value of this row, which is never such a reference itself.
        case change(Int64)

        var bytes: [UInt8]? { if case .row(let bytes) = self { bytes } else { nil } }
        var range: Range<Int>? { if case .entryOptions(let range) = self { range } else { nil } }
        var change: Int64? { if case .change(let change) = self { change } else { nil } }
    }

    private struct Stored {
        let version: Int64
        let change: Int64
        /// Tells the values apart if several v2 nodes have one index; 0 for v3.
        let sum: UInt64
    }

    /// Each ordered by version.
    private var stored: [KeySpace: [Stored]] = [:]
    private var transaction: (index: UInt64, valueRanges: [[UInt8]: [Range<Int>]])?

    /// A reference to a shorter value saves too little for the lookups that it costs.
    private static let minReferencedBytes = 32
    /// SQLite loads all of `log.options` to read a part, so a value that is a smaller fraction of them is repeated.
    private static let maxReadAmplification = 256

    /// Chooses the places for the values of the row `change`, which the caller must then insert.
    mutating func place(
        before: Version?, after: Version?, of key: [UInt8], in space: KeySpace, change: Int64, entry: LogEntry
    )
        -> (before: Place?, after: Place?)
    {
        let earlier = before.flatMap { find($0, in: space) }
        let previous = earlier.map(Place.change) ?? before.map { Place.row($0.state.value) }
        guard let after else { return (previous, nil) }
        let value = after.state.value
        guard value.count >= Self.minReferencedBytes else {
            return (previous, value == entry.payload.value ? .entryValue : .row(value))
        }
        let isUnchanged = before.map { $0.state.value.compareBytes(to: value) == 0 } ?? false
        let holder = isUnchanged ? earlier ?? change : change
        if after.number > stored[space]?.last?.version ?? 0 {
            stored[space, default: []].append(
                Stored(version: after.number, change: holder, sum: Self.sum(of: value, in: space)))
        }
        return (
            isUnchanged ? .change(holder) : previous,
            holder == change ? place(value, of: key, in: entry) : .change(holder)
        )
    }

    private func find(_ version: Version, in space: KeySpace) -> Int64? {
        let all = stored[space] ?? []
        guard let found = all.dropFirst(all.partitioningIndex { $0.version >= version.number }).first else {
            return nil
        }
        return found.version == version.number && found.sum == Self.sum(of: version.state.value, in: space)
            ? found.change : nil
    }

    private static func sum(of value: [UInt8], in space: KeySpace) -> UInt64 {
        space == .v2 ? StateHash.sum(of: value) : 0
    }

    private mutating func place(_ value: [UInt8], of key: [UInt8], in entry: LogEntry) -> Place {
        let options = entry.payload.options
        if value == entry.payload.value { return .entryValue }
        guard options.count / Self.maxReadAmplification <= value.count else { return .row(value) }
        if transaction?.index != entry.index.value {
            transaction = (entry.index.value, MVCCCodec.valueRanges(in: entry.payload))
        }
        let range = transaction?.valueRanges[key]?.first { range in
            options[range].withUnsafeBytes { part in value.withUnsafeBytes { part.compareBytes(to: $0) == 0 } }
        }
        return range.map(Place.entryOptions) ?? .row(value)
    }
}
