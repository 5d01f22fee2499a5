import APICommon
import Algorithms
import MVCC
import NIOCore

/// Decodes KV requests from protobuf directly into MVCC operations, validating them in etcd's order.
enum KVRequests {
    /// Decodes a range request and its `serializable` flag.
    static func range(_ message: ByteBuffer) throws(V3Error) -> (RangeRequest, isSerializable: Bool) {
        var (key, end): ([UInt8], [UInt8]) = ([], [])
        var request = RangeRequest(KeyRange([]))
        var (order, target): (Int64, Int64) = (0, 0)
        var isSerializable = false
        var reader = ProtobufReader(message)
        while let (field, value) = try reader.next() {
            switch field {
            case 1: key = value.array
            case 2: end = value.array
            case 3: request.limit = max(0, value.signed)
            case 4: request.revision = max(0, value.signed)
            case 5: order = value.signed
            case 6: target = value.signed
            case 7: isSerializable = value.isTrue
            case 8: request.isKeysOnly = value.isTrue
            case 9: request.isCountOnly = value.isTrue
            case 10: request.minModified = value.signed
            case 11: request.maxModified = value.signed
            case 12: request.minCreated = value.signed
            case 13: request.maxCreated = value.signed
            default: break
            }
        }
        if key.isEmpty { throw .keyEmpty }
        guard let order = UInt8(exactly: order).flatMap(RangeRequest.Order.init),
            let target = UInt8(exactly: target).flatMap(RangeRequest.Target.init)
        else { throw .sortInvalid }
        request.range = KeyRange(key: key, rangeEnd: end)
        request.target = target
        // Ascending key order needs no sorting; any other order does.
        request.order = target == .key ? (order == .ascending ? .none : order) : (order == .none ? .ascending : order)
        return (request, isSerializable)
    }

    static func put(_ message: ByteBuffer) throws(V3Error) -> PutRequest {
        var request = PutRequest(key: [], value: [])
        var reader = ProtobufReader(message)
        while let (field, value) = try reader.next() {
            switch field {
            case 1: request.key = value.array
            case 2: request.value = value.array
            case 3: request.lease = value.signed
            case 4: request.wantsPrevious = value.isTrue
            case 5: request.keepsValue = value.isTrue
            case 6: request.keepsLease = value.isTrue
            default: break
            }
        }
        if request.key.isEmpty { throw .keyEmpty }
        if request.keepsValue, !request.value.isEmpty { throw .valueProvided }
        if request.keepsLease, request.lease != 0 { throw .leaseProvided }
        return request
    }

    static func delete(_ message: ByteBuffer) throws(V3Error) -> DeleteRequest {
        var (key, end): ([UInt8], [UInt8]) = ([], [])
        var wantsPrevious = false
        var reader = ProtobufReader(message)
        while let (field, value) = try reader.next() {
            switch field {
            case 1: key = value.array
            case 2: end = value.array
            case 3: wantsPrevious = value.isTrue
            default: break
            }
        }
        if key.isEmpty { throw .keyEmpty }
        var request = DeleteRequest(KeyRange(key: key, rangeEnd: end))
        request.wantsPrevious = wantsPrevious
        return request
    }
}

/// A decoded and validated transaction, with the properties needed before it is executed.
struct TxnRequest {
    private(set) var txn: Txn
    /// Whether the transaction has ranges and all of them are serializable.
    private(set) var isSerializable: Bool
    private(set) var writes: Bool
    /// Whether it contains a put, which is rejected when the store is out of space.
    private(set) var puts: Bool
    private(set) var keepsValues: Bool
    /// The approximate memory of its operations, without their keys and values.
    let overheadBytes: Int

    /// The nesting limit for transactions.
    private static let maxDepth = 32

