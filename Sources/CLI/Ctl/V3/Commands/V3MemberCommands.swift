/// The v3 `member` commands.
extension V3 {
    enum MemberCommands {
        @Sendable static func list(_ invocation: Invocation) async throws {
            let response = try await invocation.connect().call(.memberList, ["linearizable": .bool(true)])
            let members = response.messages("members")
            let rows = members.map { member in
                [
                    GoFormat.hex(member.unsigned("ID")), member.text("name").isEmpty ? "unstarted" : "started",
                    member.text("name"),
                    member.texts("peerURLs").joined(separator: ","), member.texts("clientURLs").joined(separator: ","),
                    "\(member.bool("isLearner"))",
                ]
            }
            try invocation.printer.print(
                Printer.Renderers(
                    simple: { Lines(rows) },
                    fields: {
                        var lines = Printer.fields(ofHeader: response.header)
                        for member in members {
                            lines.add("\"ID\" : \(member.unsigned("ID"))")
                            lines.add("\"Name\" : \(GoFormat.quoted(member.text("name")))")
                            for url in member.texts("peerURLs") { lines.add("\"PeerURL\" : \(GoFormat.quoted(url))") }
                            for url in member.texts("clientURLs") { lines.add("\"ClientURL\" : \(GoFormat.quoted(url))") }
                            lines.add("\"IsLearner\" : \(member.bool("isLearner"))")
                            lines.add("")
                        }
                        return lines
                    },
                    json: { response.goJSON(as: .members) }, protobuf: { response.protobuf(as: .members) },
                    table: { FramedTable.text(["ID", "Status", "Name", "Peer Addrs", "Client Addrs", "Is Learner"], rows) }))
        }

        @Sendable static func add(_ invocation: Invocation) async throws {
            guard let name = invocation.arguments.first else { throw usageError("member name not provided") }
            guard invocation.arguments.count == 1 else {
                let urls = invocation.arguments.filter { $0.lowercased().hasPrefix("http") }
                throw usageError("too many arguments" + urls.map { ", did you mean --peer-urls=\($0)" }.joined())
            }
            let urls = try peerURLs(invocation)
            let response = try await invocation.connect().call(
                .memberAdd, ["peerURLs": .list(urls.map { .text($0) }), "isLearner": .bool(invocation.flags.bool("learner"))])
            let id = response.message("member")?.unsigned("ID") ?? 0
            try invocation.printer.print(
                response, as: .memberAdded,
                simple: { Lines("Member \(padded(id)) added to cluster \(padded(response.header.unsigned("cluster_id")))") },
                fields: nil)
            guard invocation.printer.format == .simple else { return }
            let cluster = response.messages("members").flatMap { member in
                member.texts("peerURLs").map { "\(member.unsigned("ID") == id ? name : member.text("name"))=\($0)" }
            }
            invocation.console.out(
                """

                ETCD_NAME=\(GoFormat.quoted(name))
                ETCD_INITIAL_CLUSTER=\(GoFormat.quoted(cluster.joined(separator: ",")))
                ETCD_INITIAL_ADVERTISE_PEER_URLS=\(GoFormat.quoted(invocation.flags.string("peer-urls")))
                ETCD_INITIAL_CLUSTER_STATE="existing"\n
                """)
        }

        @Sendable static func remove(_ invocation: Invocation) async throws {
            try await change(invocation, "remove", "removed from")
        }

        @Sendable static func promote(_ invocation: Invocation) async throws {
            try await change(invocation, "promote", "promoted in")
        }

        @Sendable static func update(_ invocation: Invocation) async throws {
            _ = try id(invocation)
            try await change(invocation, "update", "updated in", ["peerURLs": .list(peerURLs(invocation).map { .text($0) })])
        }

        private static func change(_ invocation: Invocation, _ verb: String, _ participle: String, _ fields: Message = [:])
            async throws
        {
            let id = try id(invocation)
            var request = fields
            request["ID"] = .unsigned(id)
            let response = try await invocation.connect().call(.member(verb), request)
            try invocation.printer.print(
                response, as: .members,
                simple: { Lines("Member \(padded(id)) \(participle) cluster \(padded(response.header.unsigned("cluster_id")))") },
                fields: nil)
        }

        private static func id(_ invocation: Invocation) throws(CommandError) -> UInt64 {
            guard invocation.arguments.count == 1 else { throw usageError("member ID is not provided") }
            return try GoNumber.unsigned(invocation.arguments[0], radix: 16).get {
                usageError("bad member ID arg (\($0)), expecting ID in Hex")
            }
        }

        private static func peerURLs(_ invocation: Invocation) throws(CommandError) -> [String] {
            let text = invocation.flags.string("peer-urls")
            guard !text.isEmpty else { throw usageError("member peer urls not provided") }
            let urls = text.split(separator: ",", omittingEmptySubsequences: false).map(String.init)
            if let problem = urls.lazy.compactMap(GoText.validationError).first { throw CommandError(v3: problem) }
            return urls
        }

        /// Formats an ID in hexadecimal, left-padded with spaces rather than zeros.
        private static func padded(_ id: UInt64) -> String {
            let digits = GoFormat.hex(id)
            return String(repeating: " ", count: max(16 - digits.count, 0)) + digits
        }

        private static func usageError(_ text: String) -> CommandError { CommandError(v3: text, status: CommandError.badUsage) }
    }
}

extension V3.Lines {
    /// One line per row, with the cells separated by a comma and a space.
    init(_ rows: [[String]]) {
        self.init()
        for row in rows { add(row.joined(separator: ", ")) }
    }
}
