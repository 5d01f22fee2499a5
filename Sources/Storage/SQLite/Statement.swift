import CSQLite

/// A prepared statement. Parameters count from 1, columns from 0, as in SQLite.
package final class Statement {
    private let handle: OpaquePointer
    private let sql: String
    private let connection: Connection
    /// One buffer per parameter for short values. SQLite would otherwise allocate and free a copy for each binding.
    private var inlineBuffers: UnsafeMutableRawPointer?
    private let parameterCount: Int32
    /// The size of the copies that SQLite has made since the bindings were last cleared.
    private var bytesCopied = 0

    private static let inlineBufferBytes = 128
    private static let maxBytesCopied = 256 << 10

    init(_ handle: OpaquePointer, sql: String, connection: Connection) {
        self.handle = handle
        self.sql = sql
        self.connection = connection
        parameterCount = sqlite3_bind_parameter_count(handle)
    }

    deinit {
        sqlite3_finalize(handle)
        inlineBuffers?.deallocate()
    }

    // MARK: Binding. Values stay bound until they are bound again.

    package func bind(_ position: Int32, _ value: Int64) throws(SQLiteError) {
        try check(sqlite3_bind_int64(handle, position, value))
    }

    package func bind(_ position: Int32, _ value: Int64?) throws(SQLiteError) {
        if let value { try bind(position, value) } else { try bindNull(position) }
    }

    package func bindNull(_ position: Int32) throws(SQLiteError) { try check(sqlite3_bind_null(handle, position)) }

    /// Binds bytes as TEXT, so that the `sqlite3` shell displays them. SQLite stores invalid UTF-8 unchanged.
    package func bind(_ position: Int32, text bytes: [UInt8]) throws(SQLiteError) {
        try check(bytes.withUnsafeBufferPointer { bind(position, text: $0) })
    }

    package func bind(_ position: Int32, text bytes: ArraySlice<UInt8>) throws(SQLiteError) {
        try check(bytes.withUnsafeBufferPointer { bind(position, text: $0) })
    }

    private func bind(_ position: Int32, text bytes: UnsafeBufferPointer<UInt8>) -> Int32 {
        // An empty buffer may have a nil address, which SQLite would bind as NULL.
        guard let base = bytes.baseAddress, !bytes.isEmpty else {
            return etclite_sqlite_bind_empty_text(handle, position)
        }
        if bytes.count <= Self.inlineBufferBytes, let buffer = inlineBuffer(of: position) {
            buffer.copyMemory(from: base, byteCount: bytes.count)
            // With a nil destructor (SQLITE_STATIC), SQLite does not copy the bytes.
            return sqlite3_bind_text64(
                handle, position, buffer.assumingMemoryBound(to: CChar.self), UInt64(bytes.count), nil, UInt8(SQLITE_UTF8))
        }
        bytesCopied += bytes.count
        return base.withMemoryRebound(to: CChar.self, capacity: bytes.count) { text in
            sqlite3_bind_text64(handle, position, text, UInt64(bytes.count), etclite_sqlite_transient(), UInt8(SQLITE_UTF8))
        }
    }

    /// The buffer of a parameter; nil if `position` is out of range.
    private func inlineBuffer(of position: Int32) -> UnsafeMutableRawPointer? {
        guard position > 0, position <= parameterCount else { return nil }
        let inlineBuffers = inlineBuffers ?? .allocate(byteCount: Int(parameterCount) * Self.inlineBufferBytes, alignment: 16)
        self.inlineBuffers = inlineBuffers
        return inlineBuffers + Int(position - 1) * Self.inlineBufferBytes
    }

    package func bind(_ position: Int32, text: String) throws(SQLiteError) { try bind(position, text: Array(text.utf8)) }

    package func bind(_ position: Int32, blob bytes: [UInt8]) throws(SQLiteError) {
        try check(bytes.withUnsafeBytes { bind(position, blob: $0) })
    }

    private func bind(_ position: Int32, blob bytes: UnsafeRawBufferPointer) -> Int32 {
        guard let base = bytes.baseAddress, !bytes.isEmpty else { return sqlite3_bind_zeroblob(handle, position, 0) }
        if bytes.count <= Self.inlineBufferBytes, let buffer = inlineBuffer(of: position) {
            buffer.copyMemory(from: base, byteCount: bytes.count)
            return sqlite3_bind_blob64(handle, position, buffer, UInt64(bytes.count), nil)
        }
        bytesCopied += bytes.count
        return sqlite3_bind_blob64(handle, position, base, UInt64(bytes.count), etclite_sqlite_transient())
    }

    /// Clears all bindings if large values were bound, which a cached statement would otherwise retain until its next use.
    func releaseLargeBindings() {
        guard bytesCopied > Self.maxBytesCopied else { return }
        sqlite3_clear_bindings(handle)
        bytesCopied = 0
    }

    // MARK: Running

    /// Returns true if a row is available. Otherwise the statement is done and has been reset.
    package func step() throws(SQLiteError) -> Bool {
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
    package func run() throws(SQLiteError) { while try step() {} }

    /// Runs the statement with a long text bound without copying. The parameter is NULL afterwards.
    package func run(with position: Int32, text bytes: [UInt8]) throws(SQLiteError) {
        try bytes.withUnsafeBufferPointer { bytes throws(SQLiteError) in
            defer { sqlite3_bind_null(handle, position) }
            let text = UnsafeRawPointer(bytes.baseAddress)?.assumingMemoryBound(to: CChar.self)
            try check(
                bytes.isEmpty
                    ? bind(position, text: bytes)
                    : sqlite3_bind_text64(handle, position, text, UInt64(bytes.count), nil, UInt8(SQLITE_UTF8)))
            try run()
        }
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

    package func optionalBytes(_ column: Int32) -> [UInt8]? { isNull(column) ? nil : bytes(column) }

    package func text(_ column: Int32) -> String { String(decoding: bytes(column), as: UTF8.self) }

    private func check(_ result: Int32) throws(SQLiteError) {
        guard result == SQLITE_OK else { throw connection.makeError(result, sql: sql) }
    }
}