    init(_ message: ByteBuffer, settings: V3Settings) throws(V3Error) {
        var summary = Summary(operationsLeft: settings.maxTotalTxnOps)
        txn = try Self.read(message, maxTxnOps: settings.maxTxnOps, depth: 0, &summary)
        // A small range is deleted in memory, so nesting must not allow more of them than two plain branches can have.
        guard (summary.rangeDeletes + 1) / 2 <= settings.maxTxnOps else { throw .tooManyOperations }
        _ = try TouchedKeys(txn.success)
        _ = try TouchedKeys(txn.failure)
        (writes, puts, keepsValues) = (summary.writes, summary.puts, summary.keepsValues)
        overheadBytes = 256 * (settings.maxTotalTxnOps - summary.operationsLeft)
        isSerializable = summary.ranges > 0 && summary.ranges == summary.serializable
    }

    private struct Summary {
        var operationsLeft: Int
        var ranges = 0
        var rangeDeletes = 0
        var serializable = 0
        var writes = false
        var puts = false
        var keepsValues = false
    }

    private static func read(_ message: ByteBuffer, maxTxnOps: Int, depth: Int, _ summary: inout Summary) throws(V3Error) -> Txn {
        var (compares, success, failure): ([ByteBuffer], [ByteBuffer], [ByteBuffer]) = ([], [], [])
        var reader = ProtobufReader(message)
        while let (field, value) = try reader.next() {
            switch field {
            case 1: compares.append(value.message)
            case 2: success.append(value.message)
            case 3: failure.append(value.message)
            default: break
            }
            if compares.count + success.count + failure.count > summary.operationsLeft { throw .tooManyOperations }
        }
        let longest = max(compares.count, success.count, failure.count)
        summary.operationsLeft -= compares.count + success.count + failure.count
        guard longest <= maxTxnOps, depth < maxDepth else { throw .tooManyOperations }
        var txn = Txn()
        for compare in compares { txn.compares.append(try Self.compare(compare)) }
        // As in etcd, nested transactions get what remains of the limit.
        let rest = maxTxnOps - longest
        for operation in success { txn.success.append(try Self.operation(operation, maxTxnOps: rest, depth: depth, &summary)) }
        for operation in failure { txn.failure.append(try Self.operation(operation, maxTxnOps: rest, depth: depth, &summary)) }
        return txn
    }

    private static func operation(_ message: ByteBuffer, maxTxnOps: Int, depth: Int, _ summary: inout Summary) throws(V3Error)
        -> Operation
    {
        var chosen: (field: UInt64, message: ByteBuffer)?
        var reader = ProtobufReader(message)
        while let (field, value) = try reader.next() { if 1...4 ~= field { chosen = (field, value.message) } }
        switch chosen {
        case (1, let message)?:
            let (request, isSerializable) = try KVRequests.range(message)
            summary.ranges += 1
            if isSerializable { summary.serializable += 1 }
            return .range(request)
        case (2, let message)?:
            (summary.writes, summary.puts) = (true, true)
            let request = try KVRequests.put(message)
            if request.keepsValue { summary.keepsValues = true }
            return .put(request)
        case (3, let message)?:
            summary.writes = true
            let request = try KVRequests.delete(message)
            if request.range.end != .single { summary.rangeDeletes += 1 }
            return .delete(request)
        case (4, let message)?: return .txn(try read(message, maxTxnOps: maxTxnOps, depth: depth + 1, &summary))
        default: throw .keyNotFound
        }
    }

    private static func compare(_ message: ByteBuffer) throws(V3Error) -> Compare {
        var (relation, target): (Int64, Int64) = (0, 0)
        var (key, end): ([UInt8], [UInt8]) = ([], [])
        var union: (field: UInt64, value: ProtobufReader.Payload)?
        var reader = ProtobufReader(message)
        while let (field, value) = try reader.next() {
            switch field {
            case 1: relation = value.signed
            case 2: target = value.signed
            case 3: key = value.array
            case 4...8: union = (field, value)
            case 64: end = value.array
            default: break
            }
        }
        if key.isEmpty { throw .keyEmpty }
        // Fields 4 to 8 hold the operands of targets 0 to 4. An operand of another target is ignored.
        let value = union.flatMap { Int64(exactly: $0.field - 4) == target ? $0.value : nil }
        let number = value?.signed ?? 0
        let subject: Compare.Subject
        switch target {
        case 0: subject = .version(number)
        case 1: subject = .created(number)
        case 2: subject = .modified(number)
        case 3: subject = .value(value?.array ?? [])
        case 4: subject = .lease(number)
        default: throw .malformed
        }
        guard let relation = UInt8(exactly: relation).flatMap(Compare.Relation.init) else { throw .malformed }
        return Compare(KeyRange(key: key, rangeEnd: end), relation, subject)
    }
}

