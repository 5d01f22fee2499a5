import Auth
import Codec
import History
import MVCC
import Raft
import RaftLog
import SQLite
import StateStore
import StorageFiles
import V2Store

/// An applied log entry with its result.
package struct RecordedEntry: Equatable, Sendable {
    package let entry: LogEntry
    package let outcome: EntryOutcome
    /// The counters after the entry.
    package let revision: Int64
    package let keysIndex: UInt64
}

/// Reads one log segment. Page checksums protect every read.
///
/// Each query is short, and calls no closure while it holds a lock, because a reader of an open segment delays its
/// writer. Confined to one thread.
package final class Segment {
    /// As of opening. An open segment may have grown since.
    package let header: SegmentHeader
    let hasKeyIndex: Bool
    private let connection: Connection

    /// Opens an untrusted file.
    ///
    /// - Parameter isChecked: Whether it was opened before. The schema of a closed segment is then not compared again.
    /// - Returns: Nil for an open segment without entries.
    package static func open(
        _ file: HistoryFile, in directory: String, source: (any HistoryFileSource)? = nil, isChecked: Bool = false
    )
        throws(StorageError) -> Segment?
    {
        let connection = try file.read(in: directory, from: source) { (path) throws(StorageError) in
            try FileOperations.requireFile(path, followLinks: true)
            return try Connection(path, as: file.isOpen ? .reader : .immutable, copyOf: directory + "/" + file.name)
        }
        return try Segment(connection, file, isChecked: isChecked && !file.isOpen)
    }

    package init?(_ connection: Connection, _ file: HistoryFile, isChecked: Bool = false) throws(StorageError) {
        // The checks must see one schema, and the writer of an open segment may add the key index at any time.
        try connection.execute("BEGIN")
        defer { connection.rollBack() }
        if !isChecked, try !Segment.checkSchema(connection, file) { return nil }
        guard let header = try Segment.readHeader(connection, file) else {
            return nil
        }
        let index = try connection.integer("SELECT 1 FROM sqlite_schema WHERE name = 'changes_key'")
        self.connection = connection
        self.header = header
        hasKeyIndex = index != nil
    }

    /// Returns false for an open segment that has no tables yet.
    private static func checkSchema(_ connection: Connection, _ file: HistoryFile) throws(StorageError) -> Bool {
        let objects = try SchemaObject.all(in: connection)
        if objects.isEmpty, file.isOpen { return false }
        guard !objects.isEmpty else {
            throw .corrupted(file: connection.path, location: "the file", reason: "it is empty")
        }
        let index = objects.first { $0.sql.elementsEqual(SegmentWriter.keyIndexSQL.utf8) }
        let difference = try Schema.compare(connection, Schema.history, allowing: Set([index?.label].compactMap { $0 }))
        if let object = (difference.mismatched + difference.extra).first {
            throw .corrupted(
                file: connection.path, location: "the schema, \(object)",
                reason: "it is missing, modified or unexpected")
        }
        return true
    }

    private static func readHeader(_ connection: Connection, _ file: HistoryFile) throws(StorageError) -> SegmentHeader?
    {
        let row = try connection.prepare(
            """
            SELECT cluster_id, member_id, timeline, max_time, first.*, last.*, min_time, clock_steps, total_clock_steps FROM segment,
                (SELECT * FROM states ORDER BY "index" LIMIT 1) AS first,
                (SELECT * FROM states ORDER BY "index" DESC LIMIT 1) AS last
            """)
        defer { row.reset() }
        guard try row.step() else {
            if file.isOpen { return nil }
            throw corruption(connection, "table segment", "it is empty")
        }
        guard let cluster = ClusterID(hex: row.text(0)), let number = UInt32(exactly: row.integer(2)),
            let start = mark(row, 4),
            let end = mark(row, 10), start.index < end.index
        else { throw corruption(connection, "table segment", "a value is out of range") }
        let kind = HistoryFile.Kind.segment(first: start.index + 1, last: end.index)
        guard MemberID(hex: row.text(1)) == file.member, file.isOpen ? start.index == file.start : kind == file.kind
        else {
            throw corruption(
                connection, "its name", "it has the entries \(start.index + 1) to \(end.index) of member \(row.text(1))"
            )
        }
        return SegmentHeader(
            file: file, timeline: Timeline(cluster: cluster, number: number), start: start, end: end,
            maxTime: row.integer(3),
            minTime: row.integer(16), hasClockSteps: row.integer(17) != 0, totalClockSteps: row.integer(18))
    }

    private static func mark(_ row: Statement, _ first: Int32) -> StateMark? {
        guard let index = UInt64(exactly: row.integer(first)), let term = UInt64(exactly: row.integer(first + 1)),
            let keysIndex = UInt64(exactly: row.integer(first + 4)), let hash = StateHash(hex: row.text(first + 5))
        else { return nil }
        let position = HistoryPosition(
            index: index, time: row.integer(first + 2), revision: row.integer(first + 3), keysIndex: keysIndex)
        return StateMark(position: position, term: Term(term), hash: hash)
    }

    static func corruption(_ connection: Connection, _ location: String, _ reason: String) -> StorageError {
        StorageError(extendedCode: ResultCode.corrupt, message: reason, file: connection.path, sql: location)
    }

    /// Makes queries fail soon after `shouldInterrupt` returns true.
    package func interrupt(when shouldInterrupt: @escaping () -> Bool) { connection.interrupt(when: shouldInterrupt) }

    /// Reads every page, and checks the index against its table.
    package func verify() throws(StorageError) {
        let result = try connection.text("PRAGMA integrity_check(1)") ?? ""
        guard result == "ok" else {
            throw .corrupted(file: connection.path, location: "PRAGMA integrity_check", reason: result)
        }
    }

    // MARK: Entries

    /// The recorded states, in order.
    package func marks() throws(StorageError) -> [StateMark] {
        let rows = try connection.prepare("SELECT * FROM states WHERE \"index\" <= \(header.end.index) ORDER BY 1")
        return try rows.mapRows { (row) throws(StorageError) in
            if let mark = Segment.mark(row, 0) { return mark }
            throw Segment.corruption(connection, "table states", "a value is out of range")
        }
    }

    /// Returns consecutive entries after `start`, up to `end` or the limit. Both indexes must lie within the segment.
    package func entries(after start: UInt64, upTo end: UInt64, limit: PageLimit = PageLimit()) throws(StorageError)
        -> [RecordedEntry]
    {
        let rows = try connection.prepare(
            """
            SELECT "index", term, kind, version, operation, path, value, options, time, client, request, proposer, run,
                outcome, revision, keys_index
            FROM log WHERE "index" > \(start) ORDER BY "index"
            """)
        defer { rows.reset() }
        var entries = [RecordedEntry]()
        var bytes = 0
        var last = start
        while last < end, entries.isEmpty || entries.count < limit.items && bytes < limit.bytes {
            last += 1
            guard try rows.step(), let entry = LogContents.entry(rows), entry.index.value == last,
                let outcome = UInt8(exactly: rows.integer(13)).flatMap(EntryOutcome.init(rawValue:)),
                let keysIndex = UInt64(exactly: rows.integer(15))
            else { throw Segment.corruption(connection, "table log, index \(last)", "the entry is missing or invalid") }
            entries.append(
                RecordedEntry(entry: entry, outcome: outcome, revision: rows.integer(14), keysIndex: keysIndex))
            bytes += entry.payload.size
        }
        return entries
    }

    /// The counters and the term at an index within the segment.
    package func position(at index: UInt64) throws(StorageError) -> (position: HistoryPosition, term: Term) {
        guard index > header.start.index, let recorded = try entries(after: index - 1, upTo: index).first else {
            return (header.start.position, header.start.term)
        }
        let time = try connection.integer(
            "SELECT time FROM log WHERE \"index\" <= \(index) AND time <> 0 ORDER BY \"index\" DESC LIMIT 1")
        let position = HistoryPosition(
            index: index, time: time ?? header.start.position.time, revision: recorded.revision,
            keysIndex: recorded.keysIndex)
        return (position, recorded.entry.term)
    }

    /// The times of the entries after `start` and up to `end`, in order.
    func times(after start: UInt64, upTo end: UInt64, where condition: String = "1") throws(StorageError)
        -> [(index: UInt64, time: Int64)]
    {
        try connection.prepare(
            """
            SELECT "index", time FROM log WHERE "index" > \(start) AND "index" <= \(end) AND \(condition) ORDER BY 1
            """
        ).mapRows { (UInt64(clamping: $0.integer(0)), $0.integer(1)) }
    }

    func clockSteps(after start: UInt64, upTo end: UInt64) throws(StorageError) -> [ClockStep] {
        try times(after: start, upTo: end, where: "kind = \(EntryKind.clock.rawValue)").map {
            (index, _) throws(StorageError) in
            guard let entry = try entries(after: max(index, 1) - 1, upTo: index).first?.entry,
                let step = ClockStep(entry)
            else {
                throw .corrupted(
                    file: connection.path, location: "table log, index \(index)", reason: "the entry is invalid")
            }
            return step
        }
    }

    /// The first entry after `start` that reaches a v3 revision or a v2 index.
    func firstIndex(after start: UInt64, reaching revision: Int64, in space: KeySpace) throws(StorageError) -> UInt64? {
        let condition = "\(space == .v3 ? "revision" : "keys_index") >= \(revision)"
        return try connection.integer(
            """
            SELECT "index" FROM log WHERE "index" > \(start) AND "index" <= \(header.end.index) AND \(condition)
            ORDER BY "index" LIMIT 1
            """
        ).map { UInt64(clamping: $0) }
    }

    // MARK: Changes

    /// The numbers of the selected changes that the entries after `start` and up to `end` made, in order.
    func changeNumbers(
        of keys: KeySelection, where isVisible: (([UInt8]) -> Bool)? = nil, after start: UInt64, upTo end: UInt64
    )
        throws(StorageError) -> [Int64]
    {
        var numbers: [Int64] = []
        try select("change, key", keys, start, end, "") { row in
            if keys.subtree == nil || keys.contains(row.bytes(1)), isVisible?(row.bytes(1)) ?? true {
                numbers.append(row.integer(0))
            }
            return true
        }
        return numbers.sorted()
    }

    /// Visits the log index of each of the same changes, in any order, without reading values.
    package func visitChangeIndexes(
        of keys: KeySelection, where isVisible: (([UInt8]) -> Bool)? = nil, after start: UInt64, upTo end: UInt64,
        _ body: (UInt64, _ isRemoval: Bool) -> Void
    ) throws(StorageError) {
        try select(#"key, "index", created IS NULL"#, keys, start, end, "") { row in
            if keys.subtree == nil || keys.contains(row.bytes(0)), isVisible?(row.bytes(0)) ?? true {
                body(UInt64(clamping: row.integer(1)), row.integer(2) != 0)
            }
            return true
        }
    }

    /// Visits the key of each selected removal, in any order, without reading values.
    package func visitRemovedKeys(
        of keys: KeySelection, after start: UInt64, upTo end: UInt64, _ body: ([UInt8]) -> Void
    )
        throws(StorageError)
    {
        try select("key", keys, start, end, "AND created IS NULL") { row in
            let key = row.bytes(0)
            if keys.contains(key) { body(key) }
            return true
        }
    }

    /// The first selected keys that those entries changed, with the numbers of their first and last changes: enough to
    /// fill a page, and one more, at which the next page starts.
    func changedKeys(
        of keys: KeySelection, where isVisible: (([UInt8]) -> Bool)? = nil, after start: UInt64, upTo end: UInt64,
        limit: PageLimit
    ) throws(StorageError)
        -> [(key: [UInt8], first: Int64, last: Int64)]
    {
        var found: [(key: [UInt8], first: Int64, last: Int64)] = []
        var bytes = 0
        try select("key, min(change), max(change)", keys, start, end, "GROUP BY key ORDER BY key") { row in
            let key = row.bytes(0)
            guard keys.contains(key), isVisible?(key) ?? true else { return true }
            let fits = found.isEmpty || found.count < limit.items && bytes < limit.bytes
            found.append((key, row.integer(1), row.integer(2)))
            bytes += key.count
            return fits
        }
        return found
    }

    private func select(
        _ columns: String, _ keys: KeySelection, _ start: UInt64, _ end: UInt64, _ clauses: String,
        _ body: (Statement) -> Bool
    ) throws(StorageError) {
        let first = try lastChange(upTo: start)
        let last = try lastChange(upTo: end)
        guard first < last else { return }
        // The planner has no statistics. The index holds all that these queries need, whereas the rows include the
        // values.
        let usesIndex = hasKeyIndex && last - first > Segment.maxChangesToScan
        var ranges = keys.rangesToScan
        if !usesIndex, ranges.count > Segment.maxFullScans { ranges = [ranges[0].spanning(ranges[ranges.count - 1])] }
        for range in ranges where !range.isEmpty {
            let condition =
                switch range.end {
                case .single: "key = ?1"
                case .open: "key >= ?1"
                case .before: "key >= ?1 AND key < ?2"
                }
            let rows = try connection.prepare(
                """
                SELECT \(columns) FROM changes \(usesIndex ? "INDEXED BY changes_key" : "NOT INDEXED")
                WHERE api = \(keys.space.rawValue) AND \(condition) AND change > \(first) AND change <= \(last) \(clauses)
                """)
            defer { rows.reset() }
            try rows.bind(1, blob: range.start)
            if case .before(let end) = range.end { try rows.bind(2, blob: end) }
            while try rows.step() { guard body(rows) else { return } }
        }
    }

    /// Without the index, each range takes a pass over all rows. More ranges share one pass, and `isVisible` drops the
    /// keys between them.
    private static let maxFullScans = 8
    private static let maxChangesToScan: Int64 = 16

    func lastChange(upTo index: UInt64) throws(StorageError) -> Int64 {
        guard index > header.start.index else { return 0 }
        guard let number = try connection.integer("SELECT last_change FROM log WHERE \"index\" = \(index)"), number >= 0
        else {
            throw .corrupted(
                file: connection.path, location: "table log, index \(index)", reason: "the entry is missing")
        }
        return number
    }

    /// A digest of the changes of each entry after `start` and up to `end`, as queries show them. It ignores their
    /// order, in which members may differ, and is comparable only within one process.
    func changeDigests(after start: UInt64, upTo end: UInt64) throws(StorageError) -> [Int] {
        var lastChanges = [Int64]()
        var digests = [Int]()
        try connection.forEachRow(
            "SELECT last_change FROM log WHERE \"index\" > \(start) AND \"index\" <= \(end) ORDER BY \"index\""
        ) { lastChanges.append($0.integer(0)) }
        var number = try lastChange(upTo: start)
        let changes = try changes(after: number, upTo: lastChanges.max() ?? 0)
        for last in lastChanges {
            var digest = Int(last &- number)
            while number < last, var change = try changes.next() {
                number += 1
                change.ordinal = 0
                digest &+= change.hashValue
            }
            digests.append(digest)
        }
        return digests
    }

    func changes(_ numbers: some RandomAccessCollection<Int64>, limit: PageLimit = PageLimit(items: 10_000))
        throws(StorageError) -> ChangeReader
    {
        try ChangeReader(numbers, from: connection, limit: limit)
    }

    /// The changes after the one with the number `first`, up to `last`.
    func changes(after first: Int64, upTo last: Int64) throws(StorageError) -> ChangeReader {
        try changes((first..<max(first, last)).lazy.map { $0 + 1 })
    }
}

