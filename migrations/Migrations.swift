/// The numbered SQL migrations, embedded in the binary. `log` is for `log.db`, `tree` for the state database, and
/// `history` for log segments. See README.md in this directory for the rules.
package enum Migrations {
    package struct File: Sendable {
        package let number: Int
        /// The `FormatVersion` that it belongs to.
        package let format: Int
        package let title: String
        package let sql: String
    }

    package static let log: [File] = [
        File(number: 1, format: 1, title: "log initial", sql: text(PackageResources._001_log_initial_sql)),
        File(number: 4, format: 2, title: "log literals", sql: text(PackageResources._004_log_literals_sql)),
    ]

    package static let tree: [File] = [
        File(number: 2, format: 1, title: "tree initial", sql: text(PackageResources._002_tree_initial_sql)),
        File(number: 5, format: 2, title: "tree format 2", sql: text(PackageResources._005_tree_format_2_sql)),
    ]

    package static let history: [File] = [
        File(number: 3, format: 1, title: "history initial", sql: text(PackageResources._003_history_initial_sql)),
        File(number: 6, format: 2, title: "history literals", sql: text(PackageResources._006_history_literals_sql)),
    ]

    private static func text(_ bytes: [UInt8]) -> String { String(decoding: bytes, as: UTF8.self) }
}
