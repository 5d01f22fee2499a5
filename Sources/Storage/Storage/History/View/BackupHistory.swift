import Auth
import History
import MVCC
import SQLite
import V2Store

/// The changes of one store that a state database keeps for watchers, numbered by v3 revision or v2 index.
protocol StoredChanges {
    /// Every change after this revision is complete.
    var start: Int64 { get }
    /// The earliest time that is known to lie at or after `start`.
    var startTime: Int64 { get }
    /// Adds the changes after `start`, in order.
    func addTimes(to search: inout TimeSearch) throws(StorageError)
    /// The time of the last change after `start` and up to `revision`.
    func time(upTo revision: Int64) throws(StorageError) -> Int64?
    func visit(_ keys: KeySelection, after start: Int64, upTo end: Int64, _ body: (KeyChange) -> Bool) throws(StorageError)
    func differences(of keys: KeySelection, after start: Int64, upTo end: Int64, limit: PageLimit) throws(StorageError)
        -> DifferencePage
}

/// The history of one store of a backup, which has no segments: its uncompacted v3 revisions, or its v2 events.
///
/// Those have no log indexes, so every index of this source is a v3 revision or a v2 index instead. Confined to one thread.
package final class BackupHistory: ChangeSource {
    package let windows: [RetainedWindow]
    private let space: KeySpace
    private let stored: any StoredChanges
    private let state: StateMetadata
    private let end: Int64

    /// - Parameter path: A backup that has been verified.
    package static func states(of path: String, in space: KeySpace) throws(StorageError) -> PastStates {
        let reader = try StateReader(path: path, as: .immutable)
        let history = try BackupHistory(reader, space)
        return PastStates(history, anchors: [PastStates.Anchor(index: UInt64(history.end)) { reader }])
    }

    private init(_ reader: StateReader, _ space: KeySpace) throws(StorageError) {
        let state = try reader.state()
        let stored: any StoredChanges = space == .v3 ? try StoredRevisions(reader, state) : try StoredEvents(reader, state)
        let end = StateMark(state).position.revision(of: space)
        guard 0 <= stored.start, stored.start <= end else {
            throw .corrupted(file: reader.connection.path, location: "table state", reason: "a revision is out of range")
        }
        (self.space, self.state, self.stored, self.end) = (space, state, stored, end)
        windows = [
            RetainedWindow(
                start: Self.position(stored.start, time: stored.startTime, in: space),
                end: Self.position(end, time: state.time, in: space))
        ]
    }

    /// The other store's counter is unknown, and left at 0.
    private static func position(_ revision: Int64, time: Int64, in space: KeySpace) -> HistoryPosition {
        HistoryPosition(
            index: UInt64(revision), time: time, revision: space == .v3 ? revision : 0,
            keysIndex: space == .v2 ? UInt64(revision) : 0)
    }

    package func index(at moment: Moment, in space: KeySpace) throws(HistoryError) -> UInt64 {
        switch moment {
        case .index(state.applied.index.value): return UInt64(end)
        case .index: throw .unreadable("a backup has no log indexes; give @REVISION or a time instead")
        case .revision(let revision):
            guard (stored.start...end).contains(revision) else { throw notRetained }
            return UInt64(revision)
        case .time(let time):
            do { return try index(atTime: time) } catch {
                guard case .unclearTime(var unclear) = error else { throw error }
                unclear.areRevisions = true
                throw .unclearTime(unclear)
            }
        }
    }

    private func index(atTime time: Int64) throws(HistoryError) -> UInt64 {
        let found = try TimeSearch.index(at: time, steps: [], last: UInt64(end)) { (search) throws(HistoryError) in
            search.startWindow(at: windows[0].start)
            try read { () throws(StorageError) in try stored.addTimes(to: &search) }
        }
        guard let found, windows[0].contains(found) else { throw notRetained }
        if found == end { try TimeSearch.require(time, isNear: windows[0].end) }
        return found
    }

    package func position(at index: UInt64) throws(HistoryError) -> HistoryPosition {
        let revision = try revision(index)
        let time = try read { () throws(StorageError) in try stored.time(upTo: revision) }
        return Self.position(revision, time: time ?? stored.startTime, in: space)
    }

    package func visitChanges(of keys: KeySelection, after start: UInt64, upTo end: UInt64, _ body: (KeyChange) -> Bool)
        throws(HistoryError)
    {
        let (start, end) = (try revision(start), try revision(end))
        guard keys.space == space else { throw notRetained }
        try read { () throws(StorageError) in try stored.visit(keys, after: start, upTo: end, body) }
    }

    package func differences(of keys: KeySelection, after start: UInt64, upTo end: UInt64, limit: PageLimit) throws(HistoryError)
        -> DifferencePage
    {
        let (start, end) = (try revision(start), try revision(end))
        guard keys.space == space else { throw notRetained }
        return try read { () throws(StorageError) in try stored.differences(of: keys, after: start, upTo: end, limit: limit) }
    }

    private func revision(_ index: UInt64) throws(HistoryError) -> Int64 {
        guard windows[0].contains(index) else { throw notRetained }
        return Int64(index)
    }

    private var notRetained: HistoryError {
        .unreadable(
            "the query reaches beyond the retained history: this backup has the \(space) history from @\(stored.start) to @\(end); "
                + "choose a moment in that window, or read a data directory or an archive")
    }

    private func read<Value>(_ body: () throws(StorageError) -> Value) throws(HistoryError) -> Value {
        do { return try body() } catch { throw .unreadable(error.description) }
    }
}

