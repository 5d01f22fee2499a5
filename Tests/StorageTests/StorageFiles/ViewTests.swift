import SQLite
import StateStore
import StorageFiles
import TestSupport
import Testing

@Suite("The SQL views")
struct ViewTests {
    private func makeDatabase(_ catalogue: [Migration]) throws -> Connection {
        let connection = try Connection(":memory:", as: .scratch)
        _ = try Migrator.migrate(connection, catalogue, upTo: .max)
        return connection
    }

    /// `tools/test-sqlite-versions` repeats this with the oldest and the newest SQLite.
    @Test func documentedLookupsUseAnIndex() throws {
        let repository = Golden.root + "/../../"
        let guide = String(decoding: try Files.read(repository + "docs/sql.md"), as: UTF8.self)
        let queries = guide.split(separator: "\n").filter { $0.hasPrefix("select ") }
        #expect(queries.count == 5)
        let state = try makeDatabase(Schema.state)
        let segment = try makeDatabase(Schema.history)
        try segment.execute(SegmentWriter.keyIndexSQL)
        for query in queries {
            var steps: [String] = []
            let database = query.contains(" from history ") ? segment : state
            try database.forEachRow("EXPLAIN QUERY PLAN \(query.dropLast())") { steps.append($0.text(3)) }
            // That index has only the v2 keys that are not text, and the table `state` one row.
            steps.removeAll { $0.hasSuffix("USING INDEX nodes_literal") || $0 == "SCAN state" }
            #expect(
                steps.contains { $0.hasPrefix("SEARCH") } && !steps.contains { $0.hasPrefix("SCAN") },
                "\(query): \(steps)")
        }
    }

    /// Newer releases of SQLite read a whole STRICT table when a column is added to it.
    @Test(arguments: [
        ("log", "0, 0, 0, 0, '', '', x'', 0, '', 0, 0, 0, 0"), ("revisions", "0, x'', 0, 0, 0, 0, 0, 0, 0, '', x''"),
        ("nodes", "'', 0, '', 0, 0, NULL, NULL"), ("events", "0, '', 0, '', 0, 0, 0, '', 0, 0, 0, 0, 0, NULL, NULL"),
        ("newest", "0, 0, 0, 0, 0, 0, x''"),
    ])
    func migrationDoesNotReadALargeTable(table: String, columns: String) throws {
        func work(rows: Int) throws -> Int {
            let catalogue = table == "log" ? Schema.log : Schema.state
            let connection = try Connection(":memory:", as: .scratch)
            _ = try Migrator.migrate(connection, catalogue, upTo: 1)
            let key = table == "newest" ? "CAST(n AS BLOB)" : "n"
            try connection.execute(
                """
                WITH RECURSIVE numbers(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers LIMIT \(rows))
                INSERT INTO \(table) SELECT \(key), \(columns) FROM numbers
                """)
            var polls = 0
            connection.interrupt {
                polls += 1
                return false
            }
            _ = try Migrator.migrate(connection, catalogue, upTo: .max)
            defer { #expect((try? connection.text("PRAGMA integrity_check")) == "ok") }
            return polls
        }
        #expect(try work(rows: 50_000) == work(rows: 1))
    }

    @Test func everyViewOfTheStateNamesItsAPI() throws {
        let views = try SchemaObject.all(in: makeDatabase(Schema.state)).filter { $0.type == "view" }.map(\.name)
        #expect(!views.isEmpty && views.allSatisfy { $0.hasPrefix("v2_") || $0.hasPrefix("v3_") }, "\(views)")
    }

    @Test func eachKindOfFileIsRejectedAsAnyOther() throws {
        let catalogues = [Schema.log, Schema.state, Schema.history]
        for written in catalogues {
            let file = try makeDatabase(written)
            for expected in catalogues where expected != written {
                let error = #expect(throws: (any Error).self) { try Migrator.requireKnown(file, expected) }
                #expect(error.map { "\($0)".contains("unknown format") } == true)
            }
        }
    }
}
