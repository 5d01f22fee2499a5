import CSQLite
import CVFS

/// SQLite's integrity check (sqlite.org/pragma.html#pragma_integrity_check), with the parts that it may leave out.
///
/// If a view comes first in its hash table of the schema, SQLite takes the view's root page, 0, for the sign of a check
/// of a single table. It then reads neither the freelist nor looks for pages that nothing refers to.
extension Connection {
    /// Reads every page that is in use, and throws the first finding.
    ///
    /// - Parameter onLostPages: If set, pages that nothing refers to are reported there, and are no error.
    package func checkIntegrity(onLostPages: ((String) -> Void)? = nil) throws(StorageError) {
        etclite_page_checksum_forget_corrupt_page()
        guard let problem = try integrityProblems(limit: 1, onLostPages: onLostPages).first else { return }
        // Of a wrong checksum, SQLite says only that it could not get the page.
        let page = etclite_page_checksum_corrupt_page()
        let message = page == 0 ? problem.replacing("\n", with: " ") : "the checksum of page \(page) is wrong"
        throw StorageError(extendedCode: SQLITE_CORRUPT, message: message, file: path, sql: "PRAGMA integrity_check")
    }

    /// The findings of the first part of the check that has any; none if the file is sound. A writer may be running.
    package func integrityProblems(limit: Int, onLostPages: ((String) -> Void)? = nil) throws(StorageError) -> [String]
    {
        // Only a pointer map proves that no other page is both in use and free, which would hide in the count.
        let onLostPages = try integer("PRAGMA auto_vacuum") != 0 ? onLostPages : nil
        // The second form checks the freelist.
        for argument in ["\(limit)", "sqlite_schema"] {
            var problems = try runIntegrityCheck(argument)
            if let onLostPages, !problems.isEmpty, problems.allSatisfy(Self.namesOnlyLostPages) {
                onLostPages("some pages are neither in use nor free")
                // They have used up the limit.
                problems = try runIntegrityCheck("\(Int32.max)").filter { !Self.namesOnlyLostPages($0) }
            }
            if !problems.isEmpty { return problems }
        }
        return try pageCountProblem(onLostPages).map { [$0] } ?? []
    }

    private func runIntegrityCheck(_ argument: String) throws(StorageError) -> [String] {
        let problems = try prepare("PRAGMA integrity_check(\(argument))").mapRows { $0.text(0) }
        return problems == ["ok"] ? [] : problems
    }

    private static func namesOnlyLostPages(_ problem: String) -> Bool {
        problem.split(separator: "\n").allSatisfy {
            $0.hasPrefix("*** in database") || $0.hasPrefix("Page ") && $0.hasSuffix(" never used")
        }
    }

    /// Compares the size of the file with the pages of the tables (sqlite.org/dbstat.html) and of the freelist.
    private func pageCountProblem(_ onLostPages: ((String) -> Void)?) throws(StorageError) -> String? {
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
        let used = Int(row.integer(0))
        let free = Int(row.integer(1))
        let total = Int(row.integer(2))
        let layout = PageLayout(pageBytes: Int(row.integer(3)), hasChecksums: hasPageChecksums)
        let special = layout.specialPages(of: total, hasPointerMap: row.integer(4) != 0)
        guard used + free + special != total else { return nil }
        let problem = "of \(total) pages, \(used + special) are in use and \(free) are free"
        guard let onLostPages, used + free + special < total else { return problem }
        onLostPages(problem)
        return nil
    }
}
