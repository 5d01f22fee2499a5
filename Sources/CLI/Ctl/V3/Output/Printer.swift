import EtcdProto
import GoCompat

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

        /// One renderer per output format. Nil means that the response does not support the format, as in etcdctl.
        struct Renderers {
            var simple: () -> Lines
            var fields: (() -> Lines)?
            var json: (() -> String)?
            var protobuf: (() -> [UInt8])?
            var table: (() -> String)?
        }

        func print(_ renderers: Renderers) throws(CommandError) {
            switch format {
            case .simple: return console.write(renderers.simple().bytes)
            case .fields: if let fields = renderers.fields { return console.write(fields().bytes) }
            case .json:
                if let json = renderers.json { return console.style.isTerminal ? console.safeLine(json()) : console.line(json()) }
            case .protobuf: if let protobuf = renderers.protobuf { return console.write(protobuf()) }
            case .table: if let table = renderers.table { return console.out(table()) }
            }
            throw CommandError(v3: "\(format) not supported as output format", status: CommandError.badFeature)
        }

        /// - Parameter fields: The fields that follow the header's; nil if the response does not support the `fields` format.
        func print(
            _ message: some PrintableResponse, simple: @escaping () -> Lines, fields: (() -> Lines)? = { Lines() }
        ) throws(CommandError) {
            try print(
                Renderers(
                    simple: simple,
                    fields: fields.map { extraFields in { Self.joined(self.fields(ofHeader: message.header), extraFields()) } },
                    json: { message.goJSON }, protobuf: { message.protobuf }))
        }

        /// Prints a response that has only a header, with `line` as its simple format.
        func print(done message: some PrintableResponse, _ line: String) throws(CommandError) {
            try print(message, simple: { Lines(line) })
        }

        static func joined(_ first: Lines, _ second: Lines) -> Lines {
            var lines = first
            lines.add(second)
            return lines
        }

        /// The ID of a member or cluster in the `fields` format.
        func text(ofID id: UInt64) -> String { isHexadecimal ? GoFormat.hex(id) : "\(id)" }

        /// The ID of a lease in the `fields` format.
        func text(ofLease id: Int64) -> String { isHexadecimal ? GoFormat.hex(UInt64(bitPattern: id), width: 16) : "\(id)" }

        func fields(ofHeader header: Etcdserverpb_ResponseHeader) -> Lines {
            Lines(
                "\"ClusterID\" : \(text(ofID: header.clusterID))", "\"MemberID\" : \(text(ofID: header.memberID))",
                "\"Revision\" : \(header.revision)", "\"RaftTerm\" : \(header.raftTerm)")
        }
    }
}
