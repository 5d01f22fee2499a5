import History
import OperatorText
import StorageFiles

extension StorageError {
    package init(_ error: HistoryError) {
        // The general message for an unreadable history advises asking another member.
        if case .unreadable(let reason) = error { self = .rejected(reason) } else { self = .rejected(error.message) }
    }

    /// The message for a command that has failed. Unlike a server, it does not wait for disk space.
    package var commandMessage: String {
        guard case .diskFull(let text) = self, !text.contains("; ") else { return description }
        return description + "; free some space on that disk, or choose another"
    }

    /// Whether a file could not be read or written, which says nothing about its contents.
    package var isIOFailure: Bool {
        switch self {
        case .rejected, .newerFormat, .corrupted: false
        case .diskFull, .locked, .removed, .sqlite, .failed: true
        }
    }
}
