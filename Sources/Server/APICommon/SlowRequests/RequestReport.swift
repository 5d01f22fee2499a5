import Auth
import Codec
import MVCC
import NIOCore
import SwiftProtobuf

/// A request that has its result, and that is slow or may become so while its response is sent. Confined to the
/// replica's event loop.
package final class RequestReport {
    /// The request and the response without their values. A count that does not apply is -1, as in etcd.
    package struct Summary {
        package var request = ""
        var isTransaction = false
        var requestCount = -1
        var responseCount = -1
        var responseBytes = 0
        var keysReturned: Int?

        package init(request: String = "", responseBytes: Int = 0) {
            self.request = request
            self.responseBytes = responseBytes
        }
    }

    package let method: String
    package private(set) var trace: RequestTrace
    /// The time at which the result existed.
    let ready: MonotonicTime
    package var error: String?
    /// Whether `trace` has every step of the request.
    var hasStages = true
    package var response: ByteBuffer?
    /// If nil, `summarize` derives it from `trace` and `response`.
    package var summary: Summary?
    private let address: [UInt8]
    private let userName: AuthName?
    /// Nil once the report is finished.
    private var log: SlowRequestLog?

    package init(
        method: String, _ trace: RequestTrace, ready: MonotonicTime, address: [UInt8], user: AuthName?,
        log: SlowRequestLog
    ) {
        self.method = method
        self.trace = trace
        self.ready = ready
        self.address = address
        userName = user
        self.log = log
    }

    var remote: String { String(decoding: address, as: UTF8.self) }
    package var user: String { String(decoding: (userName ?? []).prefix(RequestText.maxKeyBytes), as: UTF8.self) }

    /// Call it when the response has been sent, or never will be. Only the first call has an effect.
    package func finish() { log.take()?.finish(self) }

    /// Also releases the request and the response.
    @discardableResult
    package func summarize() -> Summary {
        if let summary { return summary }
        var new = Summary(responseBytes: trace.responseBytes)
        if let operation = trace.operation {
            new.request = RequestText(operation).text
            count(operation, into: &new)
        }
        summary = new
        response = nil
        trace.operation = nil
        return new
    }

    private func count(_ operation: Operation, into summary: inout Summary) {
        var result: Int64 { (try? ResponseOutline(decoding: response ?? ByteBuffer()))?.result ?? 0 }
        summary.requestCount = 0
        summary.responseCount = 0
        switch operation {
        case .range:
            summary.keysReturned = trace.rangeKeys.returned
            summary.responseCount = trace.rangeKeys.total
        case .put: summary.requestCount = 1
        case .delete: summary.responseCount = Int(result)
        case .txn(let txn):
            summary.isTransaction = true
            if response != nil { summary.requestCount = result != 0 ? txn.success.count : txn.failure.count }
        }
    }
}

/// The result in a response of the KV service, which may be too large to decode for a log line.
private struct ResponseOutline: MessageOutline {
    /// Field 2 is `deleted` of a deletion and `succeeded` of a transaction.
    var result: Int64 = 0

    mutating func decodeMessage<D: SwiftProtobuf.Decoder>(decoder: inout D) throws {
        while let field = try decoder.nextFieldNumber() {
            if field == 2 { try decoder.decodeSingularInt64Field(value: &result) }
        }
    }
}
