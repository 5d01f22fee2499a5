import EtcdProto
import Foundation
import GRPCTransport
import HTTPTransport
import NIOPosix
import SwiftProtobuf

/// Puts large values through gRPC, for tests that only need the bytes in the store.
///
/// An unoptimized server takes about a second of CPU time to decode a megabyte of JSON, and a small part of that for
/// gRPC.
struct GRPCWriter {
    let port: UInt16
    var timeoutSeconds = 60

    /// Returns the revision of the put, or nil if the server reports an error.
    func put(_ key: String, _ value: Data) throws -> Int64? {
        let message: [UInt8] = try Self.request(key, value, lease: 0).serializedBytes()
        guard let response = try call("Put", message) else { return nil }
        return try Etcdserverpb_PutResponse(serializedBytes: response).header.revision
    }

    /// Gives all keys the same value in one transaction. Returns its revision, or nil if the server reports an error.
    func put(keys: [String], _ value: Data, lease: Int64) throws -> Int64? {
        var transaction = Etcdserverpb_TxnRequest()
        for key in keys {
            var operation = Etcdserverpb_RequestOp()
            operation.requestPut = Self.request(key, value, lease: lease)
            transaction.success.append(operation)
        }
        let message: [UInt8] = try transaction.serializedBytes()
        guard let response = try call("Txn", message) else { return nil }
        return try Etcdserverpb_TxnResponse(serializedBytes: response).header.revision
    }

    private static func request(_ key: String, _ value: Data, lease: Int64) -> Etcdserverpb_PutRequest {
        var request = Etcdserverpb_PutRequest()
        request.key = Data(key.utf8)
        request.value = value
        request.lease = lease
        return request
    }

    private func call(_ method: String, _ message: [UInt8]) throws -> [UInt8]? {
        let url = try HTTPURL(parsing: "http://127.0.0.1:\(port)").with(target: "/etcdserverpb.KV/" + method)
        let deadlines = HTTPClientDeadlines(total: .seconds(timeoutSeconds))
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let grpc = GRPCClient(http: HTTPTransport.HTTPClient(eventLoop: loop), maxMessageBytes: 1 << 20)
        defer { grpc.closeIdleConnections(to: url) }
        return try loop.makeFutureWithTask { () -> [UInt8]? in
            var response: [UInt8]?
            do {
                try await grpc.call(url, metadata: [:], messages: [message], deadlines: deadlines) {
                    response = $0
                    return true
                }
            } catch GRPCClient.Failure.status {
                return nil
            }
            return response
        }.wait()
    }
}
