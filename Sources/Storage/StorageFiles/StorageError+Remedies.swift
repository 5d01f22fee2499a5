import Codec
import SQLite

/// Declared next to the SQLite wrapper, which throws it. Most modules that handle it may not import SQLite.
package typealias StorageError = SQLite.StorageError

extension StorageError {
    /// The cause of a transient error, after which the writer retries; nil for a permanent error.
    package var writeStall: WriteStall? {
        switch self {
        case .diskFull: .diskFull
        case .locked: .locked
        case .removed: .removed
        case .rejected, .newerFormat, .corrupted, .sqlite, .failed: nil
        }
    }

    /// The remedy for a state database that fails verification.
    package static let corruptionRemedy =
        "restore a backup, rebuild it with etcliteutl replay, or remove this member from its cluster and add it again"

    /// The remedy for a corrupt log or log WAL.
    package static let corruptLogRemedy = "etcliteutl salvage saves the keys, and reports whether writes may be missing"
}
