import Foundation
import TestSupport

/// A minimal client for the v3 JSON gateway. Keys and values are strings.
final class V3JSONClient {
    struct KeyState: Hashable {
        var key: String
        var value: String
        var created: Int64
        var modified: Int64
    }

    private let client: HTTPClient
    private let writer: GRPCWriter

    /// Outside the soak, `put` sends a larger value through gRPC. Use `call` to test the gateway with one.
    private static let maxJSONValueBytes = Soak.count(30_000, soak: .max)

    init(port: UInt16, timeoutSeconds: Int = 60) {
        client = HTTPClient(port: port, timeoutSeconds: timeoutSeconds)
        writer = GRPCWriter(port: port, timeoutSeconds: timeoutSeconds)
    }

    /// Returns the response body, or nil if the server reports an error, including an unknown outcome.
    func call(_ name: String, _ body: [String: Any]) throws -> [String: Any]? {
        let json = String(decoding: try JSONSerialization.data(withJSONObject: body), as: UTF8.self)
        let response = try client.request("POST", "/v3/\(name)", json: json)
        guard response.status == 200 else { return nil }
        return try JSONSerialization.jsonObject(with: Data(response.body)) as? [String: Any]
    }

    /// Returns the revision of the put, or nil if it failed.
    func put(_ key: String, _ value: String, lease: String? = nil) throws -> Int64? {
        if lease == nil, value.utf8.count > Self.maxJSONValueBytes { return try writer.put(key, Data(value.utf8)) }
        var body = ["key": Self.base64(key), "value": Self.base64(value)]
        body["lease"] = lease
        return try call("kv/put", body).flatMap(Self.revision)
    }

    /// Gives all keys the same value in one transaction. Returns its revision, or nil if it failed.
    func put(keys: [String], _ value: String, lease: Int64 = 0) throws -> Int64? {
        if keys.count * value.utf8.count > Self.maxJSONValueBytes {
            return try writer.put(keys: keys, Data(value.utf8), lease: lease)
        }
        let encoded = Self.base64(value)
        let puts = keys.map { ["request_put": ["key": Self.base64($0), "value": encoded, "lease": "\(lease)"]] }
        return try call("kv/txn", ["success": puts]).flatMap(Self.revision)
    }

    /// Returns the keys with `prefix` in key order, at `revision` or, if that is 0, at the current revision.
    func range(_ prefix: String, at revision: Int64 = 0) throws -> (states: [KeyState], revision: Int64) {
        // The range end of a prefix is the prefix with its last byte incremented.
        var end = Array(prefix.utf8)
        end[end.count - 1] += 1
        let response = try call(
            "kv/range",
            ["key": Self.base64(prefix), "range_end": Data(end).base64EncodedString(), "revision": "\(revision)"])
        guard let response, let now = Self.revision(response) else { throw Failure("the range request failed") }
        let states = (response["kvs"] as? [[String: Any]] ?? []).map { KeyState($0) }
        return (states, now)
    }

    static func base64(_ text: String) -> String { Data(text.utf8).base64EncodedString() }

    static func revision(_ response: [String: Any]) -> Int64? {
        (response["header"] as? [String: Any])?["revision"].flatMap { Int64("\($0)") }
    }
}

extension V3JSONClient.KeyState {
    init(_ json: [String: Any]) {
        func text(_ field: String) -> String {
            (json[field] as? String).flatMap { Data(base64Encoded: $0) }.map { String(decoding: $0, as: UTF8.self) }
                ?? ""
        }
        func number(_ field: String) -> Int64 { json[field].flatMap { Int64("\($0)") } ?? 0 }
        self.init(
            key: text("key"), value: text("value"), created: number("create_revision"), modified: number("mod_revision")
        )
    }
}
