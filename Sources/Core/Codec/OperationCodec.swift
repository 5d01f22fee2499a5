import MVCC

/// Encodes the parts of a v3 operation that are not in the entry's `path` and `value` fields.
///
///     key, value   a varint: 0 for the entry's own field, otherwise the length plus one, followed by the bytes
///     range        key, a byte (0: single key, 1: open-ended, 2: bounded), then for 2 the end as a string
///     flags        a byte that says which fields follow
///     number       the bit pattern as a varint
///
/// A put is key, value, flags. A delete and a range request are each range, flags. A transaction is three
/// length-prefixed lists: the compares and the operations of both branches. Each operation is prefixed by its kind.
struct OperationWriter {
    private var writer = ByteWriter()
    /// The contents of the entry's `path` and `value` fields.
    private let key: [UInt8]
    private let value: [UInt8]

    init(key: [UInt8], value: [UInt8]) {
        self.key = key
        self.value = value
    }

    var bytes: [UInt8] { writer.bytes }

    /// Writes the options of a top-level put, or nothing if it has none.
    mutating func writeRest(of request: PutRequest) { if PutFlags(request).rawValue != 0 { writeFlags(of: request) } }

    private mutating func writeFlags(of request: PutRequest) {
        writer.write(PutFlags(request).rawValue)
        if request.lease != 0 { writer.write(UInt64(bitPattern: request.lease)) }
    }

    mutating func write(_ request: DeleteRequest) {
        write(request.range)
        writer.write(request.wantsPrevious)
    }

    mutating func write(_ request: RangeRequest) {
        write(request.range)
        let flags = RangeFlags(request)
        writer.write(flags.rawValue)
        if flags.contains(.limit) { write(request.limit) }
        if flags.contains(.revision) { write(request.revision) }
        if flags.contains(.order) {
            writer.write(request.order.rawValue)
            writer.write(request.target.rawValue)
        }
        if flags.contains(.bounds) {
            for bound in [request.minModified, request.maxModified, request.minCreated, request.maxCreated] {
                write(bound)
            }
        }
    }

    mutating func write(_ txn: Txn) {
        writer.writeVarint(UInt64(txn.compares.count))
        for compare in txn.compares {
            write(compare.range)
            writer.write(compare.relation.rawValue)
            switch compare.subject {
            case .version(let number): write(SubjectKind.version, number)
            case .created(let number): write(SubjectKind.created, number)
            case .modified(let number): write(SubjectKind.modified, number)
            case .lease(let number): write(SubjectKind.lease, number)
            case .value(let bytes):
                writer.write(SubjectKind.value.rawValue)
                write(bytes, unless: value)
            }
        }
        for branch in [txn.success, txn.failure] {
            writer.writeVarint(UInt64(branch.count))
            for operation in branch { write(operation) }
        }
    }

    private mutating func write(_ operation: Operation) {
        switch operation {
        case .put(let request):
            writer.write(MVCCCodec.Kind.put.rawValue)
            write(request.key, unless: key)
            write(request.value, unless: value)
            writeFlags(of: request)
        case .delete(let request):
            writer.write(MVCCCodec.Kind.delete.rawValue)
            write(request)
        case .range(let request):
            writer.write(MVCCCodec.Kind.range.rawValue)
            write(request)
        case .txn(let txn):
            writer.write(MVCCCodec.Kind.txn.rawValue)
            write(txn)
        }
    }

    private mutating func write(_ range: KeyRange) {
        write(range.start, unless: key)
        switch range.end {
        case .single: writer.write(UInt8(0))
        case .open: writer.write(UInt8(1))
        case .before(let end):
            writer.write(UInt8(2))
            writer.write(end)
        }
    }

    private mutating func write(_ kind: SubjectKind, _ number: Int64) {
        writer.write(kind.rawValue)
        write(number)
    }

    private mutating func write(_ number: Int64) { writer.writeVarint(UInt64(bitPattern: number)) }

