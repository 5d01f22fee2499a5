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

        /// Takes one renderer per output format. Nil means that the response does not support the format, as in etcdctl.
        func print(
            simple: Writer, fields: Writer?, json: () -> String, protobuf: (() -> [UInt8])? = nil, table: (() -> String)? = nil
        ) throws(CommandError) {
            switch format {
            case .simple: return console.write(Lines(simple).bytes)
            case .fields: if let fields { return console.write(Lines(fields).bytes) }
            case .json: return console.style.isTerminal ? console.safeLine(json()) : console.line(json())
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
        func print(done message: some Message, _ header: Etcdserverpb_ResponseHeader, _ line: String) throws(CommandError) {
            try print(message, simple: { $0.add(line) }, fields: { addFields(header, to: &$0) })
        }

        /// The ID of a member or cluster in the `fields` format.
        func text(ofID id: UInt64) -> String { isHexadecimal ? GoFormat.hex(id) : "\(id)" }

        /// The ID of a lease in the `fields` format.
        func text(ofLease id: Int64) -> String { isHexadecimal ? GoFormat.hex(UInt64(bitPattern: id), width: 16) : "\(id)" }

        func addFields(_ header: Etcdserverpb_ResponseHeader, to lines: inout Lines) {
            lines.add(
                "\"ClusterID\" : \(text(ofID: header.clusterID))", "\"MemberID\" : \(text(ofID: header.memberID))",
                "\"Revision\" : \(header.revision)", "\"RaftTerm\" : \(header.raftTerm)")
        }
    }
}
