import EtcdProto
import Foundation
import GRPCTransport
import HTTPTransport
import NIOPosix
import SwiftProtobuf

/// Puts large values through gRPC, for tests that only need the bytes in the store.
///
/// An unoptimized server takes about a second of CPU time to decode a megabyte of JSON, and a small part of that for gRPC.
struct GRPCWriter {
    let port: UInt16
    var timeoutSeconds = 60

    /// Returns the revision of the put, or nil if the server reports an error.
    func put(_ key: String, _ value: Data) throws -> Int64? {
        var request = Etcdserverpb_PutRequest()
        request.key = Data(key.utf8)
        request.value = value
        let message: [UInt8] = try request.serializedBytes()
        let url = try HTTPURL(parsing: "http://127.0.0.1:\(port)").with(target: "/etcdserverpb.KV/Put")
        let deadlines = HTTPClientDeadlines(total: .seconds(timeoutSeconds))
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let grpc = GRPCClient(http: HTTPTransport.HTTPClient(eventLoop: loop), maxMessageBytes: 1 << 20)
        defer { grpc.closeIdleConnections(to: url) }
        return try loop.makeFutureWithTask { () -> Int64? in
            var revision: Int64?
            do {
                try await grpc.call(url, metadata: [:], messages: [message], deadlines: deadlines) {
                    revision = try Etcdserverpb_PutResponse(serializedBytes: $0).header.revision
                    return true
                }
            } catch GRPCClient.Failure.status {
                return nil
            }
            return revision
        }.wait()
    }
}
