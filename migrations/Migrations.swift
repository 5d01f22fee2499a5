/// The numbered SQL migrations, embedded in the binary. `log` is for `log.db`, `tree` for the state database, and `history`
/// for log segments. See README.md in this directory for the rules.
package enum Migrations {
    package struct File: Sendable {
        package let number: Int
        package let title: String
        package let sql: String
    }

    package static let log: [File] = [
        File(number: 1, title: "log initial", sql: text(PackageResources._001_log_initial_sql)),
        File(number: 3, title: "log install", sql: text(PackageResources._003_log_install_sql)),
        File(number: 5, title: "log row checksums", sql: text(PackageResources._005_log_row_checksums_sql)),
        File(number: 6, title: "log access", sql: text(PackageResources._006_log_access_sql)),
        File(number: 10, title: "log revisions", sql: text(PackageResources._010_log_revisions_sql)),
    ]

    package static let tree: [File] = [
        File(number: 2, title: "tree initial", sql: text(PackageResources._002_tree_initial_sql)),
        File(number: 4, title: "tree checksum", sql: text(PackageResources._004_tree_checksum_sql)),
        File(number: 7, title: "tree access", sql: text(PackageResources._007_tree_access_sql)),
        File(number: 8, title: "tree values", sql: text(PackageResources._008_tree_values_sql)),
        File(number: 9, title: "tree revisions", sql: text(PackageResources._009_tree_revisions_sql)),
        File(number: 11, title: "tree range access", sql: text(PackageResources._011_tree_range_access_sql)),
        File(number: 12, title: "tree alarms", sql: text(PackageResources._012_tree_alarms_sql)),
        File(number: 13, title: "tree compaction", sql: text(PackageResources._013_tree_compaction_sql)),
        File(number: 14, title: "tree lease checkpoints", sql: text(PackageResources._014_tree_lease_checkpoints_sql)),
        File(number: 15, title: "tree timeline", sql: text(PackageResources._015_tree_timeline_sql)),
    ]

    package static let history: [File] = [
        File(number: 16, title: "history initial", sql: text(PackageResources._016_history_initial_sql))
    ]

    private static func text(_ bytes: [UInt8]) -> String { String(decoding: bytes, as: UTF8.self) }
}
