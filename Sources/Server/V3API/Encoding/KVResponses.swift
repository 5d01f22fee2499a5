import MVCC
import NIOCore

/// The header of every response (etcd's `ResponseHeader`).
struct V3Header: Equatable {
    var cluster: UInt64 = 0
    var member: UInt64 = 0
    /// The store's revision at the time of the response; 0 if the method does not involve the store.
    var revision: Int64 = 0
    var term: UInt64 = 0

    /// The header of an operation inside a transaction.
    static func inner(_ revision: Int64) -> V3Header { V3Header(revision: revision) }

    fileprivate var bytes: Int {
        ProtobufSize.field(cluster) + ProtobufSize.field(member) + ProtobufSize.field(revision)
            + ProtobufSize.field(term)
    }

    /// The encoded size as field 1 of a response.
    var fieldBytes: Int { ProtobufSize.message(bytes) }
}

extension BorrowedKeyValue {
    fileprivate var encodedBytes: Int {
        ProtobufSize.field(key) + ProtobufSize.field(created) + ProtobufSize.field(modified)
            + ProtobufSize.field(version)
            + ProtobufSize.field(value) + ProtobufSize.field(lease)
    }
}

extension KeyValue {
    var encodedBytes: Int {
        var bytes = 0
        visitBorrowed { bytes = $0.encodedBytes }
        return bytes
    }
}

/// Hand-written encoders for `RangeResponse`, `PutResponse`, `DeleteRangeResponse` and `TxnResponse`. These are the
/// most frequent responses, and building a SwiftProtobuf message for each key costs as much as reading the key.
extension OperationResult {
    /// - Parameter header: Carries the revision after the whole request.
    func encoded(_ header: V3Header) -> ByteBuffer? {
        let before = hasChanges ? header.revision - 1 : header.revision
        var hasChanged = false
        // The sizing pass tracks `hasChanged` separately, because nested headers' revisions depend on the preceding
        // operations.
        let size = bytes(header, before: before, &hasChanged)
        guard size <= Int32.max else { return nil }
        var buffer = ByteBufferAllocator().buffer(capacity: size)
        hasChanged = false
        write(into: &buffer, header, before: before, &hasChanged)
        return buffer
    }

    private var hasChanges: Bool {
        switch self {
        case .range: false
        case .put: true
        case .deleted(let count, _): count > 0
        case .txn(_, let results): results.contains { $0.hasChanges }
        }
    }

    /// The header of a nested operation, with the revision at that point. That of a nested transaction is empty.
    private func innerHeader(before: Int64, _ hasChanged: inout Bool) -> V3Header {
        switch self {
        case .put: hasChanged = true
        case .deleted(let count, _): if count > 0 { hasChanged = true }
        case .txn: return V3Header()
        case .range: break
        }
        return .inner(hasChanged ? before + 1 : before)
    }

    /// The field number in `ResponseOp`.
    private var field: UInt8 {
        switch self {
        case .range: Field.ResponseOp.range
        case .put: Field.ResponseOp.put
        case .deleted: Field.ResponseOp.deleteRange
        case .txn: Field.ResponseOp.txn
        }
    }

    private func bytes(_ header: V3Header, before: Int64, _ hasChanged: inout Bool) -> Int {
        var bytes = header.fieldBytes
        switch self {
        case .range(let result):
            result.keyValues.forEachBorrowed { bytes += ProtobufSize.message($0.encodedBytes) }
            return bytes + ProtobufSize.field(result.hasMore) + ProtobufSize.field(result.count)
        case .put(let previous): return bytes + (previous.map { ProtobufSize.message($0.encodedBytes) } ?? 0)
        case .deleted(let count, let previous):
            for state in previous { bytes += ProtobufSize.message(state.encodedBytes) }
            return bytes + ProtobufSize.field(count)
        case .txn(let succeeded, let results):
            bytes += ProtobufSize.field(succeeded)
            for result in results {
                let inner = result.innerHeader(before: before, &hasChanged)
                bytes += ProtobufSize.message(ProtobufSize.message(result.bytes(inner, before: before, &hasChanged)))
            }
            return bytes
        }
    }

    private func write(into buffer: inout ByteBuffer, _ header: V3Header, before: Int64, _ hasChanged: inout Bool) {
        buffer.writeHeader(header)
        switch self {
        case .range(let result): buffer.writeRange(result, isLast: true)
        case .put(let previous): if let previous { buffer.writeKeyValue(Field.PutResponse.prevKV, previous) }
        case .deleted(let count, let previous):
            buffer.writeField(Field.DeleteRangeResponse.deleted, count)
            for state in previous { buffer.writeKeyValue(Field.DeleteRangeResponse.prevKVs, state) }
        case .txn(let succeeded, let results):
            buffer.writeField(Field.TxnResponse.succeeded, succeeded)
            for result in results {
                let inner = result.innerHeader(before: before, &hasChanged)
                var sized = hasChanged
                let length = result.bytes(inner, before: before, &sized)
                buffer.writeMessageHead(Field.TxnResponse.responses, bytes: ProtobufSize.message(length))
                buffer.writeMessageHead(result.field, bytes: length)
                result.write(into: &buffer, inner, before: before, &hasChanged)
            }
        }
    }
}

extension ByteBuffer {
    /// Creates a response that contains only the header.
    init(header: V3Header) {
        self = ByteBufferAllocator().buffer(capacity: header.fieldBytes)
        writeHeader(header)
    }

    /// Writes the header as field 1 of a response.
    mutating func writeHeader(_ header: V3Header) {
        writeWithOutputRawSpan(minimumWritableBytes: header.fieldBytes) { out in
            out.append(messageHead: Field.Response.header, bytes: header.bytes)
            out.append(field: Field.ResponseHeader.clusterID, header.cluster)
            out.append(field: Field.ResponseHeader.memberID, header.member)
            out.append(field: Field.ResponseHeader.revision, header.revision)
            out.append(field: Field.ResponseHeader.raftTerm, header.term)
        }
    }

    /// Writes fields of a `RangeResponse`.
    mutating func writeRange(_ result: RangeResult, isLast: Bool) {
        result.keyValues.forEachBorrowed { writeKeyValue(Field.RangeResponse.kvs, $0) }
        guard isLast else { return }
        writeField(Field.RangeResponse.more, result.hasMore)
        writeField(Field.RangeResponse.count, result.count)
    }

    mutating func writeKeyValue(_ field: UInt8, _ state: KeyValue) { state.visitBorrowed { writeKeyValue(field, $0) } }

    private mutating func writeKeyValue(_ field: UInt8, _ state: BorrowedKeyValue) {
        let bytes = state.encodedBytes
        writeWithOutputRawSpan(minimumWritableBytes: ProtobufSize.message(bytes)) { out in
            out.append(messageHead: field, bytes: bytes)
            out.append(field: Field.KeyValue.key, state.key)
            out.append(field: Field.KeyValue.createRevision, state.created)
            out.append(field: Field.KeyValue.modRevision, state.modified)
            out.append(field: Field.KeyValue.version, state.version)
            out.append(field: Field.KeyValue.value, state.value)
            out.append(field: Field.KeyValue.lease, state.lease)
        }
    }
}
