import EtcdProto
import GRPCTransport
import HTTPTransport
import NIOCore
import NIOPosix
import SwiftProtobuf
import Synchronization
import Testing

/// An in-process gRPC server that passes the first message of each call to a closure.
final class GRPCStubServer: GRPCResponder, HTTPResponder, Sendable {
    struct Request: Sendable {
        /// The name of the method, without its service.
        let method: String
        let bytes: [UInt8]
        let token: String?
        let clientPort: Int?
        let requiresLeader: Bool
    }

    enum Response: Sendable {
        /// Messages of the method's response type in protobuf's JSON notation, one on each line.
        case messages(String)
        case bytes([UInt8])
        case status(Int, String)
        case noResponse
    }

    private static let responseTypes: [String: any Message.Type] = [
        "Range": Etcdserverpb_RangeResponse.self, "Put": Etcdserverpb_PutResponse.self,
        "Txn": Etcdserverpb_TxnResponse.self,
        "Watch": Etcdserverpb_WatchResponse.self, "LeaseGrant": Etcdserverpb_LeaseGrantResponse.self,
        "LeaseRevoke": Etcdserverpb_LeaseRevokeResponse.self, "Status": Etcdserverpb_StatusResponse.self,
        "Snapshot": Etcdserverpb_SnapshotResponse.self, "Authenticate": Etcdserverpb_AuthenticateResponse.self,
        "UserList": Etcdserverpb_AuthUserListResponse.self, "RoleGet": Etcdserverpb_AuthRoleGetResponse.self,
        "LeaseKeepAlive": Etcdserverpb_LeaseKeepAliveResponse.self,
    ]

    private let makeResponse: @Sendable (Request, Int) -> Response
    private let received = Mutex<[Request]>([])
    private let port = Mutex(0)

    var requests: [Request] { received.withLock { $0 } }
    var methods: [String] { requests.map(\.method) }
    var url: String { "http://127.0.0.1:\(port.withLock { $0 })" }

    private init(_ makeResponse: @escaping @Sendable (Request, Int) -> Response) { self.makeResponse = makeResponse }

    /// Runs `body` with a server on a free port.
    static func run<Result: Sendable>(
        respond: @escaping @Sendable (Request, _ number: Int) -> Response,
        _ body: (GRPCStubServer) async throws -> Result
    ) async throws -> Result {
        let stub = GRPCStubServer(respond)
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let parts = try await loop.submit {
            let listener = Listener(responder: stub, limits: HTTPServerLimits(), loop: loop)
            let server = GRPCServer(responder: stub, limits: GRPCLimits(), loop: loop)
            listener.secondaryProtocol = server.secondaryProtocol
            return NIOLoopBound((listener: listener, server: server), eventLoop: loop)
        }.get()
        defer {
            loop.execute {
                parts.value.server.close()
                parts.value.listener.close()
            }
        }
        let port = try await loop.flatSubmit { parts.value.listener.bind(.tcp(host: "127.0.0.1", port: 0), .plaintext) }
            .get()
        stub.port.withLock { $0 = port ?? 0 }
        return try await body(stub)
    }

    func respond(to request: HTTPRequest, on exchange: HTTPExchange) {
        Issue.record("the client used HTTP/1.1 for \(request.target)")
        exchange.respond(.notFound, .text, body: ByteBuffer())
    }

    func begin(_ call: GRPCCall) {
        call.onMessage = { [self] message in
            let request = Request(
                method: String(call.path.split(separator: "/")[1]), bytes: Array(buffer: message), token: call.token,
                clientPort: call.remoteAddress?.port, requiresLeader: call.requiresLeader)
            received.withLock { $0.append(request) }
            switch makeResponse(request, requests.count) {
            case .status(let code, let message): return call.finish(GRPCStatus(code: code, message: message))
            case .noResponse: return
            case .bytes(let bytes): call.send(ByteBuffer(bytes: bytes))
            case .messages(let lines):
                for line in lines.split(separator: "\n") {
                    let bytes: [UInt8]? = try? Self.responseTypes[request.method]?.init(jsonString: String(line))
                        .serializedBytes()
                    #expect(bytes != nil, "\(line) is no response to \(request.method)")
                    call.send(ByteBuffer(bytes: bytes ?? []))
                }
            }
            call.finish(.ok)
        }
    }
}
