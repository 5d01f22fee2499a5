import EtcdProto
import GoCompat

/// Prints key-value responses and watch events as etcdctl does.
extension V3.Printer {
    func print(range: Etcdserverpb_RangeResponse) throws(CommandError) {
        try print(range, simple: { simple(range: range) }, fields: { fields(range: range) })
    }

    func print(put: Etcdserverpb_PutResponse) throws(CommandError) {
        try print(put, simple: { simple(put: put) }, fields: { fields(put: put) })
    }

    func print(deletion: Etcdserverpb_DeleteRangeResponse) throws(CommandError) {
        try print(deletion, simple: { simple(deletion: deletion) }, fields: { fields(deletion: deletion) })
    }

    func print(transaction: Etcdserverpb_TxnResponse) throws(CommandError) {
        try print(
            transaction, simple: { simple(transaction: transaction) },
            fields: { fields(transaction: transaction) })
    }

    private func simple(range: Etcdserverpb_RangeResponse) -> V3.Lines { lines(range.kvs) }

    private func simple(put: Etcdserverpb_PutResponse) -> V3.Lines {
        Self.joined(V3.Lines("OK"), lines(put.hasPrevKv ? [put.prevKv] : []))
    }

    private func simple(deletion: Etcdserverpb_DeleteRangeResponse) -> V3.Lines {
        Self.joined(V3.Lines(String(deletion.deleted)), lines(deletion.prevKvs))
    }

    private func simple(transaction: Etcdserverpb_TxnResponse) -> V3.Lines {
        var lines = V3.Lines(transaction.succeeded ? "SUCCESS" : "FAILURE")
        for response in transaction.responses {
            lines.add("")
            switch response.response {
            case .responseRange(let range): lines.add(simple(range: range))
            case .responsePut(let put): lines.add(simple(put: put))
            case .responseDeleteRange(let deletion): lines.add(simple(deletion: deletion))
            case .responseTxn, nil: break
            }
        }
        return lines
    }

    /// Returns a line for each key and a line for its value.
    func lines(_ pairs: [Mvccpb_KeyValue]) -> V3.Lines {
        var lines = V3.Lines()
        for pair in pairs {
            if !printsValuesOnly { lines.add(displayBytes(Array(pair.key))) }
            lines.add(displayBytes(Array(pair.value)))
        }
        return lines
    }

    private func displayBytes(_ bytes: [UInt8]) -> [UInt8] {
        isHexadecimal ? Array(bytes.map { "\\x" + GoFormat.hex(UInt64($0), width: 2) }.joined().utf8) : bytes
    }

    private func fields(range: Etcdserverpb_RangeResponse) -> V3.Lines {
        var lines = fields(range.kvs)
        lines.add("\"More\" : \(range.more)")
        lines.add("\"Count\" : \(range.count)")
        return lines
    }

    private func fields(put: Etcdserverpb_PutResponse) -> V3.Lines { fields(put.hasPrevKv ? [put.prevKv] : [], prefix: "Prev") }

    private func fields(deletion: Etcdserverpb_DeleteRangeResponse) -> V3.Lines {
        Self.joined(V3.Lines("\"Deleted\" : \(deletion.deleted)"), fields(deletion.prevKvs, prefix: "Prev"))
    }

    private func fields(transaction: Etcdserverpb_TxnResponse) -> V3.Lines {
        var lines = V3.Lines("\"Succeeded\" : \(transaction.succeeded)")
        for response in transaction.responses {
            switch response.response {
            case .responseRange(let range): lines.add(Self.joined(self.fields(ofHeader: range.header), fields(range: range)))
            case .responsePut(let put): lines.add(Self.joined(self.fields(ofHeader: put.header), fields(put: put)))
            case .responseDeleteRange(let deletion):
                lines.add(Self.joined(self.fields(ofHeader: deletion.header), fields(deletion: deletion)))
            case .responseTxn, nil: break
            }
        }
        return lines
    }

    func fields(_ pairs: [Mvccpb_KeyValue], prefix: String = "") -> V3.Lines {
        var lines = V3.Lines()
        for pair in pairs {
            lines.add("\"\(prefix)Key\" : \(GoFormat.quoted(Array(pair.key)))")
            lines.add("\"\(prefix)CreateRevision\" : \(pair.createRevision)")
            lines.add("\"\(prefix)ModRevision\" : \(pair.modRevision)")
            lines.add("\"\(prefix)Version\" : \(pair.version)")
            lines.add("\"\(prefix)Value\" : \(GoFormat.quoted(Array(pair.value)))")
            lines.add("\"\(prefix)Lease\" : \(text(ofLease: pair.lease))")
        }
        return lines
    }

    // MARK: Events

    static func name(ofEvent event: Mvccpb_Event) -> String { event.type == .put ? "PUT" : "DELETE" }

    func print(watch response: Etcdserverpb_WatchResponse) throws(CommandError) {
        let events = response.events
        try print(
            Renderers(
                simple: {
                    var lines = V3.Lines()
                    for event in events {
                        lines.add(Self.name(ofEvent: event))
                        lines.add(self.lines(event.hasPrevKv ? [event.prevKv, event.kv] : [event.kv]))
                    }
                    return lines
                },
                fields: {
                    var lines = self.fields(ofHeader: response.header)
                    for event in events {
                        lines.add("\"Type\" : \(Self.name(ofEvent: event))")
                        lines.add(self.fields(event.hasPrevKv ? [event.prevKv] : [], prefix: "Prev"))
                        lines.add(self.fields([event.kv]))
                    }
                    return lines
                },
                // The layout of the Go client's `WatchResponse`, not of the protobuf message.
                json: {
                    let list = "[" + events.map { $0.goJSON }.joined(separator: ",") + "]"
                    return
                        "{\"Header\":\(response.header.goJSON),\"Events\":\(list),\"CompactRevision\":\(response.compactRevision)"
                        + ",\"Canceled\":\(response.canceled),\"Created\":\(response.created)}"
                },
                protobuf: {
                    var filtered = response
                    filtered.watchID = 0
                    filtered.cancelReason = ""
                    return filtered.protobuf
                }))
    }
}
