import ClientAPI
import Codec
import EtcdProto
import MVCC
import NIOCore
import SwiftProtobuf
import TestDoubles

extension FuzzTarget {
    /// Input: a `TxnRequest`, which can contain every request of the KV service.
    ///
    /// An accepted request must mean what the generated message says, must survive the entry codec, and is applied.
    static let transaction = FuzzTarget(name: "txn") {
        try ExampleCall.all.prefix(4).enumerated().map { index, call in
            let field = ["request_range", "request_put", "request_delete_range", "request_txn"][index]
            let json = index == 3 ? call.json : #"{"success":[{"\#(field)":\#(call.json)}]}"#
            return try Etcdserverpb_TxnRequest(jsonString: json).serializedBytes()
        }
    } run: { input in
        guard let txn = Txn(protobuf: ByteBuffer(bytes: input)) else { return false }
        let generated = try Etcdserverpb_TxnRequest(serializedBytes: input)
        precondition(matches(txn, generated), "\(generated) was decoded as \(txn)")
        let payload = MVCCCodec.encode(.operation(.txn(txn)), time: 0, client: [], request: 0)
        precondition(MVCCCodec.decode(payload) == .operation(.txn(txn)), "the entry does not decode to \(txn)")
        var store = MVCCStore(table: MemoryMVCCTable())
        _ = store.apply(.grant(lease: 7, seconds: 60))
        for key in ["a", "b", "a"] { _ = store.apply(.operation(.put(PutRequest(key: bytes(key), value: bytes("v"))))) }
        _ = store.apply(.operation(.txn(txn)))
        return true
    }
}

private func matches(_ txn: Txn, _ message: Etcdserverpb_TxnRequest) -> Bool {
    txn.compares.elementsEqual(message.compare, by: matches) && txn.success.elementsEqual(message.success, by: matches)
        && txn.failure.elementsEqual(message.failure, by: matches)
}

private func matches(_ compare: Compare, _ message: Etcdserverpb_Compare) -> Bool {
    let subject: Compare.Subject? =
        switch message.target {
        case .version: .version(message.version)
        case .create: .created(message.createRevision)
        case .mod: .modified(message.modRevision)
        case .value: .value(Array(message.value))
        case .lease: .lease(message.lease)
        case .UNRECOGNIZED: nil
        }
    return compare.subject == subject && Int(compare.relation.rawValue) == message.result.rawValue
        && compare.range == KeyRange(key: Array(message.key), rangeEnd: Array(message.rangeEnd))
}

private func matches(_ operation: MVCC.Operation, _ message: Etcdserverpb_RequestOp) -> Bool {
    switch (operation, message.request) {
    case (.range(let ours), .requestRange(let theirs)?):
        ours.range == KeyRange(key: Array(theirs.key), rangeEnd: Array(theirs.rangeEnd))
            && (ours.limit, ours.revision) == (max(0, theirs.limit), max(0, theirs.revision))
            && (ours.isKeysOnly, ours.isCountOnly) == (theirs.keysOnly, theirs.countOnly)
            && (ours.minModified, ours.maxModified) == (theirs.minModRevision, theirs.maxModRevision)
            && (ours.minCreated, ours.maxCreated) == (theirs.minCreateRevision, theirs.maxCreateRevision)
            && Int(ours.target.rawValue) == theirs.sortTarget.rawValue
            && (ours.order == .descending) == (theirs.sortOrder == .descend)
    case (.put(let ours), .requestPut(let theirs)?):
        (ours.key, ours.value, ours.lease) == (Array(theirs.key), Array(theirs.value), theirs.lease)
            && (ours.wantsPrevious, ours.keepsValue, ours.keepsLease) == (
                theirs.prevKv, theirs.ignoreValue, theirs.ignoreLease
            )
    case (.delete(let ours), .requestDeleteRange(let theirs)?):
        ours.range == KeyRange(key: Array(theirs.key), rangeEnd: Array(theirs.rangeEnd))
            && ours.wantsPrevious == theirs.prevKv
    case (.txn(let ours), .requestTxn(let theirs)?): matches(ours, theirs)
    default: false
    }
}
