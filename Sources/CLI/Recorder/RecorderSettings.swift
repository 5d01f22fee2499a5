import HTTPTransport
import HistoryStore
import TLS

/// The options of `etcliteutl record`.
package struct RecorderSettings: Sendable {
    package var dataDirectory = ""
    /// Members of one cluster; at least one.
    package var endpoints: [HTTPURL] = []
    package var tls = TLSSettings()
    package var user: (name: String, password: String)?
    package var history = HistorySettings()

    package init() {}
}

/// The reason why a connection's recording has ended. The recorder tries again after each.
enum RecorderError: Error, CustomStringConvertible {
    case interrupted(String)
    case needsFragments
    /// The next revision cannot be recorded as etcd has it, so that only a new listing gets past it.
    case unrecordable(String)

    var description: String {
        switch self {
        case .interrupted(let text), .unrecordable(let text): text
        case .needsFragments: "a response is too large without fragments"
        }
    }
}
