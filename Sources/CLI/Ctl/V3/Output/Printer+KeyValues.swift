/// Prints key-value responses and watch events as etcdctl does.
extension V3.Printer {
    func print(range: V3.Message) throws(CommandError) {
        try print(range, as: .range, simple: { simple(range: range) }, fields: { fields(range: range) })
    }

    func print(put: V3.Message) throws(CommandError) {
        try print(put, as: .put, simple: { simple(put: put) }, fields: { fields(put: put) })
    }

    func print(deletion: V3.Message) throws(CommandError) {
        try print(deletion, as: .deleteRange, simple: { simple(deletion: deletion) }, fields: { fields(deletion: deletion) })
    }

    func print(transaction: V3.Message) throws(CommandError) {
        try print(
            transaction, as: .transaction, simple: { simple(transaction: transaction) },
            fields: { fields(transaction: transaction) })
    }

    private func simple(range: V3.Message) -> V3.Lines { lines(range.messages("kvs")) }

    private func simple(put: V3.Message) -> V3.Lines {
        Self.joined(V3.Lines("OK"), lines(put.message("prev_kv").map { [$0] } ?? []))
    }

    private func simple(deletion: V3.Message) -> V3.Lines {
        Self.joined(V3.Lines(String(deletion.int("deleted"))), lines(deletion.messages("prev_kvs")))
    }

    private func simple(transaction: V3.Message) -> V3.Lines {
        var lines = V3.Lines(transaction.bool("succeeded") ? "SUCCESS" : "FAILURE")
        for response in transaction.messages("responses") {
            lines.add("")
            if let range = response.message("response_range") { lines.add(simple(range: range)) }
            if let put = response.message("response_put") { lines.add(simple(put: put)) }
            if let deletion = response.message("response_delete_range") { lines.add(simple(deletion: deletion)) }
        }
        return lines
    }

    /// Returns a line for each key and a line for its value.
    func lines(_ pairs: [V3.Message]) -> V3.Lines {
        var lines = V3.Lines()
        for pair in pairs {
            if !printsValuesOnly { lines.add(displayBytes(pair.bytes("key"))) }
            lines.add(displayBytes(pair.bytes("value")))
        }
        return lines
    }

    private func displayBytes(_ bytes: [UInt8]) -> [UInt8] {
        isHexadecimal ? Array(bytes.map { "\\x" + GoFormat.hex(UInt64($0), width: 2) }.joined().utf8) : bytes
    }

    private func fields(range: V3.Message) -> V3.Lines {
        var lines = fields(range.messages("kvs"))
        lines.add("\"More\" : \(range.bool("more"))")
        lines.add("\"Count\" : \(range.int("count"))")
        return lines
    }

    private func fields(put: V3.Message) -> V3.Lines { fields(put.message("prev_kv").map { [$0] } ?? [], prefix: "Prev") }

    private func fields(deletion: V3.Message) -> V3.Lines {
        Self.joined(V3.Lines("\"Deleted\" : \(deletion.int("deleted"))"), fields(deletion.messages("prev_kvs"), prefix: "Prev"))
    }

    private func fields(transaction: V3.Message) -> V3.Lines {
        var lines = V3.Lines("\"Succeeded\" : \(transaction.bool("succeeded"))")
        for response in transaction.messages("responses") {
            let parts: [(V3.Message, V3.Lines)] = [
                response.message("response_range").map { ($0, fields(range: $0)) },
                response.message("response_put").map { ($0, fields(put: $0)) },
                response.message("response_delete_range").map { ($0, fields(deletion: $0)) },
            ].compactMap { $0 }
            for (part, text) in parts { lines.add(Self.joined(Self.fields(ofHeader: part.header), text)) }
        }
        return lines
    }

    func fields(_ pairs: [V3.Message], prefix: String = "") -> V3.Lines {
        var lines = V3.Lines()
        for pair in pairs {
            lines.add("\"\(prefix)Key\" : \(GoFormat.quoted(pair.bytes("key")))")
            lines.add("\"\(prefix)CreateRevision\" : \(pair.int("create_revision"))")
            lines.add("\"\(prefix)ModRevision\" : \(pair.int("mod_revision"))")
            lines.add("\"\(prefix)Version\" : \(pair.int("version"))")
            lines.add("\"\(prefix)Value\" : \(GoFormat.quoted(pair.bytes("value")))")
            lines.add("\"\(prefix)Lease\" : \(pair.int("lease"))")
        }
        return lines
    }

    // MARK: Events

    static func name(ofEvent event: V3.Message) -> String { event.int("type") == 0 ? "PUT" : "DELETE" }

    func print(watch response: V3.Message) throws(CommandError) {
        let events = response.messages("events")
        try print(
            Renderers(
                simple: {
                    var lines = V3.Lines()
                    for event in events {
                        lines.add(Self.name(ofEvent: event))
                        lines.add(self.lines([event.message("prev_kv"), event.message("kv") ?? [:]].compactMap { $0 }))
                    }
                    return lines
                },
                fields: {
                    var lines = Self.fields(ofHeader: response.header)
                    for event in events {
                        lines.add("\"Type\" : \(Self.name(ofEvent: event))")
                        lines.add(self.fields(event.message("prev_kv").map { [$0] } ?? [], prefix: "Prev"))
                        lines.add(self.fields([event.message("kv") ?? [:]]))
                    }
                    return lines
                },
                // The layout of the Go client's `WatchResponse`, not of the protobuf message.
                json: {
                    let list = "[" + events.map { $0.goJSON(as: .event) }.joined(separator: ",") + "]"
                    return
                        "{\"Header\":\(response.header.goJSON(as: .header)),\"Events\":\(list),\"CompactRevision\":\(response.int("compact_revision"))"
                        + ",\"Canceled\":\(response.bool("canceled")),\"Created\":\(response.bool("created"))}"
                },
                protobuf: {
                    var filtered = response
                    for name in ["watch_id", "cancel_reason"] { filtered[name] = nil }
                    return filtered.protobuf(as: .watch)
                }))
    }
}