/// The keys that one branch of a transaction puts and deletes. No key may be put twice, or both put and deleted, unless the two
/// are in mutually exclusive branches or the deleted range is open-ended.
private struct TouchedKeys {
    private var puts: Set<[UInt8]> = []
    private var deletes = DeletedRanges()

    /// Follows etcd's order, which determines what is rejected: this level's deletions, nested transactions, then this level's
    /// puts.
    init(_ operations: [Operation]) throws(V3Error) {
        for case .delete(let request) in operations { deletes.insert(request.range) }
        for case .txn(let txn) in operations {
            let (success, failure) = (try TouchedKeys(txn.success), try TouchedKeys(txn.failure))
            for key in success.puts { try put(key) }
            for key in failure.puts where !success.puts.contains(key) { try put(key) }
            deletes.formUnion(success.deletes)
            deletes.formUnion(failure.deletes)
        }
        for case .put(let request) in operations { try put(request.key) }
    }

    private mutating func put(_ key: [UInt8]) throws(V3Error) {
        guard !deletes.contains(key), puts.insert(key).inserted else { throw .duplicateKey }
    }
}

/// A set of key ranges that is queried often and rarely changed.
private struct DeletedRanges {
    /// Sorted and disjoint if `isSorted`.
    private var ranges: [KeyRange] = []
    private var isSorted = true

    mutating func insert(_ range: KeyRange) {
        switch range.end {
        case .single: break
        case .before(let end): if !range.start.lexicographicallyPrecedes(end) { return }
        // etcd ignores open-ended ranges here, so one transaction can clear and refill the store.
        case .open: return
        }
        ranges.append(range)
        isSorted = ranges.count == 1
    }

    mutating func formUnion(_ other: DeletedRanges) {
        if other.ranges.isEmpty { return }
        ranges += other.ranges
        isSorted = false
    }

    mutating func contains(_ key: [UInt8]) -> Bool {
        if !isSorted { sortAndMerge() }
        let next = ranges.partitioningIndex { key.lexicographicallyPrecedes($0.start) }
        return next > 0 && ranges[next - 1].contains(key)
    }

    private mutating func sortAndMerge() {
        var merged: [KeyRange] = []
        for range in ranges.sorted(by: { $0.start.lexicographicallyPrecedes($1.start) }) {
            guard let last = merged.last, last.contains(range.start) else {
                merged.append(range)
                continue
            }
            merged[merged.count - 1].end = Self.unionEnd(last, range)
        }
        (ranges, isSorted) = (merged, true)
    }

    /// The end of the union of two ranges, where the second starts within the first.
    private static func unionEnd(_ first: KeyRange, _ second: KeyRange) -> KeyRange.End {
        switch (first.end, second.end) {
        case (.before(let one), .before(let other)): .before(one.lexicographicallyPrecedes(other) ? other : one)
        case (.single, let end), (let end, _): end
        }
    }
}

extension Txn {
    /// Decodes and validates a `TxnRequest` as the KV service does; nil if the service would reject it.
    ///
    /// The entry point for fuzzing the hand-written decoders without a connection, which is many times faster.
    package init?(protobuf message: ByteBuffer) {
        guard let request = try? TxnRequest(message, settings: V3Settings()) else { return nil }
        self = request.txn
    }
}