extension HistoryWriter {
    /// Closes a segment that is no longer written: rolls back an unfinished transaction, indexes the keys, seals the
    /// file, and gives it its final name. It can be repeated after a crash.
    ///
    /// - Returns: The new name; nil if the segment was empty and has been removed.
    package static func close(_ file: HistoryFile, in directory: String) throws(StorageError) -> HistoryFile? {
        let path = directory + "/" + file.name
        let connection = try Connection(path, as: .segmentWriter)
        defer { connection.close() }
        guard let segment = try Segment(connection, file) else {
            connection.close()
            for suffix in ["", "-journal"] { try FileOperations.remove(path + suffix) }
            return nil
        }
        if !segment.hasKeyIndex || connection.needsSeal { try seal(connection, addingKeyIndex: !segment.hasKeyIndex) }
        connection.close()
        Failpoint.hit("history.before-rename")
        let closed = HistoryFile(.segment(first: file.start + 1, last: segment.header.end.index), member: file.member)
        try FileOperations.remove(path + "-journal")
        try FileOperations.rename(path, to: directory + "/" + closed.name)
        return closed
    }

    /// No reader needs the index or the seal. If a sqlite3 shell holds a lock or the disk is full, the segment goes
    /// without them, so that archiving continues.
    private static func seal(_ connection: Connection, addingKeyIndex: Bool) throws(StorageError) {
        do {
            try connection.execute("BEGIN EXCLUSIVE")
            if addingKeyIndex { try connection.execute(SegmentWriter.keyIndexSQL) }
            try connection.seal()
            Failpoint.hit("history.before-index-commit")
            try connection.execute("COMMIT")
        } catch {
            connection.rollBack()
            switch error {
            // The journal is removed next. A read fails unless it has been rolled back.
            case .locked, .diskFull: try connection.execute("SELECT 1 FROM segment")
            default: throw error
            }
        }
    }
}
