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
        try await send(.members, expecting: [200], before: deadline).decoded(as: MemberList.self).members ?? []
    }

    mutating func leader(before deadline: ContinuousClock.Instant?) async throws -> Member {
        let request = ClusterRequest(method: "GET", path: "/v2/members/leader")
        return try await send(request, expecting: [200], before: deadline).decoded(as: Member.self)
    }

    /// - Throws: `UnexpectedResponse` for another status, with the server's reason if the request accepts one.
    @discardableResult
    mutating func send(
        _ request: ClusterRequest, expecting statuses: some Sequence<Int> = 200..<300,
        before deadline: ContinuousClock.Instant?
    ) async throws -> HTTPClientResponse {
        let response = try await response(to: request, before: deadline)
        if statuses.contains(response.status) { return response }
        let reason = request.acceptsErrorMessage ? Self.errorMessage(in: response) : nil
        throw reason.map(UnexpectedResponse.serverMessage) ?? .unexpectedStatus(response.status)
    }

    /// Returns the `message` of an error response; nil if it is missing, empty or generic.
    static func errorMessage(in response: HTTPClientResponse) -> String? {
        struct MessageBody: Decodable { let message: String }
        let message = try? CheckedJSON.decode(MessageBody.self, from: response.body).message
        return message == "Internal Server Error" || message?.isEmpty == true ? nil : message
    }

    /// Returns true if the server rejected the change itself. Otherwise the failure is transient, and another member
    /// may succeed.
    static func isFinalRejection(_ response: HTTPClientResponse) -> Bool {
        guard let text = errorMessage(in: response) else { return false }
        let transientErrors = [
            "request timed out", "request cancelled", "server stopped", "no leader", "no space left",
            "too many requests",
        ]
        return !transientErrors.contains { text.hasPrefix("etcdserver: " + $0) }
    }
}