/// The v3 changes since the last compaction. A lease's end is indistinguishable from a deletion.
private struct StoredRevisions: StoredChanges {
    let start: Int64
    private(set) var startTime: Int64 = 0
    private let reader: StateReader
    private let lastChange: Int64

    init(_ reader: StateReader, _ state: StateMetadata) throws(StorageError) {
        (self.reader, start, lastChange) = (reader, max(1, state.revisions.compacted), state.revisions.change)
        // Imported changes have no times, and a restore may leave no change at the compaction revision.
        let untimed = try integer("SELECT max(revision) FROM revisions WHERE revision > \(start) AND time = 0")
        guard start > 1 || untimed != nil else { return }
        startTime =
            try integer("SELECT time FROM revisions WHERE revision >= \(untimed ?? start) AND time <> 0 ORDER BY change LIMIT 1")
            ?? state.time
    }

    private func integer(_ sql: String) throws(StorageError) -> Int64? {
        try mapErrors { () throws(SQLiteError) in
            let row = try reader.connection.prepare(sql)
            defer { row.reset() }
            return try row.step() ? row.optionalInteger(0) : nil
        }
    }

    private func change(upTo revision: Int64) throws(StorageError) -> Int64 {
        try mapErrors { () throws(SQLiteError) in try reader.mvcc.lastChange(upTo: revision, among: lastChange) }
    }

    func addTimes(to search: inout TimeSearch) throws(StorageError) {
        let first = try change(upTo: start)
        guard first < lastChange else { return }
        try mapErrors { () throws(SQLiteError) in
            try reader.connection.forEachRow("SELECT revision, time FROM revisions WHERE change > \(first) ORDER BY change") {
                search.addEntry(UInt64(clamping: $0.integer(0)), time: $0.integer(1))
            }
        }
    }

    func time(upTo revision: Int64) throws(StorageError) -> Int64? {
        let (first, last) = (try change(upTo: start), try change(upTo: revision))
        return try integer("SELECT time FROM revisions WHERE change > \(first) AND change <= \(last) ORDER BY change DESC")
    }

    func visit(_ keys: KeySelection, after start: Int64, upTo end: Int64, _ body: (KeyChange) -> Bool) throws(StorageError) {
        try select("change", keys, start, end, "ORDER BY change") { (row, load) throws(SQLiteError) in
            body(try load(row.integer(0)))
        }
    }

    func differences(of keys: KeySelection, after start: Int64, upTo end: Int64, limit: PageLimit) throws(StorageError)
        -> DifferencePage
    {
        var (page, bytes) = (DifferencePage(), 0)
        try select("key, min(change), max(change)", keys, start, end, "GROUP BY key ORDER BY key") {
            (row, load) throws(SQLiteError) in
            guard page.differences.isEmpty || page.differences.count < limit.items && bytes < limit.bytes else {
                page.next = row.bytes(0)
                return false
            }
            let difference = KeyDifference(before: try load(row.integer(1)).before, last: try load(row.integer(2)))
            page.differences.append(difference)
            bytes += difference.bytes
            return true
        }
        return page
    }

    /// The second argument of `body` loads a change by its number.
    private func select(
        _ columns: String, _ keys: KeySelection, _ start: Int64, _ end: Int64, _ clauses: String,
        _ body: (Statement, (Int64) throws(SQLiteError) -> KeyChange) throws(SQLiteError) -> Bool
    ) throws(StorageError) {
        let (first, last) = (try change(upTo: start), try change(upTo: end))
        guard first < last else { return }
        try mapErrors { () throws(SQLiteError) in
            let (condition, end) = MVCCReader.condition(keys.range)
            let rows = try reader.connection.prepare(
                "SELECT \(columns) FROM revisions WHERE \(condition) AND change > \(first) AND change <= \(last) \(clauses)")
            let row = try reader.connection.prepare(
                "SELECT key, revision, created, version, lease, value, previous, time, client FROM revisions WHERE change = ?")
            defer { rows.reset() }
            try rows.bind(1, blob: keys.range.start)
            if let end { try rows.bind(2, blob: end) }
            while try rows.step(), try body(rows, { (number) throws(SQLiteError) in try load(number, row) }) {}
        }
    }

