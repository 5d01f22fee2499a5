import GoCompat
import HTTPTransport

/// A v2 node in a response. Absent fields get Go's zero values, because etcdctl prints them.
package struct KeyNode: Decodable, Equatable, Sendable {
    package var key = ""
    package var isDirectory = false
    package var value = ""
    package var nodes: [KeyNode]?
    package var createdIndex: UInt64 = 0
    package var modifiedIndex: UInt64 = 0
    /// An RFC 3339 timestamp with fractional seconds, as sent by the server.
    package var expiration: String?
    /// The remaining TTL in seconds.
    var ttl: Int64 = 0

    private enum Key: String, CodingKey {
        case key, dir, value, nodes, createdIndex, modifiedIndex, expiration, ttl
    }

    init() {}

    package init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: Key.self)
        key = try fields.decodeIfPresent(String.self, forKey: .key) ?? ""
        isDirectory = try fields.decodeIfPresent(Bool.self, forKey: .dir) ?? false
        value = try fields.decodeIfPresent(String.self, forKey: .value) ?? ""
        nodes = try fields.decodeIfPresent([KeyNode].self, forKey: .nodes)
        createdIndex = try fields.decodeIfPresent(UInt64.self, forKey: .createdIndex) ?? 0
        modifiedIndex = try fields.decodeIfPresent(UInt64.self, forKey: .modifiedIndex) ?? 0
        expiration = try fields.decodeIfPresent(String.self, forKey: .expiration)
        ttl = try fields.decodeIfPresent(Int64.self, forKey: .ttl) ?? 0
    }
}

/// A successful response from `/v2/keys`.
package struct KeyResponse: Equatable, Sendable {
    let action: String
    package let node: KeyNode
    package var previous: KeyNode?
    /// The v2 index from the `X-Etcd-Index` header; 0 if the header is missing.
    let index: UInt64
}

extension KeyResponse {
    private struct SuccessBody: Decodable {
        let action: String
        let node: KeyNode
        let prevNode: KeyNode?
    }

    private struct V2ErrorBody: Decodable {
        let errorCode: Int
        let message: String
        let cause: String?
        let index: UInt64?
    }

    /// - Throws: `UnexpectedResponse`.
    package init(_ response: HTTPClientResponse) throws {
        guard response.status == 200 || response.status == 201 else {
            let errorBody = try response.decoded(as: V2ErrorBody.self)
            throw UnexpectedResponse.etcdError(
                code: errorBody.errorCode, message: errorBody.message, cause: errorBody.cause ?? "",
                index: errorBody.index ?? 0)
        }
        guard !response.body.isEmpty else { throw UnexpectedResponse.emptyBody }
        let success = try response.decoded(as: SuccessBody.self)
        let index = response.headers["X-Etcd-Index"].flatMap { UInt64($0) } ?? 0
        self.init(action: success.action, node: success.node, previous: success.prevNode, index: index)
    }
}

extension HTTPClientResponse {
    func decoded<Value: Decodable>(as type: Value.Type) throws(UnexpectedResponse) -> Value {
        guard let value = try? CheckedJSON.decode(type, from: body) else { throw .invalidJSON }
        return value
    }
}
