import GoCompat
import HTTPTransport

/// A member, as returned by `/v2/members`.
struct Member: Decodable, Equatable, Sendable {
    let id: String
    let name: String
    let peerURLs: [String]
    let clientURLs: [String]

    private enum Key: String, CodingKey {
        case id, name, peerURLs, clientURLs
    }

    /// A member that has not started has no client URLs; etcd then sends an empty list or null.
    init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: Key.self)
        id = try fields.decode(String.self, forKey: .id)
        name = try fields.decodeIfPresent(String.self, forKey: .name) ?? ""
        peerURLs = try fields.decodeIfPresent([String].self, forKey: .peerURLs) ?? []
        clientURLs = try fields.decodeIfPresent([String].self, forKey: .clientURLs) ?? []
    }
}

extension ClusterClient {
    private struct MemberList: Decodable {
        let members: [Member]?
    }

    mutating func members(before deadline: ContinuousClock.Instant?) async throws -> [Member] {
        let response = try await response(to: .members, before: deadline)
        return try Self.decode(MemberList.self, from: response).members ?? []
    }

    mutating func leader(before deadline: ContinuousClock.Instant?) async throws -> Member {
        let response = try await response(to: .leader, before: deadline)
        return try Self.decode(Member.self, from: response)
    }

    mutating func addMember(peerURLs: [String], before deadline: ContinuousClock.Instant?) async throws -> Member {
        let response = try await response(to: .addMember(peerURLs: peerURLs), before: deadline)
        guard response.status == 201 else { throw Self.rejection(in: response) }
        return try response.decoded(as: Member.self)
    }

    /// Also succeeds if the member was already removed (410 Gone).
    mutating func removeMember(_ id: String, before deadline: ContinuousClock.Instant?) async throws {
        let response = try await response(to: .removeMember(id), before: deadline)
        guard response.status == 204 || response.status == 410 else { throw Self.rejection(in: response) }
    }

    mutating func updateMember(_ id: String, peerURLs: [String], before deadline: ContinuousClock.Instant?) async throws {
        let response = try await response(to: .updateMember(id, peerURLs: peerURLs), before: deadline)
        guard response.status == 204 else { throw Self.rejection(in: response) }
    }

    static func rejection(in response: HTTPClientResponse) -> UnexpectedResponse {
        errorMessage(in: response).map { .serverMessage($0) } ?? .unexpectedStatus(response.status)
    }

    /// Returns the `message` of an error response; nil if it is missing, empty or generic.
    static func errorMessage(in response: HTTPClientResponse) -> String? {
        struct MessageBody: Decodable { let message: String }
        let message = try? CheckedJSON.decode(MessageBody.self, from: response.body).message
        return message == "Internal Server Error" || message?.isEmpty == true ? nil : message
    }

    /// Returns true if the server rejected the change itself. Otherwise the failure is transient, and another member may succeed.
    static func isFinalRejection(_ response: HTTPClientResponse) -> Bool {
        guard let text = errorMessage(in: response) else { return false }
        let transientErrors = [
            "request timed out", "request cancelled", "server stopped", "no leader", "no space left", "too many requests",
        ]
        return !transientErrors.contains { text.hasPrefix("etcdserver: " + $0) }
    }

    private static func decode<Value: Decodable>(
        _ type: Value.Type, from response: HTTPClientResponse
    ) throws -> Value {
        guard response.status == 200 else { throw UnexpectedResponse.unexpectedStatus(response.status) }
        return try response.decoded(as: type)
    }
}
