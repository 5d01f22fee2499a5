import Discovery
import EtcdProto
import GoCompat
import SwiftProtobuf

/// The v3 `member` commands.
extension V3 {
    enum MemberCommands {
        @Sendable static func list(_ invocation: Invocation) async throws {
            let isSerializable = try KeyCommands.isSerializable(invocation.flags)
            let response = try await invocation.connect().call(.memberList, .with { $0.linearizable = !isSerializable })
            let members = response.members
            let rows = members.map { member in
                [
                    GoFormat.hex(member.id), member.name.isEmpty ? "unstarted" : "started",
                    member.name,
                    member.peerUrls.joined(separator: ","), member.clientUrls.joined(separator: ","),
                    "\(member.isLearner)",
                ]
            }
            try invocation.printer.print(
                simple: { $0.add(rows: rows) },
                fields: { lines in
                    invocation.printer.addFields(response.header, to: &lines)
                    for member in members {
                        lines.add("\"ID\" : \(invocation.printer.text(ofID: member.id))")
                        lines.add("\"Name\" : \(GoFormat.quoted(member.name))")
                        for url in member.peerUrls { lines.add("\"PeerURL\" : \(GoFormat.quoted(url))") }
                        for url in member.clientUrls { lines.add("\"ClientURL\" : \(GoFormat.quoted(url))") }
                        lines.add("\"IsLearner\" : \(member.isLearner)")
                        lines.add("")
                    }
                },
                json: {
                    invocation.printer.isHexadecimal ? hexJSON(response, invocation.options.release) : response.goJSON
                },
                protobuf: { response.protobuf },
                table: { FramedTable.text(["ID", "Status", "Name", "Peer Addrs", "Client Addrs", "Is Learner"], rows) })
        }

        /// The output of `--hex -w json`, for programs such as jq that round 64-bit numbers.
        private static func hexJSON(_ response: Etcdserverpb_MemberListResponse, _ release: EtcdRelease) -> String {
            func list(_ urls: [String]) -> String {
                urls.isEmpty ? "null" : "[" + urls.map { GoText.json($0) }.joined(separator: ",") + "]"
            }
            // etcdctl 3.5 misspells this name.
            let clientKey = release == .v35 ? "clientURLS" : "clientURLs"
            let members = response.members.map { member in
                #"{"ID":"\#(GoFormat.hex(member.id))","name":\#(GoText.json(member.name)),"peerURLs":\#(list(member.peerUrls)),"#
                    + #""\#(clientKey)":\#(list(member.clientUrls))\#(member.isLearner ? #","isLearner":true"# : "")}"#
            }
            let header = response.header
            return
                #"{"header":{"cluster_id":"\#(GoFormat.hex(header.clusterID))","member_id":"\#(GoFormat.hex(header.memberID))","#
                + #""raft_term":\#(header.raftTerm)},"members":[\#(members.joined(separator: ","))]}"#
        }

        @Sendable static func add(_ invocation: Invocation) async throws {
            guard let name = invocation.arguments.first else { throw CommandError(usage: "member name not provided") }
            guard invocation.arguments.count == 1 else {
                let urls = invocation.arguments.filter { $0.lowercased().hasPrefix("http") }
                throw CommandError(
                    usage: "too many arguments" + urls.map { ", did you mean --peer-urls=\($0)" }.joined())
            }
            let urls = try peerURLs(invocation)
            let request = Etcdserverpb_MemberAddRequest.with {
                $0.peerUrls = urls
                $0.isLearner = invocation.flags.bool("learner")
            }
            let response = try await invocation.connect().call(.memberAdd, request)
            let id = response.member.id
            try printChange(response, response.header, of: id, "added to", invocation)
            guard invocation.printer.format == .simple else { return }
            let cluster = response.members.flatMap { member in
                member.peerUrls.map { "\(member.id == id ? name : member.name)=\($0)" }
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
            let id = try id(invocation)
            let response = try await invocation.connect().call(.memberRemove, .with { $0.id = id })
            try printChange(response, response.header, of: id, "removed from", invocation)
        }

        @Sendable static func promote(_ invocation: Invocation) async throws {
            let id = try id(invocation)
            let response = try await invocation.connect().call(.memberPromote, .with { $0.id = id })
            try printChange(response, response.header, of: id, "promoted in", invocation)
        }

        @Sendable static func update(_ invocation: Invocation) async throws {
            var request = Etcdserverpb_MemberUpdateRequest()
            request.id = try id(invocation)
            request.peerUrls = try peerURLs(invocation)
            let response = try await invocation.connect().call(.memberUpdate, request)
            try printChange(response, response.header, of: request.id, "updated in", invocation)
        }

        private static func printChange(
            _ response: some Message, _ header: Etcdserverpb_ResponseHeader, of id: UInt64, _ participle: String,
            _ invocation: Invocation
        ) throws {
            try invocation.printer.print(
                response,
                simple: { $0.add("Member \(padded(id)) \(participle) cluster \(padded(header.clusterID))") })
        }

        private static func id(_ invocation: Invocation) throws(CommandError) -> UInt64 {
            try UInt64(parsing: invocation.singleArgument("member ID is not provided"), radix: 16) {
                CommandError(usage: "bad member ID arg (\($0)), expecting ID in Hex")
            }
        }

        private static func peerURLs(_ invocation: Invocation) throws(CommandError) -> [String] {
            let text = invocation.flags.string("peer-urls")
            guard !text.isEmpty else { throw CommandError(usage: "member peer urls not provided") }
            let urls = text.split(separator: ",", omittingEmptySubsequences: false).map(String.init)
            if let problem = urls.lazy.compactMap(EndpointURL.validationError).first { throw CommandError(v3: problem) }
            return urls
        }

        /// Formats an ID in hexadecimal, left-padded with spaces rather than zeros.
        private static func padded(_ id: UInt64) -> String {
            let digits = GoFormat.hex(id)
            return String(repeating: " ", count: max(16 - digits.count, 0)) + digits
        }
    }
}
