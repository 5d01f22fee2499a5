import EtcdProto
import GRPCTransport
import HTTPTransport
import NIOCore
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
            var headers: HTTPClientHeaders = ["User-Agent": "etclitectl", "Content-Type": "application/grpc"]
            if let token = gateway.token { headers.append("token", token) }
            if method.requiresLeader { headers.append("hasleader", "true") }
            var body = ByteBuffer()
            for bytes in requests.map(\.protobuf) {
                body.writeMultipleIntegers(0 as UInt8, UInt32(clamping: bytes.count))
                body.writeBytes(bytes)
            }
            let request = HTTPClientRequest(
                method: "POST", url: endpoint.url.with(target: method.grpcPath), headers: headers,
                body: Array(body.readableBytesView),
                deadlines: deadlines)
            let isEncrypted = endpoint.url.isEncrypted
            return try await gateway.http.with(codec: { GRPCClientCodec(isEncrypted: isEncrypted) }).withResponse(to: request) {
                head, chunks in
                guard head.status != GRPCClientCodec.unsupportedStatus.code, head.status != 404 else { return false }
                guard head.status == 200 else { throw CallError.invalidResponse("\(endpoint.text) returned HTTP \(head.status)") }
                var input = ByteBuffer()
                for try await chunk in chunks {
                    input.writeBytes(chunk)
                    while let (flag, bytes) = try nextMessage(in: &input) {
                        guard flag != GRPCClientCodec.statusFlag else {
                            try requireSuccess(String(decoding: bytes, as: UTF8.self))
                            return true
                        }
                        guard flag == 0, let response = try? Response(serializedBytes: bytes) else { throw invalidResponse }
                        guard try await consume(response) else { return true }
                    }
                }
                throw invalidResponse
            }
        }

        private var invalidResponse: CallError { .invalidResponse("\(endpoint.text) did not return a valid gRPC response") }

        private func nextMessage(in input: inout ByteBuffer) throws(CallError) -> (flag: UInt8, bytes: [UInt8])? {
            var rest = input
            guard let (flag, length) = rest.readMultipleIntegers(as: (UInt8, UInt32).self) else { return nil }
            guard length <= Gateway.maxBodyBytes else { throw invalidResponse }
            guard let bytes = rest.readBytes(length: Int(length)) else { return nil }
            input = ByteBuffer(bytes: rest.readableBytesView)
            return (flag, bytes)
        }

        private func requireSuccess(_ status: String) throws(CallError) {
            let digits = status.prefix { $0 != " " }
            guard let code = Int(digits) else { throw invalidResponse }
            guard code != 0 else { return }
            var (message, rest) = ([UInt8](), Array(status.utf8).dropFirst(digits.utf8.count + 1))
            while let byte = rest.popFirst() {
                let escaped = byte == UInt8(ascii: "%") ? UInt8(String(decoding: rest.prefix(2), as: UTF8.self), radix: 16) : nil
                message.append(escaped ?? byte)
                if escaped != nil { rest = rest.dropFirst(2) }
            }
            throw .rejected(code: code, message: String(decoding: message, as: UTF8.self))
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
