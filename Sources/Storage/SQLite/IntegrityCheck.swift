import CSQLite
import CVFS

/// SQLite's integrity check (sqlite.org/pragma.html#pragma_integrity_check), with the parts that it may leave out.
///
/// If a view comes first in its hash table of the schema, SQLite takes the view's root page, 0, for the sign of a check of a single
/// table. It then reads neither the freelist nor looks for pages that nothing refers to.
extension Connection {
    /// Reads every page that is in use, and throws the first finding.
    package func checkIntegrity() throws(SQLiteError) {
        etclite_page_checksum_forget_corrupt_page()
        guard let problem = try integrityProblems(limit: 1).first else { return }
        // Of a wrong checksum, SQLite says only that it could not get the page.
        let page = etclite_page_checksum_corrupt_page()
        let message = page == 0 ? problem.replacing("\n", with: " ") : "the checksum of page \(page) is wrong"
        throw SQLiteError(extendedCode: SQLITE_CORRUPT, message: message, file: path, sql: "PRAGMA integrity_check")
    }

    /// The findings of the first part of the check that has any; none if the file is sound. A writer may be running.
    package func integrityProblems(limit: Int) throws(SQLiteError) -> [String] {
        // The second form checks the freelist.
        for argument in ["\(limit)", "sqlite_schema"] {
            var problems: [String] = []
            try forEachRow("PRAGMA integrity_check(\(argument))") { problems.append($0.text(0)) }
            if problems != ["ok"] { return problems }
        }
        return try pageCountProblem().map { [$0] } ?? []
    }

    /// Compares the size of the file with the pages of the tables (sqlite.org/dbstat.html) and of the freelist.
    private func pageCountProblem() throws(SQLiteError) -> String? {
        // An operator's own table or view would hide the built-in one of the same name.
        guard sqlite3_compileoption_used("ENABLE_DBSTAT_VTAB") != 0,
            try integer("SELECT count(*) FROM sqlite_schema WHERE name LIKE 'dbstat' OR name LIKE 'pragma%'") == 0
        else { return nil }
        // One statement, so that all numbers are of one transaction.
        let row = try prepare(
            """
            SELECT (SELECT count(*) FROM dbstat), freelist_count, page_count, page_size, auto_vacuum
            FROM pragma_freelist_count, pragma_page_count, pragma_page_size, pragma_auto_vacuum
            """)
        defer { row.reset() }
        guard try row.step() else { return nil }
        let (used, free, total) = (Int(row.integer(0)), Int(row.integer(1)), Int(row.integer(2)))
        let layout = PageLayout(pageBytes: Int(row.integer(3)), hasChecksums: hasPageChecksums)
        let special = layout.specialPages(of: total, hasPointerMap: row.integer(4) != 0)
        return used + free + special == total ? nil : "of \(total) pages, \(used + special) are in use and \(free) are free"
    }
}
