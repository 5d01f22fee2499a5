import EtcdProto
import GRPCTransport
import HTTPTransport
import SwiftProtobuf

extension V3 {
    /// One call over gRPC, for a server that runs with `--enable-grpc-gateway=false`.
    struct GRPCExchange<Request: SwiftProtobuf.Message, Response: SwiftProtobuf.Message> {
        let gateway: Gateway
        let method: Method<Request, Response>
        let endpoint: Endpoint

        /// Passes each response to `consume`, until it returns false or the call ends.
        ///
        /// - Returns: False if the server does not speak gRPC, so that the call was not made.
        func run(_ requests: [Request], _ deadlines: HTTPClientDeadlines, _ consume: (Response) async throws -> Bool) async throws
            -> Bool
        {
            var headers: HTTPClientHeaders = ["User-Agent": "etclitectl"]
            if let token = gateway.token { headers.append("token", token) }
            if method.requiresLeader { headers.append("hasleader", "true") }
            do {
                try await GRPCClient(http: gateway.http, maxMessageBytes: Gateway.maxBodyBytes).call(
                    endpoint.url.with(target: method.grpcPath), metadata: headers, messages: requests.map(\.protobuf),
                    deadlines: deadlines
                ) { bytes in
                    guard let response = try? Response(serializedBytes: bytes) else { throw GRPCClient.Failure.invalidResponse }
                    return try await consume(response)
                }
                return true
            } catch let failure as GRPCClient.Failure {
                switch failure {
                case .unsupported: return false
                case .httpStatus(let status): throw CallError.invalidResponse("\(endpoint.text) returned HTTP \(status)")
                case .invalidResponse: throw CallError.invalidResponse("\(endpoint.text) did not return a valid gRPC response")
                case .status(let code, let message): throw CallError.rejected(code: code, message: Self.percentDecoded(message))
                }
            }
        }

        private static func percentDecoded(_ text: String) -> String {
            var (message, rest) = ([UInt8](), Array(text.utf8)[...])
            while let byte = rest.popFirst() {
                let escaped = byte == UInt8(ascii: "%") ? UInt8(String(decoding: rest.prefix(2), as: UTF8.self), radix: 16) : nil
                message.append(escaped ?? byte)
                if escaped != nil { rest = rest.dropFirst(2) }
            }
            return String(decoding: message, as: UTF8.self)
        }
    }
}

extension V3.Method {
    /// The gRPC path. A method is named after its request, and the first part of the gateway path names the service.
    var grpcPath: String {
        let service = path.prefix { $0 != "/" }
        var name = Request.protoMessageName.drop { $0 != "." }.dropFirst().dropLast("Request".count)
        if name.hasPrefix("AuthUser") || name.hasPrefix("AuthRole") { name = name.dropFirst("Auth".count) }
        let serviceName = service == "kv" ? "KV" : service.prefix(1).uppercased() + service.dropFirst()
        return "/etcdserverpb.\(serviceName)/\(name == "Compaction" ? "Compact" : name)"
    }

    /// A watch on a member without a leader must fail instead of staying silent.
    var requiresLeader: Bool { Request.self == Etcdserverpb_WatchRequest.self }
}
