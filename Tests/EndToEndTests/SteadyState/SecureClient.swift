import EtcdProto
import Foundation
import GRPCTransport
import HTTPTransport
import NIOPosix
import SwiftProtobuf
import Synchronization
import TLS

/// A client of one member, with mutual TLS and a user of both APIs whose password is its name.
final class SecureClient: Sendable {
    /// The keys that the user may use.
    static let prefix = Data("/app/".utf8)
    static let prefixEnd = Data("/app0".utf8)
    static let user = "app"

    private let grpc: GRPCClient
    private let url: HTTPURL
    private let token = Mutex<String?>(nil)

    init(_ member: EncryptedMember) throws {
        var settings = TLSSettings()
        settings.trustedCAFile = member.certificates + "/ca.pem"
        settings.certificateFile = member.certificates + "/member.pem"
        settings.keyFile = member.certificates + "/member-key.pem"
        let http = HTTPTransport.HTTPClient(
            eventLoop: MultiThreadedEventLoopGroup.singleton.next(), tls: try TLSPolicy(settings))
        grpc = GRPCClient(http: http, maxMessageBytes: 64 << 20)
        url = try HTTPURL(parsing: member.url)
    }

    /// Makes the next v3 call log in again.
    func forgetToken() { token.withLock { $0 = nil } }

    func call<Response: Message>(_ method: String, _ request: some Message) async throws -> Response {
        try await unary(method, request, try await credentials())
    }

    func list() async throws -> Etcdserverpb_RangeResponse {
        try await call(
            "KV/Range",
            Etcdserverpb_RangeRequest.with {
                $0.key = Self.prefix
                $0.rangeEnd = Self.prefixEnd
            })
    }

    /// Watches all keys until `consume` returns false, and then drops the connection.
    func watch(from revision: Int64, _ consume: (Etcdserverpb_WatchResponse) throws -> Bool) async throws {
        let request = Etcdserverpb_WatchRequest.with {
            $0.createRequest = .with {
                $0.key = Self.prefix
                $0.rangeEnd = Self.prefixEnd
                $0.startRevision = revision
            }
        }
        try await grpc.call(
            url.with(target: "/etcdserverpb.Watch/Watch"), metadata: try await credentials(),
            messages: [try request.serializedBytes()], halfCloses: false, deadlines: HTTPClientDeadlines()
        ) { try consume(Etcdserverpb_WatchResponse(serializedBytes: $0)) }
    }

    /// Sends a v2 request for a key below the prefix on a new connection, and returns the body of a successful
    /// response.
    @discardableResult
    func v2(_ method: String, _ key: String, timeout: Duration = .seconds(20)) async throws -> String {
        let basic = "Basic " + Data("\(Self.user):\(Self.user)".utf8).base64EncodedString()
        let response = try await grpc.http.response(
            to: HTTPClientRequest(
                method: method, url: url.with(target: "/v2/keys/app/" + key), headers: ["Authorization": basic],
                deadlines: HTTPClientDeadlines(total: timeout)))
        let text = String(decoding: response.body, as: UTF8.self)
        guard response.status < 300 else { throw Failure(text) }
        return text
    }

    private func credentials() async throws -> HTTPClientHeaders {
        if let known = token.withLock({ $0 }) { return ["token": known] }
        let request = Etcdserverpb_AuthenticateRequest.with {
            $0.name = Self.user
            $0.password = Self.user
        }
        let response: Etcdserverpb_AuthenticateResponse = try await unary("Auth/Authenticate", request, [:])
        token.withLock { $0 = response.token }
        return ["token": response.token]
    }

    private func unary<Response: Message>(
        _ method: String, _ request: some Message, _ metadata: HTTPClientHeaders
    ) async throws -> Response {
        var received: [UInt8]?
        try await grpc.call(
            url.with(target: "/etcdserverpb." + method), metadata: metadata, messages: [try request.serializedBytes()],
            deadlines: HTTPClientDeadlines(total: .seconds(20))
        ) {
            received = $0
            return true
        }
        guard let received else { throw Failure("\(method) had no response") }
        return try Response(serializedBytes: received)
    }
}
