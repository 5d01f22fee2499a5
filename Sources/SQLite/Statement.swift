import CSQLite

/// A prepared statement. Parameters count from 1, columns from 0, as in SQLite.
package final class Statement {
    private let handle: OpaquePointer
    private let sql: String
    private let connection: Connection
    /// For short texts, a place for each parameter: of what lies elsewhere SQLite makes a copy, which it allocates and frees each time.
    private var places: UnsafeMutableRawPointer?
    private let parameters: Int32
    /// Of the copies that SQLite has made since they were last forgotten.
    private var bytesCopied = 0

    private static let placeBytes = 128
    private static let bytesCopiedMax = 256 << 10

    init(_ handle: OpaquePointer, sql: String, connection: Connection) {
        self.handle = handle
        self.sql = sql
        self.connection = connection
        parameters = sqlite3_bind_parameter_count(handle)
    }

    deinit {
        sqlite3_finalize(handle)
        places?.deallocate()
    }

    // MARK: Binding. Values stay bound until they are bound again.

    package func bind(_ position: Int32, _ value: Int64) throws(SQLiteError) {
        try check(sqlite3_bind_int64(handle, position, value))
    }

    package func bind(_ position: Int32, _ value: Int64?) throws(SQLiteError) {
        if let value { try bind(position, value) } else { try bindNull(position) }
    }

    package func bindNull(_ position: Int32) throws(SQLiteError) { try check(sqlite3_bind_null(handle, position)) }

    /// Bytes as TEXT, so that a shell shows them; SQLite keeps bytes that are not UTF-8 as they are.
    package func bind(_ position: Int32, text bytes: [UInt8]) throws(SQLiteError) {
        try check(bytes.withUnsafeBufferPointer { bind(position, text: $0) })
    }

    package func bind(_ position: Int32, text bytes: ArraySlice<UInt8>) throws(SQLiteError) {
        try check(bytes.withUnsafeBufferPointer { bind(position, text: $0) })
    }

    private func bind(_ position: Int32, text bytes: UnsafeBufferPointer<UInt8>) -> Int32 {
        // An empty buffer may have no address, and SQLite takes no address for NULL.
        guard let base = bytes.baseAddress, !bytes.isEmpty else {
            return etclite_sqlite_bind_empty_text(handle, position)
        }
        if bytes.count <= Self.placeBytes, let place = place(of: position) {
            place.copyMemory(from: base, byteCount: bytes.count)
            // Without a destructor SQLite takes it where it lies.
            return sqlite3_bind_text64(handle, position, place.assumingMemoryBound(to: CChar.self), UInt64(bytes.count), nil, UInt8(SQLITE_UTF8))
        }
        bytesCopied += bytes.count
        return base.withMemoryRebound(to: CChar.self, capacity: bytes.count) { text in
            sqlite3_bind_text64(handle, position, text, UInt64(bytes.count), etclite_sqlite_transient(), UInt8(SQLITE_UTF8))
        }
    }

    /// Nil for a parameter that the statement does not have.
    private func place(of position: Int32) -> UnsafeMutableRawPointer? {
        guard position > 0, position <= parameters else { return nil }
        let places = places ?? .allocate(byteCount: Int(parameters) * Self.placeBytes, alignment: 16)
        self.places = places
        return places + Int(position - 1) * Self.placeBytes
    }

    package func bind(_ position: Int32, text: String) throws(SQLiteError) { try bind(position, text: Array(text.utf8)) }

    package func bind(_ position: Int32, blob bytes: [UInt8]) throws(SQLiteError) {
        try check(bytes.withUnsafeBytes { bind(position, blob: $0) })
    }

    private func bind(_ position: Int32, blob bytes: UnsafeRawBufferPointer) -> Int32 {
        guard let base = bytes.baseAddress, !bytes.isEmpty else { return sqlite3_bind_zeroblob(handle, position, 0) }
        if bytes.count <= Self.placeBytes, let place = place(of: position) {
            place.copyMemory(from: base, byteCount: bytes.count)
            return sqlite3_bind_blob64(handle, position, place, UInt64(bytes.count), nil)
        }
        bytesCopied += bytes.count
        return sqlite3_bind_blob64(handle, position, base, UInt64(bytes.count), etclite_sqlite_transient())
    }

    /// Lets go of all values when some of them are long: a statement that is used again later would keep them until then.
    func forgetLongValues() {
        guard bytesCopied > Self.bytesCopiedMax else { return }
        sqlite3_clear_bindings(handle)
        bytesCopied = 0
    }

    // MARK: Running

    /// True: there is a row. False: done, and the statement is reset.
    package func step() throws(SQLiteError) -> Bool {
        switch sqlite3_step(handle) {
        case SQLITE_ROW: return true
        case SQLITE_DONE:
            sqlite3_reset(handle)
            return false
        case let result:
            let error = connection.failure(result, sql: sql)
            sqlite3_reset(handle)
            throw error
        }
    }

    /// Runs a statement that returns no row.
    package func run() throws(SQLiteError) { while try step() {} }

    /// The same with a long text, which SQLite reads where it lies; the parameter is NULL afterwards.
    package func run(with position: Int32, text bytes: [UInt8]) throws(SQLiteError) {
        try bytes.withUnsafeBufferPointer { bytes throws(SQLiteError) in
            defer { sqlite3_bind_null(handle, position) }
            let text = UnsafeRawPointer(bytes.baseAddress)?.assumingMemoryBound(to: CChar.self)
            try check(bytes.isEmpty ? bind(position, text: bytes) : sqlite3_bind_text64(handle, position, text, UInt64(bytes.count), nil, UInt8(SQLITE_UTF8)))
            try run()
        }
    }

    /// Ends a query before its last row; a query left open would keep its read transaction.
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
        guard result == SQLITE_OK else { throw connection.failure(result, sql: sql) }
    }
}
