import Auth
import MVCC
import NIOCore

/// A request that has its result, and that is slow or may become so while its response is sent. Confined to the replica's event
/// loop.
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
            (self.request, self.responseBytes) = (request, responseBytes)
        }
    }

    package let method: String
    package private(set) var trace: RequestTrace
    /// The time at which the result existed, in monotonic nanoseconds.
    let ready: Int64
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

    package init(method: String, _ trace: RequestTrace, ready: Int64, address: [UInt8], user: AuthName?, log: SlowRequestLog) {
        (self.method, self.trace, self.ready, self.address, userName, self.log) = (method, trace, ready, address, user, log)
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
        (summary, response, trace.operation) = (new, nil, nil)
        return new
    }

    private func count(_ operation: Operation, into summary: inout Summary) {
        // Field 2 is `kvs` of a range, `deleted` of a deletion and `succeeded` of a transaction. Field 4 is a range's `count`.
        var (repetitions, second, fourth): (Int, Int64, Int64) = (0, 0, 0)
        var reader = ProtobufReader(response ?? ByteBuffer())
        while let (field, value) = try? reader.next() {
            if field == 2 { (repetitions, second) = (repetitions + 1, value.signed) }
            if field == 4 { fourth = value.signed }
        }
        (summary.requestCount, summary.responseCount) = (0, 0)
        switch operation {
        case .range:
            (summary.keysReturned, summary.responseCount) =
                trace.streamedKeys.map { ($0.sent, $0.total) } ?? (repetitions, Int(fourth))
        case .put: summary.requestCount = 1
        case .delete: summary.responseCount = Int(second)
        case .txn(let txn):
            summary.isTransaction = true
            if response != nil { summary.requestCount = second != 0 ? txn.success.count : txn.failure.count }
        }
    }
}
