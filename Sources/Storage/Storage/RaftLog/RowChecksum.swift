import Codec
import Raft
import SQLite

/// Checksums for the two rows of `log.db` that the entry chain does not cover: the hard state and the compaction point.
///
/// A term or vote that is misread, or read as empty, would permit a second vote in one term. So any mismatch counts as corruption
/// and stops the reader.
enum RowChecksum {
    /// The number of the migration that adds the columns.
    static let schema = 5

    static func of(_ state: HardState) -> UInt32 { of(state.term.value, state.vote.value, state.commit.value) }

    static func of(_ link: ChainLink) -> UInt32 {
        of(link.position.index.value, link.position.term.value, UInt64(link.checksum))
    }

    private static func of(_ values: UInt64...) -> UInt32 {
        var checksum = CRC32C()
        for value in values { checksum.update(value) }
        return checksum.value
    }

    /// Adds checksums to the existing rows during the migration. An invalid row fails the migration instead of getting a
    /// checksum.
    static func backfill(_ connection: Connection) throws(SQLiteError) {
        func read<Row>(_ table: String, _ body: () throws(StorageError) -> Row?) throws(SQLiteError) -> Row? {
            do { return try body() } catch {
                guard case .corrupted(let file, let location, let reason) = error else {
                    throw SQLiteError(extendedCode: 1, message: error.description, file: connection.path, sql: table)
                }
                throw SQLiteError(extendedCode: 11, message: reason, file: file, sql: location)
            }
        }
        let count = try connection.integer("SELECT count(*) FROM hard_state") ?? 0
        if count > 0,
            let state = try read(
                "table hard_state", { () throws(StorageError) in try readHardState(connection, isChecked: false) })
        {
            try connection.execute("UPDATE hard_state SET checksum = \(of(state))")
        }
        if let link = try read(
            "table snapshots", { () throws(StorageError) in try readCompactionPoint(connection, isChecked: false) })
        {
            try connection.execute(
                "UPDATE snapshots SET row_checksum = \(of(link)) WHERE \"index\" = \(link.position.index.value)")
        }
    }

    static func readHardState(_ connection: Connection, isChecked: Bool) throws(StorageError) -> HardState {
        func corruption(_ column: String, _ reason: String) -> StorageError {
            .corrupted(file: connection.path, location: "table hard_state\(column)", reason: reason)
        }
        let row = try mapErrors { () throws(SQLiteError) in
            try connection.prepare("SELECT term, vote, \"commit\", \(isChecked ? "checksum" : "NULL") FROM hard_state")
        }
        defer { row.reset() }
        guard try mapErrors({ () throws(SQLiteError) in try row.step() }) else { throw corruption("", "it is empty") }
        guard row.integer(0) >= 0 else { throw corruption(", term", "it is negative") }
        guard row.integer(2) >= 0 else { throw corruption(", commit", "it is negative") }
        let text = row.text(1)
        guard let vote = text.isEmpty ? MemberID.none : MemberID(hex: text),
            text.isEmpty || (vote != .none && vote.description == text)
        else {
            throw corruption(", vote", "\"\(text)\" is not a member id")
        }
        let state = HardState(term: Term(UInt64(row.integer(0))), vote: vote, commit: Index(UInt64(row.integer(2))))
        if isChecked, row.isNull(3) || row.integer(3) != Int64(of(state)) {
            throw corruption(
                ", checksum",
                "it does not match term \(state.term), vote \"\(text)\" and commit \(state.commit): the row was modified")
        }
        return state
    }

    /// Nil if the log was never compacted.
    static func readCompactionPoint(_ connection: Connection, isChecked: Bool) throws(StorageError) -> ChainLink? {
        let row = try mapErrors { () throws(SQLiteError) in try connection.prepare(compactionPointSQL(isChecked: isChecked)) }
        defer { row.reset() }
        guard try mapErrors({ () throws(SQLiteError) in try row.step() }) else { return nil }
        return try compactionPoint(row, isChecked: isChecked, file: connection.path)
    }

    /// Selects the latest compaction point: index, term, chain checksum and row checksum.
    static func compactionPointSQL(isChecked: Bool) -> String {
        "SELECT \"index\", term, checksum, \(isChecked ? "row_checksum" : "NULL") FROM snapshots ORDER BY \"index\" DESC LIMIT 1"
    }

    static func compactionPoint(_ row: Statement, isChecked: Bool, file: String) throws(StorageError) -> ChainLink {
        guard row.integer(0) >= 0, row.integer(1) >= 0, let checksum = UInt32(exactly: row.integer(2)) else {
            throw .corrupted(file: file, location: "table snapshots", reason: "a number is out of range")
        }
        let link = ChainLink(
            position: LogPosition(index: Index(UInt64(row.integer(0))), term: Term(UInt64(row.integer(1)))), checksum: checksum)
        if isChecked, row.isNull(3) || row.integer(3) != Int64(of(link)) {
            throw .corrupted(
                file: file, location: "table snapshots, index \(link.position.index)",
                reason:
                    "its checksum does not match term \(link.position.term) and chain checksum \(checksum): the row was modified")
        }
        return link
    }
}
