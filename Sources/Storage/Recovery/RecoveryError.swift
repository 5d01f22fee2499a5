import StorageFiles

/// An error from an operation on a data directory or a backup.
package enum RecoveryError: Error, CustomStringConvertible, Sendable {
    /// An I/O failure: the input is missing or unreadable, or the output disk is full.
    case inaccessible(String)
    /// The input is corrupt or unsuitable, or a precondition does not hold.
    case rejected(String)
    /// A later release wrote the input, which is intact.
    case newerFormat(String)

    package init(_ error: StorageError) {
        switch error {
        case .rejected, .corrupted: self = .rejected(error.description)
        case .newerFormat: self = .newerFormat(error.description)
        case .diskFull, .locked, .removed, .sqlite, .failed: self = .inaccessible(error.description)
        }
    }

    package var description: String {
        switch self {
        case .inaccessible(let text), .rejected(let text), .newerFormat(let text): text
        }
    }
}

/// Runs `body` and converts a `StorageError` to a `RecoveryError`.
func mappingStorageErrors<Value>(_ body: () throws(StorageError) -> Value) throws(RecoveryError) -> Value {
    do { return try body() } catch { throw RecoveryError(error) }
}
