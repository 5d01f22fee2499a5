import GoCompat
import Logging

/// An event that has one form in the structured log formats and another in the text format.
struct StructuredEvent: Sendable, CustomStringConvertible {
    static let metadataKey = "structured"

    let entry: ZapEntry
    /// The lines in the text format.
    let textLines: [String]

    var description: String { entry.description }
}

extension Logger {
    /// Logs an event in the form of etcd 3.5.
    ///
    /// - Parameters:
    ///   - classic: The wording of etcd 3.4, which replaces `entry` in the text format.
    ///   - isAwaited: Scripts search the log for both wordings, so the text format has both.
    func log(
        _ level: Level, _ entry: ZapEntry, classic: String? = nil, isAwaited: Bool = false, file: String = #fileID,
        line: UInt = #line
    ) {
        let textLines = classic.map { isAwaited ? [$0, entry.description] : [$0] } ?? [entry.description]
        let event = StructuredEvent(entry: entry, textLines: textLines)
        log(
            level: level, "\(entry.message)", metadata: [StructuredEvent.metadataKey: .stringConvertible(event)], file: file,
            line: line)
    }
}
