import Migrations
import SQLite

/// The embedded migrations of the Raft log, the state database and log segments, in the form that `Migrator` takes.
package enum Schema {
    package static let log = Migrations.log.map { Migration(number: $0.number, title: $0.title, sql: $0.sql) }
    package static let state = Migrations.tree.map { Migration(number: $0.number, title: $0.title, sql: $0.sql) }
    package static let history = Migrations.history.map { Migration(number: $0.number, title: $0.title, sql: $0.sql) }

    /// The migration numbers of pre-release builds, for all kinds of files.
    package static let prereleaseNumbers = 1...16
}
