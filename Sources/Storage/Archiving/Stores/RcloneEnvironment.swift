import Glibc
import StorageFiles

/// The variables that rclone gets, and the removal of secrets from what it prints.
struct RcloneEnvironment: Sendable {
    private let inherited: [String: String]

    /// The beginnings of the options that print secrets, hide errors or files, replace a file unseen, or misreport
    /// a transfer.
    private static let droppedOptions = [
        "VERBOSE", "QUIET", "LOG_", "SYSLOG", "USE_JSON_LOG", "DUMP", "PROGRESS", "STATS", "DRY_RUN", "INTERACTIVE",
        "INCLUDE", "EXCLUDE", "FILTER", "FILES_", "MIN_AGE", "MAX_AGE", "MIN_SIZE", "MAX_SIZE", "MAX_DEPTH",
        "IGNORE_EXISTING", "NO_CHECK_DEST", "ERROR_ON_NO_TRANSFER", "IGNORE_SIZE", "MULTI_THREAD_STREAMS",
    ]
    /// With these, rclone takes itself for the service, and leaves out the times by which `lastError` finds an entry.
    private static let systemdVariables: Set<String> = ["INVOCATION_ID", "JOURNAL_STREAM", "NOTIFY_SOCKET"]
    /// With rclone's own defaults, an outage would be silent for many minutes. With several streams, a download that has
    /// its full size may still have holes, and its errors have other words.
    private static let defaults = [
        "RCLONE_CONTIMEOUT": "15s", "RCLONE_TIMEOUT": "60s", "RCLONE_LOW_LEVEL_RETRIES": "3", "RCLONE_RETRIES": "2",
        "RCLONE_ASK_PASSWORD": "false", "RCLONE_MULTI_THREAD_STREAMS": "0",
    ]
    private static let secretWords = ["PASS", "SECRET", "KEY", "TOKEN", "SAS_", "CREDENTIALS", "HEADER"]
    private static let maxMessageLength = 600

    init(_ inherited: [String: String]) { self.inherited = inherited }

    static var ofProcess: RcloneEnvironment {
        var variables: [String: String] = [:]
        var entry = environ
        while let text = entry.pointee {
            let parts = String(cString: text).split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            if parts.count == 2 { variables[String(parts[0])] = String(parts[1]) }
            entry += 1
        }
        return RcloneEnvironment(variables)
    }

    /// As `NAME=value`.
    var variables: [String] {
        let kept = inherited.filter { name, _ in
            !Self.systemdVariables.contains(name) && !Self.droppedOptions.contains { name.hasPrefix("RCLONE_" + $0) }
        }
        return kept.merging(Self.defaults) { given, _ in given }.map { "\($0.key)=\($0.value)" }
    }

    /// The last entry of rclone's log, on one line and without secrets.
    func lastError(in output: [UInt8]) -> String {
        var text = String(decoding: output, as: UTF8.self)
        let secrets = inherited.filter { name, value in
            value.count >= 4 && Self.secretWords.contains { name.contains($0) }
        }
        for secret in secrets.values.sorted(by: { $0.count > $1.count }) { text = text.replacing(secret, with: "***") }
        // rclone quotes the line, which is often a key that was wrapped or has lost its name.
        if let found = text.firstRange(of: "could not parse line") {
            text = String(text[..<found.lowerBound]) + "a line is neither a section nor a setting"
        }
        var lines = text.split(whereSeparator: \.isNewline)[...]
        let stamp = "0000/00/00 00:00:00 "
        if let last = lines.lastIndex(where: { $0.starts(with: stamp) { $1 == "0" ? $0.isNumber : $0 == $1 } }) {
            lines = lines[last...]
            lines[last] = lines[last].dropFirst(stamp.count)
        } else {
            lines = lines.suffix(1)
        }
        let words = lines.flatMap { ChildProgram.words(in: Array(Self.withoutParameters($0).utf8)) }
        return String(words.map(Self.withoutUser).joined(separator: " ").prefix(Self.maxMessageLength))
    }

    /// Removes the query of a URL, or the parameters of a remote. A quoted value may contain blanks.
    private static func withoutParameters(_ line: Substring) -> String {
        guard let first = line.firstIndex(of: "="), let last = line.lastIndex(where: { "=\"'".contains($0) }) else {
            return String(line)
        }
        return "\(line[...first])***\(line[last...].drop { $0 != " " })"
    }

    private static func withoutUser(_ word: String) -> String {
        guard let start = word.firstRange(of: "://")?.upperBound, let end = word[start...].lastIndex(of: "@") else {
            return word
        }
        return "\(word[..<start])***\(word[end...])"
    }
}
