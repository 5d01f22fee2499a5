import HTTPTransport
import HistoryStore
import Raft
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
    /// A comparison has found a difference, so the entries after `keeping` are another cluster's.
    case contradicted(at: Int64, keeping: Index)
    /// The next revision cannot be recorded as etcd has it, so that only a new listing gets past it.
    case unrecordable(String)

    var description: String {
        switch self {
        case .interrupted(let text), .unrecordable(let text): text
        case .contradicted(let revision, _):
            "it does not have the recorded keys at revision \(revision), so its changes are discarded"
        case .needsFragments: "a response is too large without fragments"
        }
    }
}
