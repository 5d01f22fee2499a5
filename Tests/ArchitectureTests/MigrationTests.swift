import Testing

@Suite("Migrations")
struct MigrationTests {
    @Test("Migrations are numbered without a gap, and the files, the catalogue and Package.swift agree")
    func filesCatalogueAndManifestAgree() throws {
        let files = SourceTree.files(in: "migrations", ending: ".sql").map {
            $0.dropFirst("migrations/".count).dropLast(4)
        }.map(
            String.init)
        #expect(!files.isEmpty)
        for (position, file) in files.enumerated() {
            #expect(file.wholeMatch(of: /\d{4}_(log|tree|history)_[a-z0-9_]+/) != nil, "\(file)")
            #expect(Int(file.prefix(4)) == position + 1, "\(file)")
        }

        let manifest = try SourceTree.text("Package.swift")
        let list = try #require(manifest.firstMatch(of: /let migrations = \[([^\]]*)\]/)).output.1
        #expect(list.matches(of: /"([^"]*)"/).map { String($0.output.1) } == files)

        let catalogue = try SourceTree.text("migrations/Migrations.swift")
        let lines = catalogue.matches(
            of: /File\(number: (\d+), format: \d+, title: "([^"]*)", sql: text\(PackageResources\._(\w+)_sql\)\)/)
        // The generated identifier has an underscore in place of the leading digit.
        let named = lines.map { (Int($0.output.1) ?? 0, String($0.output.3), String($0.output.2)) }.sorted {
            $0.0 < $1.0
        }
        #expect(named.map(\.0) == Array(1..<1 + files.count))
        #expect(named.map { "0" + $0.1 } == files)
        let titles = files.map { String($0.dropFirst(5)).split(separator: "_").joined(separator: " ") }
        #expect(named.map(\.2) == titles)
    }

    @Test("Every format has a migration of tree.db, whose schema number records it")
    func everyFormatMigratesTheStateDatabase() throws {
        let source = try SourceTree.text("Sources/Core/Members/FormatVersion.swift")
        let latest = try #require(source.firstMatch(of: /let latest = (\d+)/).flatMap { Int($0.output.1) })
        let lines = try SourceTree.text("migrations/Migrations.swift").matches(of: /format: (\d+), title: "tree/)
        let formats = lines.compactMap { Int($0.output.1) }
        #expect(formats == formats.sorted() && Set(formats) == Set(1...latest))
    }

    @Test("Each migration is listed for the database that its name gives")
    func migrationIsListedForItsDatabase() throws {
        let catalogue = try SourceTree.text("migrations/Migrations.swift")
        for kind in ["log", "tree", "history"] {
            let list =
                try #require(catalogue.firstMatch(of: try Regex("static let \(kind): \\[File\\] = \\[([^\\]]*)\\]")))
                .output[1]
                .substring ?? ""
            let titles = list.matches(of: /title: "([^"]*)"/).map { String($0.output.1) }
            #expect(!titles.isEmpty && titles.allSatisfy { $0.hasPrefix(kind + " ") }, "\(kind): \(titles)")
        }
    }
}
