import HTTPTransport
import HistoryStore
import Recovery
import TLS

/// The options of `etcliteutl record`.
package struct RecorderSettings: Sendable {
    package var dataDirectory = ""
    /// Members of one cluster; at least one.
    package var endpoints: [HTTPURL] = []
    package var tls = TLSSettings()
    package var user: (name: String, password: String)?
    package var history = HistorySettings()
    package var excluded = ExcludedPrefixes()

    package init() {}
}

/// The reason why a connection's recording has ended. The recorder tries again after each.
enum RecorderError: Error, CustomStringConvertible {
    case interrupted(String)
    case needsFragments
    /// The comparison in the background has found a difference, or its revision was compacted.
    case unconfirmed(after: Int64)
    /// The next revision cannot be recorded as etcd has it, so that only a new listing gets past it.
    case unrecordable(String)

    var description: String {
        switch self {
        case .interrupted(let text), .unrecordable(let text): text
        case .unconfirmed(let revision):
            "it does not have the recorded keys at revision \(revision), so later changes are discarded"
        case .needsFragments: "a response is too large without fragments"
        }
    }
}
