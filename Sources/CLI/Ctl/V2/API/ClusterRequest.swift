import GoCompat
import OperatorText

/// A v2 API request, independent of the endpoint. Its path and the values of its query are `ByteText`.
package struct ClusterRequest: Equatable, Sendable {
    let method: String
    /// The path, before percent-encoding.
    let path: String
    /// Follows `path`. For a key that may not be valid UTF-8.
    var key: [UInt8] = []
    var query: [String: String] = [:]
    /// The form body; nil sends none. Values are bytes, because they may come from stdin.
    var form: [String: [UInt8]]?
    /// A JSON body instead of a form.
    var json: String?
    /// Treats a 500 response with an error message as final. etcd's own client reports every 500 as a missing leader.
    var acceptsErrorMessage = false
    /// Reports only the last failure instead of all, as etcdctl does for the writes that it sends at most once.
    var isOneShot = false
    /// The response arrives only when an event occurs, so only connecting has a timeout.
    var isLongPoll = false

    /// Returns the request target: the endpoint's base path, this path, and the query sorted by name.
    func target(below base: String) -> String {
        let joined = GoText.pathEscaped(ByteText.bytes(path) + key)
        let prefix = base.hasSuffix("/") ? String(base.dropLast()) : base
        return prefix + joined + (query.isEmpty ? "" : "?" + Self.encoded(query.mapValues(ByteText.bytes)))
    }

    /// The encoded form or JSON body.
    var bodyText: String? { json ?? form.map(Self.encoded) }

    private static func encoded(_ fields: [String: [UInt8]]) -> String {
        fields.sorted { $0.key < $1.key }.map { "\($0.key)=\(GoText.queryEscaped($0.value))" }.joined(separator: "&")
    }
}

extension ClusterRequest {
    /// A request for one key.
    package init(_ method: String, key: [UInt8], query: [String: String], form: [String: [UInt8]]? = nil) {
        self.init(method: method, path: "/v2/keys", key: key, query: query, form: form, isOneShot: method != "GET")
    }

    static let members = ClusterRequest(method: "GET", path: "/v2/members")

    static func get(_ key: String, recursive: Bool = false, sorted: Bool, quorum: Bool) -> ClusterRequest {
        ClusterRequest(
            method: "GET", path: path(of: key),
            query: ["recursive": "\(recursive)", "sorted": "\(sorted)", "quorum": "\(quorum)"])
    }

    /// - Parameter waitIndex: The first index to report; 0 waits for the next change.
    static func wait(_ key: String, waitIndex: UInt64, recursive: Bool) -> ClusterRequest {
        ClusterRequest(
            method: "GET", path: path(of: key),
            query: ["wait": "true", "waitIndex": "\(waitIndex)", "recursive": "\(recursive)"], isLongPoll: true)
    }

    static func put(
        _ key: String, form: [String: [UInt8]], query: [String: String] = [:], isOneShot: Bool = false
    ) -> ClusterRequest {
        ClusterRequest(method: "PUT", path: path(of: key), query: query, form: form, isOneShot: isOneShot)
    }

    static func post(_ directory: String, form: [String: [UInt8]]) -> ClusterRequest {
        ClusterRequest(method: "POST", path: path(of: directory), form: form, isOneShot: true)
    }

    static func delete(_ key: String, query: [String: String]) -> ClusterRequest {
        ClusterRequest(method: "DELETE", path: path(of: key), query: query, isOneShot: true)
    }

    /// The key is cleaned before the prefix is added, so that `..` cannot escape `/v2/keys`.
    private static func path(of key: String) -> String {
        key.isEmpty ? "/v2/keys" : "/v2/keys" + GoText.cleaned(path: key)
    }
}
