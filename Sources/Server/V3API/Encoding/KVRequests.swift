import APICommon
import Algorithms
import EtcdProto
import FoundationEssentials
import MVCC
import NIOCore
import SwiftProtobuf

/// Converts the requests of the KV service into MVCC operations, validating them in etcd's order.
enum KVRequests {
    /// Decodes a range request and its `serializable` flag.
    static func range(_ message: ByteBuffer) throws(V3Error) -> (RangeRequest, isSerializable: Bool) {
        let decoded = try Etcdserverpb_RangeRequest(decoding: message)
        return (try range(decoded), decoded.serializable)
    }

    static func put(_ message: ByteBuffer) throws(V3Error) -> PutRequest {
        try put(Etcdserverpb_PutRequest(decoding: message))
    }

    static func delete(_ message: ByteBuffer) throws(V3Error) -> DeleteRequest {
        try delete(Etcdserverpb_DeleteRangeRequest(decoding: message))
    }

    fileprivate static func range(_ message: Etcdserverpb_RangeRequest) throws(V3Error) -> RangeRequest {
        if message.key.isEmpty { throw .keyEmpty }
        guard let order = UInt8(exactly: message.sortOrder.rawValue).flatMap(RangeRequest.Order.init),
            let target = UInt8(exactly: message.sortTarget.rawValue).flatMap(RangeRequest.Target.init)
        else { throw .sortInvalid }
        var request = RangeRequest(KeyRange(key: message.key.copiedBytes, rangeEnd: message.rangeEnd.copiedBytes))
        request.limit = max(0, message.limit)
        request.revision = max(0, message.revision)
        request.isKeysOnly = message.keysOnly
        request.isCountOnly = message.countOnly
        request.minModified = message.minModRevision
        request.maxModified = message.maxModRevision
        request.minCreated = message.minCreateRevision
        request.maxCreated = message.maxCreateRevision
        request.target = target
        // Ascending key order needs no sorting; any other order does.
        request.order = target == .key ? (order == .ascending ? .none : order) : (order == .none ? .ascending : order)
        return request
    }

    fileprivate static func put(_ message: Etcdserverpb_PutRequest) throws(V3Error) -> PutRequest {
        if message.key.isEmpty { throw .keyEmpty }
        if message.ignoreValue, !message.value.isEmpty { throw .valueProvided }
        if message.ignoreLease, message.lease != 0 { throw .leaseProvided }
        var request = PutRequest(key: message.key.copiedBytes, value: message.value.copiedBytes)
        request.lease = message.lease
        request.wantsPrevious = message.prevKv
        request.keepsValue = message.ignoreValue
        request.keepsLease = message.ignoreLease
        return request
    }

    fileprivate static func delete(_ message: Etcdserverpb_DeleteRangeRequest) throws(V3Error) -> DeleteRequest {
        if message.key.isEmpty { throw .keyEmpty }
        var request = DeleteRequest(KeyRange(key: message.key.copiedBytes, rangeEnd: message.rangeEnd.copiedBytes))
        request.wantsPrevious = message.prevKv
        return request
    }

    /// The operand of another target than the chosen one is ignored, and that of the chosen one then reads as zero.
    fileprivate static func compare(_ message: Etcdserverpb_Compare) throws(V3Error) -> Compare {
        if message.key.isEmpty { throw .keyEmpty }
        let subject: Compare.Subject
        switch message.target {
        case .version: subject = .version(message.version)
        case .create: subject = .created(message.createRevision)
        case .mod: subject = .modified(message.modRevision)
        case .value: subject = .value(message.value.copiedBytes)
        case .lease: subject = .lease(message.lease)
        case .UNRECOGNIZED: throw .malformed
        }
        guard let relation = UInt8(exactly: message.result.rawValue).flatMap(Compare.Relation.init) else {
            throw .malformed
        }
        return Compare(
            KeyRange(key: message.key.copiedBytes, rangeEnd: message.rangeEnd.copiedBytes), relation, subject)
    }
}

extension Data {
    /// `Array(self)` goes through a generic iterator, which costs several times as much as the copy of a key.
    fileprivate var copiedBytes: [UInt8] { isEmpty ? [] : withUnsafeBytes { [UInt8]($0) } }
}

/// A decoded and validated transaction, with the properties needed before it is executed.
struct TxnRequest {
    private(set) var txn = Txn()
    private(set) var writes = false
    /// Whether it contains a put, which is rejected when the store is out of space.
    private(set) var puts = false
    private(set) var keepsValues = false
    /// The compares and operations on all levels.
    private var elementCount = 0
    private var rangeCount = 0
    private var serializableCount = 0

    /// The nesting limit for transactions.
    private static let maxDepth = 32

