import CSQLite
import CVFS

/// SQLite's integrity check (sqlite.org/pragma.html#pragma_integrity_check), with the parts that it may leave out.
///
/// If a view comes first in its hash table of the schema, SQLite takes the view's root page, 0, for the sign of a check
/// of a single table. It then reads neither the freelist nor looks for pages that nothing refers to.
extension Connection {
    /// SQLite walks the pages of each table, and then its rows.
    package static let integrityCheckPasses: Int = 2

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
        func check(_ argument: String) throws(StorageError) -> [String] {
            let problems = try runIntegrityCheck(argument)
            guard let onLostPages, !problems.isEmpty, problems.allSatisfy(Self.namesOnlyLostPages) else {
                return problems
            }
            onLostPages("some pages are neither in use nor free")
            // They have used up the limit.
            return try runIntegrityCheck("\(Int32.max)").filter { !Self.namesOnlyLostPages($0) }
        }
        let (problems, pagesAddUp) = try countingPages { () throws(StorageError) in try check("\(limit)") }
        guard problems.isEmpty else { return problems }
        // This form checks the freelist.
        let freelistProblems = try check("sqlite_schema")
        guard freelistProblems.isEmpty, !pagesAddUp else { return freelistProblems }
        return try pageCountProblem(onLostPages).map { [$0] } ?? []
    }

    /// Runs the check of all tables, and counts their pages as it reads them. That saves the pass over the whole file
    /// with which `pageCountProblem` counts them.
    ///
    /// - Returns: `pagesAddUp` is true if those pages and the free ones make up the file. False proves nothing.
    private func countingPages(_ check: () throws(StorageError) -> [String]) throws(StorageError)
        -> (problems: [String], pagesAddUp: Bool)
    {
        // Any other connection may read pages from a WAL, or see several transactions.
        guard seesFixedMainFile, hasPageChecksums else { return (try check(), false) }
        let layout = PageLayout(pageBytes: try pageBytes())
        let hasPointerMap = try integer("PRAGMA auto_vacuum") != 0
        // A cached page would not be read. Only page 1 can stay in the cache.
        releaseCacheMemory()
        var used = SparseBitSet()
        used.insert(1)
        // Nothing locks a file that is opened as immutable.
        let readAhead = profile == .immutable ? BackwardReadAhead(path, pageBytes: try pageBytes()) : nil
        let onRead = { (page: Int) in
            readAhead?.willRead(page: page)
            if !hasPointerMap || layout.mapPage(of: page) != page { used.insert(Int64(page)) }
        }
        let problems = try observingReads(onRead, during: check)
        // If SQLite has followed the freelist too, free pages are among those counted.
        guard problems.isEmpty, !used.contains(try firstFreelistPage()) else { return (problems, false) }
        let total = try pageCount()
        let free = try freePageCount()
        return ([], used.count + free + layout.specialPages(of: total, hasPointerMap: hasPointerMap) == total)
    }

    /// From the header (sqlite.org/fileformat2.html#free_page_list); 0 if no page is free.
    private func firstFreelistPage() throws(StorageError) -> Int64 {
        try readMainFile(at: 32, count: 4).reduce(0) { $0 << 8 | Int64($1) }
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