    private func load(_ number: Int64, _ row: Statement) throws(SQLiteError) -> KeyChange {
        func missing() -> SQLiteError {
            SQLiteError(
                extendedCode: 11, message: "the history of change \(number) is incomplete", file: reader.connection.path,
                sql: "table revisions")
        }
        try row.bind(1, number)
        defer { row.reset() }
        guard try row.step() else { throw missing() }
        let (key, revision, version) = (row.bytes(0), row.integer(1), row.integer(3))
        var before: KeyState?
        if version != 1 {
            guard let previous = try reader.mvcc.state(after: row.integer(6), key: key, withValue: true) else { throw missing() }
            before = KeyState(previous)
        }
        let after = KeyState(
            value: row.bytes(5), created: row.integer(2), modified: revision, version: version, lease: row.integer(4))
        let requester = Requester(row.bytes(8))
        return KeyChange(
            space: .v3, key: key, index: UInt64(clamping: revision), revision: revision, time: row.integer(7),
            user: requester.user,
            client: requester.address, action: version == 0 ? .delete : .put, before: before, after: version == 0 ? nil : after)
    }
}

/// The v2 events since the last removal of a directory, whose event does not list the nodes that went with it. Events have no
/// client.
private struct StoredEvents: StoredChanges {
    private(set) var start: Int64
    private(set) var startTime: Int64
    private var changes: [KeyChange] = []
    /// Bounds memory; a server keeps far fewer by default.
    private static let maxEvents: UInt64 = 100_000

    /// Undoes the events, newest first. That finds the parent directories that a change created without an event of their own.
    init(_ reader: StateReader, _ state: StateMetadata) throws(StorageError) {
        (start, startTime) = (Int64(clamping: state.keysIndex), state.time)
        var events: [Event] = []
        try reader.events(from: state.keysIndex - min(state.keysIndex, Self.maxEvents)) {
            events.append($0)
            return true
        }
        var undone: [TreePath: TreeNode?] = [:]
        for event in events.reversed() where start > 0 && event.index == UInt64(start) {
            if event.time != 0 { startTime = event.time }
            if event.action.isRemoval, event.previous?.isDirectory != false { break }
            start -= 1
            guard event.action != .cluster else { continue }
            var path: TreePath? = event.path
            while let current = path, !current.isRoot {
                var after: TreeNode?
                if let known = undone[current] {
                    after = known
                } else {
                    after = try reader.node(at: current)
                    // Events have times of day.
                    let expiration = after?.expirationTime(ttlClockOffset: state.ttlClockOffset)
                    after?.expiration = expiration
                }
                guard current == event.path || after?.created == event.index else { break }
                let before = current == event.path ? event.previous : nil
                changes.append(
                    KeyChange(
                        space: .v2, key: current.bytes, index: event.index, revision: start + 1, time: event.time, user: nil,
                        client: [], action: event.isRefresh ? .refresh : ChangeAction(event.action),
                        before: before.map(KeyState.init), after: after.map(KeyState.init)))
                undone[current] = .some(before)
                path = current.parent
            }
        }
        changes.reverse()
        if start == 0 { startTime = 0 }
    }

    func addTimes(to search: inout TimeSearch) { for change in changes { search.addEntry(change.index, time: change.time) } }

    func time(upTo revision: Int64) -> Int64? { changes.last { $0.revision <= revision }?.time }

    func visit(_ keys: KeySelection, after start: Int64, upTo end: Int64, _ body: (KeyChange) -> Bool) {
        for change in changes where change.revision > start && change.revision <= end && keys.contains(change.key) {
            if !body(change) { return }
        }
    }

    func differences(of keys: KeySelection, after start: Int64, upTo end: Int64, limit: PageLimit) -> DifferencePage {
        var byKey: [[UInt8]: KeyDifference] = [:]
        visit(keys, after: start, upTo: end) { change in
            byKey[change.key, default: KeyDifference(before: change.before, last: change)].last = change
            return true
        }
        let sorted = byKey.values.sorted { $0.key.compareBytes(to: $1.key) < 0 }
        return DifferencePage(differences: Array(sorted.prefix(limit.items)), next: sorted.dropFirst(limit.items).first?.key)
    }
}