    private mutating func write(_ bytes: [UInt8], unless primary: [UInt8]) {
        if bytes == primary { return writer.writeVarint(0) }
        writer.writeVarint(UInt64(bytes.count) + 1)
        writer.append(bytes)
    }
}

/// Decodes the output of `OperationWriter`. The input is untrusted, and anything malformed returns nil.
struct OperationReader {
    private var reader: ByteReader
    private let key: [UInt8]
    private let value: [UInt8]
    private var partsLeft = MVCCCodec.maxParts
    private let size: Int
    /// Unless nil, collects `MVCCCodec.valueRanges`.
    var valueRanges: [[UInt8]: [Range<Int>]]?

    init(_ payload: EntryPayload) {
        reader = ByteReader(payload.options)
        key = payload.path
        value = payload.value
        size = payload.options.count
    }

    var isAtEnd: Bool { reader.isAtEnd }

    mutating func readRest(of request: PutRequest) -> PutRequest? {
        guard let flags = reader.readByte().map(PutFlags.init(rawValue:)), flags.isSubset(of: .all) else { return nil }
        var request = request
        request.wantsPrevious = flags.contains(.wantsPrevious)
        request.keepsValue = flags.contains(.keepsValue)
        request.keepsLease = flags.contains(.keepsLease)
        if flags.contains(.lease) {
            guard let lease = reader.readWord() else { return nil }
            request.lease = Int64(bitPattern: lease)
        }
        return request
    }

    mutating func readDelete() -> DeleteRequest? {
        guard let range = readKeyRange(), let wantsPrevious = reader.readBool() else { return nil }
        var request = DeleteRequest(range)
        request.wantsPrevious = wantsPrevious
        return request
    }

    mutating func readRange() -> RangeRequest? {
        guard let range = readKeyRange(), let flags = reader.readByte().map(RangeFlags.init(rawValue:)),
            flags.isSubset(of: .all)
        else { return nil }
        var request = RangeRequest(range)
        request.isKeysOnly = flags.contains(.keysOnly)
        request.isCountOnly = flags.contains(.countOnly)
        if flags.contains(.limit) {
            guard let limit = readNumber() else { return nil }
            request.limit = limit
        }
        if flags.contains(.revision) {
            guard let revision = readNumber() else { return nil }
            request.revision = revision
        }
        if flags.contains(.order) {
            guard let order = reader.readByte().flatMap(RangeRequest.Order.init(rawValue:)),
                let target = reader.readByte().flatMap(RangeRequest.Target.init(rawValue:))
            else { return nil }
            request.order = order
            request.target = target
        }
        if flags.contains(.bounds) {
            guard let minModified = readNumber(), let maxModified = readNumber(), let minCreated = readNumber(),
                let maxCreated = readNumber()
            else { return nil }
            request.minModified = minModified
            request.maxModified = maxModified
            request.minCreated = minCreated
            request.maxCreated = maxCreated
        }
        return request
    }

    /// - Parameter depth: 1 for the outermost transaction.
    mutating func readTxn(depth: Int) -> Txn? {
        guard depth <= MVCCCodec.maxDepth, let compares = readCount() else { return nil }
        var txn = Txn()
        for _ in 0..<compares {
            guard let compare = readCompare() else { return nil }
            txn.compares.append(compare)
        }
        guard let success = readBranch(depth: depth), let failure = readBranch(depth: depth) else { return nil }
        txn.success = success
        txn.failure = failure
        return txn
    }

    private mutating func readBranch(depth: Int) -> [Operation]? {
        guard let count = readCount() else { return nil }
        var operations: [Operation] = []
        for _ in 0..<count {
            guard let operation = readOperation(depth: depth) else { return nil }
            operations.append(operation)
        }
        return operations
    }

