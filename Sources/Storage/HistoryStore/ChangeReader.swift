import Auth
import Codec
import History
import SQLite
import StorageFiles

/// Reads changes of a segment by their numbers.
///
/// Under load a segment has large pages, and fetching one costs as much as decoding ten changes. So a whole result is
/// read at once, in the order of the file: first the changes, and then their previous values.
///
/// Taking the lock of an open segment is costly too, so a transaction has several queries. It stays short, and none is
/// open between calls, because the segment's writer waits for it.
final class ChangeReader {
    private let connection: Connection
    private let selectChange: Statement
    private let selectValue: Statement
    private let options: BlobReader
    private let limit: PageLimit
    private var numbers: AnyRandomAccessCollection<Int64>
    private var batch: ArraySlice<KeyChange> = []
    /// What has been read since the limit was last reached.
    private var read: (items: Int, bytes: Int) = (0, 0)
    private var queries: Int = 0
    private var hasFailed: Bool = false

    /// The size of the first changes tells how many fit into the limit.
    private static let sampleSize: Int = 4
    private static let queriesPerTransaction: Int = 16

    /// - Parameter limit: How much the caller is likely to take.
    init(_ numbers: some RandomAccessCollection<Int64>, from connection: Connection, limit: PageLimit)
        throws(StorageError)
    {
        self.connection = connection
        self.numbers = AnyRandomAccessCollection(numbers)
        self.limit = limit
        options = BlobReader(connection, table: "log", column: "options")
        selectChange = try connection.prepare(
            """
            SELECT "index", api, key, action, changes.revision, created, modified, changes.version, expiry,
                previous_created, previous_modified, previous_version, previous_expiry, coalesce(value_change, change),
                previous_value, time, client,
                (SELECT last_change FROM log AS earlier WHERE earlier."index" = changes."index" - 1),
                CASE WHEN api = 2 THEN substr(options, 1, 9) END, previous_change
            FROM changes JOIN log USING ("index") WHERE change = ?
            """)
        selectValue = try connection.prepare(
            """
            SELECT "index", options_start, options_length,
                CASE WHEN options_start IS NULL THEN coalesce(changes.value, log.value) END
            FROM changes JOIN log USING ("index") WHERE change = ? AND created IS NOT NULL AND value_change IS NULL
            """)
    }

    /// Returns the changes in the order of the numbers. It throws only after all those before the one at fault.
    func next() throws(StorageError) -> KeyChange? {
        if batch.isEmpty, !numbers.isEmpty { try readBatch() }
        return batch.popFirst()
    }

    // MARK: Batches

    private func readBatch() throws(StorageError) {
        if read.items >= limit.items || read.bytes >= limit.bytes { read = (0, 0) }
        var count: Int =
            read.items == 0 ? Self.sampleSize : (limit.bytes - read.bytes) / max(1, read.bytes / read.items) + 1
        count = min(count, limit.items - read.items, numbers.count)
        while batch.isEmpty {
            if hasFailed { count = 1 }
            do throws(StorageError) {
                batch = try changes(Array(numbers.prefix(count)))?[...] ?? []
            } catch {
                guard count > 1 else { throw error }
                hasFailed = true
            }
            count = max(1, count / 4)
        }
        numbers = numbers.dropFirst(batch.count)
        read = (read.items + batch.count, batch.reduce(read.bytes) { $0 + $1.bytes })
    }

    /// Returns nil if they are several, and far exceed the limit.
    private func changes(_ numbers: [Int64]) throws(StorageError) -> [KeyChange]? {
        defer { endTransaction() }
        var changes: [KeyChange?] = Array(repeating: nil, count: numbers.count)
        var references: [(number: Int64, position: Int)] = []
        var bytes: Int = 0
        func fits(_ more: Int) -> Bool {
            bytes += more
            return bytes / 2 <= limit.bytes || numbers.count == 1
        }
        for position in numbers.indices.sorted(by: { numbers[$0] < numbers[$1] }) {
            let (change, previous) = try change(numbers[position])
            guard fits(change.bytes) else { return nil }
            changes[position] = change
            if let previous { references.append((previous, position)) }
        }
        for (number, position) in references.sorted(by: { $0.number < $1.number }) {
            guard let value = try storedValue(number) else { throw invalid(numbers[position]) }
            guard fits(value.count) else { return nil }
            changes[position]?.before?.value = value
        }
        return changes.compactMap { $0 }
    }

    private func beginQuery() throws(StorageError) {
        if queries == Self.queriesPerTransaction { endTransaction() }
        if queries == 0 { try connection.execute("BEGIN") }
        queries += 1
    }

    private func endTransaction() {
        options.close()
        connection.rollBack()
        queries = 0
    }

    // MARK: Rows

    /// - Returns: The change, and the number of the one that has its previous value, if that is still to be read.
    private func change(_ number: Int64) throws(StorageError) -> (KeyChange, previous: Int64?) {
        try beginQuery()
        let row: Statement = selectChange
        try row.bind(1, number)
        defer { row.reset() }
        guard try row.step(), let index = UInt64(exactly: row.integer(0)),
            (0..<max(0, number)).contains(row.integer(17)),
            let space = UInt8(exactly: row.integer(1)).flatMap(KeySpace.init(rawValue:)),
            let action = UInt8(exactly: row.integer(3)).flatMap(ChangeAction.init(rawValue:)),
            row.isNull(9) == (row.isNull(14) && row.isNull(19))
        else { throw invalid(number) }
        let value: [UInt8]? = try value(of: row.integer(13))
        guard row.isNull(5) == (value == nil) else { throw invalid(number) }
        let requester: Requester = Requester(row.bytes(16))
        let change: KeyChange = KeyChange(
            space: space, key: row.bytes(2), index: index, ordinal: Int(number - 1 - row.integer(17)),
            revision: row.integer(4), time: row.integer(15), user: requester.user, client: requester.address,
            action: action, before: state(row, space, from: 9, value: row.bytes(14)),
            after: state(row, space, from: 5, value: value ?? []))
        return (change, row.isNull(14) ? row.optionalInteger(19) : nil)
    }

    private func storedValue(_ number: Int64) throws(StorageError) -> [UInt8]? {
        try beginQuery()
        return try value(of: number)
    }

    /// As the view `stored_values`, which would load a whole transaction for each of its values.
    private func value(of number: Int64) throws(StorageError) -> [UInt8]? {
        let row: Statement = selectValue
        try row.bind(1, number)
        defer { row.reset() }
        guard try row.step() else { return nil }
        guard let start = row.optionalInteger(1) else { return row.optionalBytes(3) }
        guard start > 0, row.integer(2) > 0 else { return nil }
        return try options.read(row: row.integer(0), offset: start - 1, count: row.integer(2))
    }

    private func state(_ row: Statement, _ space: KeySpace, from first: Int32, value: [UInt8]) -> KeyState? {
        guard let created = row.optionalInteger(first) else { return nil }
        var state: KeyState = KeyState(value: value, created: created, modified: row.integer(first + 1))
        switch space {
        case .v3:
            state.version = row.integer(first + 2)
            state.lease = row.integer(first + 3)
        case .v2:
            state.isDirectory = row.integer(first + 2) != 0
            state.expiration = row.optionalInteger(first + 3)
        }
        return state.expiration == nil
            ? state : state.with(ttlClockOffset: CommandCodec.ttlClockOffset(inOptions: row.bytes(18)))
    }

    private func invalid(_ number: Int64) -> StorageError {
        Segment.corruption(connection, "table changes, row \(number)", "it is missing or invalid")
    }
}