    /// Whether the transaction has ranges and all of them are serializable.
    var isSerializable: Bool { rangeCount > 0 && rangeCount == serializableCount }
    /// The approximate memory of its operations, without their keys and values.
    var overheadBytes: Int { 256 * elementCount }

    init(_ message: ByteBuffer, settings: V3Settings) throws(V3Error) {
        guard try TxnOutline(decoding: message).elementCount <= settings.maxTotalTxnOps else {
            throw .tooManyOperations
        }
        txn = try convert(Etcdserverpb_TxnRequest(decoding: message), maxTxnOps: settings.maxTxnOps, depth: 0)
        try TouchedKeys.check(txn.success)
        try TouchedKeys.check(txn.failure)
    }

    private mutating func convert(_ message: Etcdserverpb_TxnRequest, maxTxnOps: Int, depth: Int) throws(V3Error) -> Txn
    {
        let longest = max(message.compare.count, message.success.count, message.failure.count)
        guard longest <= maxTxnOps, depth < Self.maxDepth else { throw .tooManyOperations }
        elementCount += message.compare.count + message.success.count + message.failure.count
        var txn = Txn()
        for compare in message.compare { txn.compares.append(try KVRequests.compare(compare)) }
        // As in etcd, nested transactions get what remains of the limit.
        let rest = maxTxnOps - longest
        for operation in message.success { txn.success.append(try convert(operation, maxTxnOps: rest, depth: depth)) }
        for operation in message.failure { txn.failure.append(try convert(operation, maxTxnOps: rest, depth: depth)) }
        return txn
    }

    private mutating func convert(_ message: Etcdserverpb_RequestOp, maxTxnOps: Int, depth: Int) throws(V3Error)
        -> Operation
    {
        switch message.request {
        case .requestRange(let range):
            rangeCount += 1
            if range.serializable { serializableCount += 1 }
            return .range(try KVRequests.range(range))
        case .requestPut(let put):
            writes = true
            puts = true
            if put.ignoreValue { keepsValues = true }
            return .put(try KVRequests.put(put))
        case .requestDeleteRange(let deletion):
            writes = true
            return .delete(try KVRequests.delete(deletion))
        case .requestTxn(let nested):
            return .txn(try convert(nested, maxTxnOps: maxTxnOps, depth: depth + 1))
        case nil:
            throw .keyNotFound
        }
    }
}

/// Counts the compares and operations of a `TxnRequest`, on all levels. The field numbers are those of kv.proto.
private struct TxnOutline: MessageOutline {
    /// A `RequestOp`.
    private struct Element: MessageOutline {
        var nested: TxnOutline?

        mutating func decodeMessage<D: SwiftProtobuf.Decoder>(decoder: inout D) throws {
            while let field = try decoder.nextFieldNumber() {
                guard field == 4 else { continue }
                // No encoder repeats the field, and merging each repetition would copy all the earlier ones.
                guard nested == nil else { throw BinaryDecodingError.malformedProtobuf }
                try decoder.decodeSingularMessageField(value: &nested)
            }
        }
    }

    var elementCount = 0

    mutating func decodeMessage<D: SwiftProtobuf.Decoder>(decoder: inout D) throws {
        while let field = try decoder.nextFieldNumber() {
            var element: Element?
            if field == 2 || field == 3 { try decoder.decodeSingularMessageField(value: &element) }
            elementCount += 1 + (element?.nested?.elementCount ?? 0)
        }
    }
}

/// The keys that one branch of a transaction puts and deletes. No key may be put twice, or both put and deleted, unless
/// the two are in mutually exclusive branches or the deleted range is open-ended.
private struct TouchedKeys {
    private var puts: Set<[UInt8]> = []
    private var deletes = DeletedRanges()

    /// Follows etcd's order, which determines what is rejected: this level's deletions, nested transactions, then this
    /// level's puts.
    init(_ operations: [Operation]) throws(V3Error) {
        for case .delete(let request) in operations { deletes.insert(request.range) }
        for case .txn(let txn) in operations {
            let success = try TouchedKeys(txn.success)
            let failure = try TouchedKeys(txn.failure)
            for key in success.puts { try put(key) }
            for key in failure.puts where !success.puts.contains(key) { try put(key) }
            deletes.formUnion(success.deletes)
            deletes.formUnion(failure.deletes)
        }
        for case .put(let request) in operations { try put(request.key) }
    }

    static func check(_ branch: [Operation]) throws(V3Error) {
        // A sole operation has nothing to conflict with, unless it contains others.
        if branch.count < 2, !branch.contains(where: { if case .txn = $0 { true } else { false } }) { return }
        _ = try TouchedKeys(branch)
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
        ranges = merged
        isSorted = true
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
    /// The entry point for fuzzing the KV requests without a connection, which is many times faster.
    package init?(protobuf message: ByteBuffer) {
        guard let request = try? TxnRequest(message, settings: V3Settings()) else { return nil }
        self = request.txn
    }
}
