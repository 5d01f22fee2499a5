import Ctl
import History
import OperatorText
import Recovery
import StorageFiles

/// Such as `1 key` or `2 keys`.
package func counted(_ number: Int, _ noun: String) -> String { "\(number) \(noun)\(number == 1 ? "" : "s")" }

/// The message of any error of these commands, without `Error:`.
package func reason(for error: any Error) -> String {
    switch error {
    case let error as HistoryError: error.message
    case let error as StorageError: error.commandMessage
    case let error as CommandError: String(error.text.trimmingPrefix("Error: ").dropLast())
    default: "\(error)"
    }
}
