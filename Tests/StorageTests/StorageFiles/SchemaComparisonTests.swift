import SQLite
import Testing

@testable import StorageFiles

@Suite("Schema comparison")
struct SchemaComparisonTests {
    @Test func fileWithOtherCommentsHasTheSameSchema() throws {
        for catalogue in [Schema.log, Schema.state, Schema.history] {
            let reworded = catalogue.map {
                Migration(
                    number: $0.number, title: $0.title, sql: $0.sql.replacing("-- ", with: "/* it's new */ -- \"also "),
                    applicationID: $0.applicationID)
            }
            let connection = try Connection(":memory:", as: .scratch)
            _ = try Migrator.migrate(connection, reworded, upTo: 1)
            #expect(try Schema.compare(connection, catalogue).mismatched == [])
        }
    }

    @Test(arguments: [
        ("a '--b'", "a '--c'"), ("a \"/*b*/\"", "a \"/*c*/\""), ("[--b]", "[--c]"), ("'a b'", "'a  b'"),
        ("ab", "a/**/b"),
        ("a b", "a --\rb"), ("a b", "a /*/ b"), ("a b", "a /*\0*/ b"), ("a", "a /* -- */ b"), ("a", "a -- /*\nb -- */"),
    ])
    func commentSyntaxHidesNoDifference(first: String, second: String) {
        let objects = [first, second].map { SchemaObject(type: "table", name: "t", table: "t", sql: Array($0.utf8)) }
        #expect(!objects[0].isEquivalent(to: objects[1]))
    }
}
