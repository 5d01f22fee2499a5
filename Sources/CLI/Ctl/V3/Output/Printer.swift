import EtcdProto
import GoCompat
import SwiftProtobuf

extension V3 {
    /// Prints responses in the format that `--write-out` selects.
    package struct Printer: Sendable {
        package enum Format: String, Sendable {
            case simple, fields, json, protobuf, table
        }

        let format: Format
        /// Prints keys and values in hexadecimal in the simple format, and IDs in the `fields` format.
        let isHexadecimal: Bool
        var printsValuesOnly = false
        let console: Console

        typealias Writer = (inout Lines) -> Void

        /// Takes one renderer per output format. Nil means that the response does not support the format, as in
        /// etcdctl.
        func print(
            simple: Writer, fields: Writer?, json: () -> String, protobuf: (() -> [UInt8])? = nil,
            table: (() -> String)? = nil
        ) throws(CommandError) {
            switch format {
            case .simple: return console.write(Lines(simple).bytes)
            case .fields: if let fields { return console.write(Lines(fields).bytes) }
            case .json: return console.line(json())
            case .protobuf: if let protobuf { return console.write(protobuf()) }
            case .table: if let table { return console.out(table()) }
            }
            throw CommandError(v3: "\(format) not supported as output format", status: CommandError.badFeature)
        }

        /// Prints a response whose `json` and `protobuf` formats are those of its message.
        func print(_ message: some Message, simple: Writer, fields: Writer? = nil) throws(CommandError) {
            try print(simple: simple, fields: fields, json: { message.goJSON }, protobuf: { message.protobuf })
        }

        /// Prints a response that has only a header, with `line` as its simple format.
        func print(done message: some Message, _ header: Etcdserverpb_ResponseHeader, _ line: String)
            throws(CommandError)
        {
            try print(message, simple: { $0.add(line) }, fields: { addFields(header, to: &$0) })
        }

        /// The ID of a member or cluster in the `fields` format.
        func text(ofID id: UInt64) -> String { isHexadecimal ? GoFormat.hex(id) : "\(id)" }

        /// The ID of a lease in the `fields` format.
        func text(ofLease id: Int64) -> String {
            isHexadecimal ? GoFormat.hex(UInt64(bitPattern: id), width: 16) : "\(id)"
        }

        func addFields(_ header: Etcdserverpb_ResponseHeader, to lines: inout Lines) {
            lines.add(
                "\"ClusterID\" : \(text(ofID: header.clusterID))", "\"MemberID\" : \(text(ofID: header.memberID))",
                "\"Revision\" : \(header.revision)", "\"RaftTerm\" : \(header.raftTerm)")
        }
    }
}

/// Prints key-value responses and watch events as etcdctl does.
extension V3.Printer {
    func print(range: Etcdserverpb_RangeResponse) throws(CommandError) { try print(range, as: .responseRange(range)) }

    /// - Parameter result: The same response as it appears in a transaction.
    func print(_ message: some Message, as result: Etcdserverpb_ResponseOp.OneOf_Response) throws(CommandError) {
        try print(message, simple: { add(result, to: &$0) }, fields: { addFields(result, to: &$0) })
    }

    func print(transaction: Etcdserverpb_TxnResponse, as release: V3.EtcdRelease) throws(CommandError) {
        try print(
            simple: { lines in
                lines.add(transaction.succeeded ? "SUCCESS" : "FAILURE")
                for operation in transaction.responses {
                    lines.add("")
                    add(operation.response, to: &lines)
                }
            },
            fields: { lines in
                addFields(transaction.header, to: &lines)
                lines.add("\"Succeeded\" : \(transaction.succeeded)")
                for operation in transaction.responses { addFields(operation.response, to: &lines) }
            },
            json: { transaction.goJSON(of: release) }, protobuf: { transaction.protobuf })
    }

    private func add(_ result: Etcdserverpb_ResponseOp.OneOf_Response?, to lines: inout V3.Lines) {
        switch result {
        case .responseRange(let range): add(range.kvs, to: &lines)
        case .responsePut(let put):
            lines.add("OK")
            if put.hasPrevKv { add([put.prevKv], to: &lines) }
        case .responseDeleteRange(let deletion):
            lines.add(String(deletion.deleted))
            add(deletion.prevKvs, to: &lines)
        case .responseTxn, nil: break
        }
    }

    /// Adds a line for each key and a line for its value.
    private func add(_ pairs: [Mvccpb_KeyValue], to lines: inout V3.Lines) {
        for pair in pairs {
            if !printsValuesOnly { lines.add(displayBytes(Array(pair.key))) }
            lines.add(displayBytes(Array(pair.value)))
        }
    }

    private func displayBytes(_ bytes: [UInt8]) -> [UInt8] {
        isHexadecimal ? Hex.escaped(bytes) : bytes
    }

    private func addFields(_ result: Etcdserverpb_ResponseOp.OneOf_Response?, to lines: inout V3.Lines) {
        switch result {
        case .responseRange(let range):
            addFields(range.header, to: &lines)
            addFields(range.kvs, to: &lines)
            lines.add("\"More\" : \(range.more)")
            lines.add("\"Count\" : \(range.count)")
        case .responsePut(let put):
            addFields(put.header, to: &lines)
            if put.hasPrevKv { addFields([put.prevKv], prefix: "Prev", to: &lines) }
        case .responseDeleteRange(let deletion):
            addFields(deletion.header, to: &lines)
            lines.add("\"Deleted\" : \(deletion.deleted)")
            addFields(deletion.prevKvs, prefix: "Prev", to: &lines)
        case .responseTxn, nil: break
        }
    }

    private func addFields(_ pairs: [Mvccpb_KeyValue], prefix: String = "", to lines: inout V3.Lines) {
        for pair in pairs {
            lines.add("\"\(prefix)Key\" : \(GoFormat.quoted(Array(pair.key)))")
            lines.add("\"\(prefix)CreateRevision\" : \(pair.createRevision)")
            lines.add("\"\(prefix)ModRevision\" : \(pair.modRevision)")
            lines.add("\"\(prefix)Version\" : \(pair.version)")
            lines.add("\"\(prefix)Value\" : \(GoFormat.quoted(Array(pair.value)))")
            lines.add("\"\(prefix)Lease\" : \(text(ofLease: pair.lease))")
        }
    }

    // MARK: Events

    static func name(ofEvent event: Mvccpb_Event) -> String { event.type == .put ? "PUT" : "DELETE" }

    func print(watch response: Etcdserverpb_WatchResponse) throws(CommandError) {
        let events = response.events
        try print(
            simple: { lines in
                for event in events {
                    lines.add(Self.name(ofEvent: event))
                    add(event.hasPrevKv ? [event.prevKv, event.kv] : [event.kv], to: &lines)
                }
            },
            fields: { lines in
                addFields(response.header, to: &lines)
                for event in events {
                    lines.add("\"Type\" : \(Self.name(ofEvent: event))")
                    addFields(event.hasPrevKv ? [event.prevKv] : [], prefix: "Prev", to: &lines)
                    addFields([event.kv], to: &lines)
                }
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
            })
    }
}
