import MVCC
import TestDoubles

typealias MemoryStore = MVCCStore<MemoryMVCCTable>

func bytes(_ text: String) -> [UInt8] { Array(text.utf8) }

extension KeyRange {
    init(_ key: String, to end: String? = nil) { self.init(key: Array(key.utf8), rangeEnd: Array((end ?? "").utf8)) }

    /// The range of all keys with this prefix.
    init(prefix: String) {
        var end = Array(prefix.utf8)
        end[end.count - 1] += 1
        self.init(Array(prefix.utf8), .before(end))
    }
}

extension Operation {
    static func put(_ key: String, _ value: String = "", lease: Int64 = 0) -> Operation {
        var request = PutRequest(key: bytes(key), value: bytes(value))
        request.lease = lease
        return .put(request)
    }

    static func delete(_ key: String, to end: String? = nil) -> Operation {
        .delete(DeleteRequest(KeyRange(key, to: end)))
    }

    static func range(_ range: KeyRange, _ change: (inout RangeRequest) -> Void = { _ in }) -> Operation {
        var request = RangeRequest(range)
        change(&request)
        return .range(request)
    }
}

extension MemoryStore {
    init() { self.init(table: MemoryMVCCTable()) }

    @discardableResult
    mutating func run(_ operation: Operation) -> Result<OperationResult, MVCCError> {
        apply(.operation(operation)).outcome.map { outcome in
            if case .operation(let result) = outcome { result } else { .txn(succeeded: false, []) }
        }
    }

    func find(_ range: KeyRange, _ change: (inout RangeRequest) -> Void = { _ in }) -> RangeResult? {
        guard case .success(.range(let result)) = read(.range(range, change)) else { return nil }
        return result
    }

    /// The result of a range as `key=value` strings.
    func list(_ range: KeyRange, _ change: (inout RangeRequest) -> Void = { _ in }) -> [String]? {
        find(range, change)?.keyValues.map { String(decoding: $0.key + bytes("=") + $0.value, as: UTF8.self) }
    }
}
