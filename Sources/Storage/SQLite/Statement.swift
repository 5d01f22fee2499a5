import CSQLite

/// The value of a parameter, or of a column of a stored row.
package enum SQLValue: Equatable {
    case null
    case integer(Int64)
    case text([UInt8])
    case blob([UInt8])

    package static func string(_ text: String) -> SQLValue { .text(Array(text.utf8)) }
    package static func flag(_ isSet: Bool) -> SQLValue { .integer(isSet ? 1 : 0) }
}

/// A prepared statement. Parameters count from 1, columns from 0, as in SQLite.
package final class Statement {
    private let handle: OpaquePointer
    private let sql: String
    private let connection: Connection
    /// The bytes that are bound, by position. SQLite reads them in place (SQLITE_STATIC) instead of allocating a copy:
    /// an array's storage neither moves nor changes while this reference to it exists.
    private var boundBytes: [ArraySlice<UInt8>]
    /// The size of the bytes that were bound since the bindings were last cleared.
    private var boundSize = 0

    private static let maxBoundSize = 256 << 10

    init(_ handle: OpaquePointer, sql: String, connection: Connection) {
        self.handle = handle
        self.sql = sql
        self.connection = connection
        boundBytes = Array(repeating: [], count: Int(sqlite3_bind_parameter_count(handle)) + 1)
    }

    deinit { sqlite3_finalize(handle) }

    // MARK: Binding. Values stay bound until they are bound again.

    package func bind(_ position: Int32, _ value: Int64) throws(StorageError) {
        try check(sqlite3_bind_int64(handle, position, value))
    }

    package func bind(_ position: Int32, _ value: Int64?) throws(StorageError) {
        if let value { try bind(position, value) } else { try bindNull(position) }
    }

    package func bindNull(_ position: Int32) throws(StorageError) { try check(sqlite3_bind_null(handle, position)) }

    /// Binds bytes as TEXT, so that the `sqlite3` shell displays them. SQLite stores invalid UTF-8 unchanged.
    package func bind(_ position: Int32, text bytes: [UInt8]) throws(StorageError) {
        try bind(position, text: bytes[...])
    }

    package func bind(_ position: Int32, text bytes: ArraySlice<UInt8>) throws(StorageError) {
        // An empty array may have a nil address, which SQLite would bind as NULL.
        guard !bytes.isEmpty else { return try check(etclite_sqlite_bind_empty_text(handle, position)) }
        let result = bytes.withUnsafeBytes {
            let text = $0.baseAddress?.assumingMemoryBound(to: CChar.self)
            return sqlite3_bind_text64(handle, position, text, UInt64($0.count), nil, UInt8(SQLITE_UTF8))
        }
        try check(result)
        keep(bytes, at: position)
    }

    package func bind(_ position: Int32, text: String) throws(StorageError) {
        try bind(position, text: Array(text.utf8))
    }

    package func bind(_ position: Int32, blob bytes: [UInt8]) throws(StorageError) {
        guard !bytes.isEmpty else { return try check(sqlite3_bind_zeroblob(handle, position, 0)) }
        try check(
            bytes.withUnsafeBytes { sqlite3_bind_blob64(handle, position, $0.baseAddress, UInt64($0.count), nil) })
        keep(bytes[...], at: position)
    }

    private func keep(_ bytes: ArraySlice<UInt8>, at position: Int32) {
        boundBytes[Int(position)] = bytes
        boundSize += bytes.count
    }

    /// Clears all bindings if large values were bound, which a cached statement would otherwise retain until its next
    /// use.
    package func releaseLargeBindings() {
        guard boundSize > Self.maxBoundSize else { return }
        sqlite3_clear_bindings(handle)
        for position in boundBytes.indices { boundBytes[position] = [] }
        boundSize = 0
    }

    // MARK: Running

    /// Returns true if a row is available. Otherwise the statement is done and has been reset.
    package func step() throws(StorageError) -> Bool {
        switch sqlite3_step(handle) {
        case SQLITE_ROW: return true
        case SQLITE_DONE:
            sqlite3_reset(handle)
            return false
        case let result:
            let error = connection.makeError(result, sql: sql)
            sqlite3_reset(handle)
            throw error
        }
    }

    /// Runs a statement that returns no row.
    package func run() throws(StorageError) { while try step() {} }

    /// Runs a statement that has one parameter.
    package func run(with value: Int64) throws(StorageError) {
        try bind(1, value)
        try run()
    }

    /// Binds `values` to the parameters in order, and runs the statement. It allocates, so it is not for the rows of
    /// keys.
    package func run(_ values: [SQLValue]) throws(StorageError) {
        try bind(values)
        try run()
    }

    package func bind(_ values: [SQLValue]) throws(StorageError) {
        for (position, value) in zip(Int32(1)..., values) {
            switch value {
            case .null: try bindNull(position)
            case .integer(let number): try bind(position, number)
            case .text(let bytes): try bind(position, text: bytes)
            case .blob(let bytes): try bind(position, blob: bytes)
            }
        }
    }

    /// Runs a query, and returns the first column of its first row; nil if there is no row or the value is NULL.
    package func firstInteger() throws(StorageError) -> Int64? {
        defer { reset() }
        return try step() ? optionalInteger(0) : nil
    }

    /// Runs a query, and decodes all its rows.
    package func mapRows<Row>(_ decode: (Statement) throws(StorageError) -> Row) throws(StorageError) -> [Row] {
        defer { reset() }
        var rows: [Row] = []
        while try step() { rows.append(try decode(self)) }
        return rows
    }

    /// Ends a query before its last row. An unfinished query would keep its read transaction open.
    package func reset() { sqlite3_reset(handle) }

    // MARK: Columns of the current row

    package func integer(_ column: Int32) -> Int64 { sqlite3_column_int64(handle, column) }

    package func isNull(_ column: Int32) -> Bool { sqlite3_column_type(handle, column) == SQLITE_NULL }

    package func optionalInteger(_ column: Int32) -> Int64? { isNull(column) ? nil : integer(column) }

    package func bytes(_ column: Int32) -> [UInt8] {
        guard let base = sqlite3_column_blob(handle, column) else { return [] }
        return [UInt8](UnsafeRawBufferPointer(start: base, count: Int(sqlite3_column_bytes(handle, column))))
    }

    /// The bytes without a copy. They are valid until the next step or reset.
    package func borrowedBytes(_ column: Int32) -> UnsafeRawBufferPointer {
        let base = sqlite3_column_blob(handle, column)
        return UnsafeRawBufferPointer(start: base, count: base == nil ? 0 : Int(sqlite3_column_bytes(handle, column)))
    }

    package func optionalBytes(_ column: Int32) -> [UInt8]? { isNull(column) ? nil : bytes(column) }

    package func text(_ column: Int32) -> String { String(decoding: bytes(column), as: UTF8.self) }

    private func check(_ result: Int32) throws(StorageError) {
        guard result == SQLITE_OK else { throw connection.makeError(result, sql: sql) }
    }
}