    private mutating func readOperation(depth: Int) -> Operation? {
        switch reader.readByte().flatMap(MVCCCodec.Kind.init(rawValue:)) {
        case .put:
            guard let key = read(or: key), let value = read(or: value) else { return nil }
            if valueRanges != nil, value != self.value {
                let end = size - reader.remaining
                valueRanges?[key, default: []].append(end - value.count..<end)
            }
            return readRest(of: PutRequest(key: key, value: value)).map { .put($0) }
        case .delete: return readDelete().map { .delete($0) }
        case .range: return readRange().map { .range($0) }
        case .txn: return readTxn(depth: depth + 1).map { .txn($0) }
        case .compact, .grant, .revoke, .expire, .checkpoint, .forget, nil: return nil
        }
    }

    private mutating func readCompare() -> Compare? {
        guard let range = readKeyRange(), let relation = reader.readByte().flatMap(Compare.Relation.init(rawValue:)),
            let kind = reader.readByte().flatMap(SubjectKind.init(rawValue:))
        else { return nil }
        let subject: Compare.Subject?
        switch kind {
        case .version: subject = readNumber().map { .version($0) }
        case .created: subject = readNumber().map { .created($0) }
        case .modified: subject = readNumber().map { .modified($0) }
        case .lease: subject = readNumber().map { .lease($0) }
        case .value: subject = read(or: value).map { .value($0) }
        }
        return subject.map { Compare(range, relation, $0) }
    }

    private mutating func readKeyRange() -> KeyRange? {
        guard let start = read(or: key) else { return nil }
        switch reader.readByte() {
        case 0: return KeyRange(start)
        case 1: return KeyRange(start, .open)
        case 2: return reader.readString().map { KeyRange(start, .before($0)) }
        default: return nil
        }
    }

    /// Reads the length of a list whose elements take at least one byte each.
    private mutating func readCount() -> Int? {
        guard let count = reader.readVarint(), count <= UInt64(min(partsLeft, reader.remaining)) else { return nil }
        partsLeft -= Int(count)
        return Int(count)
    }

    private mutating func readNumber() -> Int64? { reader.readVarint().map { Int64(bitPattern: $0) } }

    private mutating func read(or primary: [UInt8]) -> [UInt8]? {
        guard let count = reader.readVarint() else { return nil }
        return count == 0 ? primary : reader.readBytes(count - 1)
    }
}

/// The raw values are stored; never renumber.
private enum SubjectKind: UInt8 { case version, created, modified, lease, value }

private struct PutFlags: OptionSet {
    let rawValue: UInt8

    static let wantsPrevious = PutFlags(rawValue: 1)
    static let keepsValue = PutFlags(rawValue: 2)
    static let keepsLease = PutFlags(rawValue: 4)
    static let lease = PutFlags(rawValue: 8)
    static let all = PutFlags(rawValue: 15)

    init(rawValue: UInt8) { self.rawValue = rawValue }

    init(_ request: PutRequest) {
        self = []
        if request.wantsPrevious { insert(.wantsPrevious) }
        if request.keepsValue { insert(.keepsValue) }
        if request.keepsLease { insert(.keepsLease) }
        if request.lease != 0 { insert(.lease) }
    }
}

private struct RangeFlags: OptionSet {
    let rawValue: UInt8

    static let keysOnly = RangeFlags(rawValue: 1)
    static let countOnly = RangeFlags(rawValue: 2)
    static let limit = RangeFlags(rawValue: 4)
    static let revision = RangeFlags(rawValue: 8)
    static let order = RangeFlags(rawValue: 16)
    static let bounds = RangeFlags(rawValue: 32)
    static let all = RangeFlags(rawValue: 63)

    init(rawValue: UInt8) { self.rawValue = rawValue }

    init(_ request: RangeRequest) {
        self = []
        if request.isKeysOnly { insert(.keysOnly) }
        if request.isCountOnly { insert(.countOnly) }
        if request.limit != 0 { insert(.limit) }
        if request.revision != 0 { insert(.revision) }
        if request.order != .none || request.target != .key { insert(.order) }
        if request.minModified != 0 || request.maxModified != 0 || request.minCreated != 0 || request.maxCreated != 0 {
            insert(.bounds)
        }
    }
}
