import Discovery
import OperatorText
import Presentation

/// The v2 `member` commands.
enum MemberCommands {
    @Sendable static func list(_ invocation: Invocation) async throws {
        guard invocation.arguments.isEmpty else { throw CommandError(lines: "No arguments accepted") }
        var client = try await invocation.connect()
        let deadline = invocation.deadline
        let members = try await invocation.reportingErrors { try await client.members(before: deadline) }
        let leader = try await invocation.reportingErrors(prefix: "Failed to get leader:  ") {
            try await client.leader(before: deadline)
        }
        if invocation.console.style.isTerminal {
            return invocation.console.outPainted(table(members, leader: leader.id, invocation.console.style))
        }
        for member in members {
            let peerURLs = member.peerURLs.joined(separator: ",")
            if member.name.isEmpty {
                invocation.console.safeLine("\(member.id)[unstarted]: peerURLs=\(peerURLs)")
            } else {
                let clientURLs = member.clientURLs.joined(separator: ",")
                invocation.console.safeLine(
                    "\(member.id): name=\(member.name) peerURLs=\(peerURLs) clientURLs=\(clientURLs) "
                        + "isLeader=\(member.id == leader.id)")
            }
        }
    }

    private static func table(_ members: [Member], leader: String, _ style: OutputStyle) -> String {
        let rows = members.map { member in
            let state = member.name.isEmpty ? "unstarted" : member.id == leader ? "leader" : "follower"
            return [
                member.id, member.name, state, member.peerURLs.joined(separator: ","),
                member.clientURLs.joined(separator: ","),
            ]
        }
        let header = ["ID", "NAME", "STATE", "PEER URLS", "CLIENT URLS"]
        return ColumnLayout.text([header] + rows.map { $0.map { SafeText.printable($0) } }) { cell in
            switch cell {
            case "leader": style.paint(cell, .green)
            case "unstarted": style.paint(cell, .yellow)
            default: cell
            }
        } + "\n"
    }

    /// Adds a member and prints the environment variables to start it with.
    @Sendable static func add(_ invocation: Invocation) async throws {
        guard invocation.arguments.count == 2, let name = invocation.arguments.first,
            let url = invocation.arguments.last
        else {
            throw CommandError(lines: "Provide a name and a single member peerURL")
        }
        if let problem = EndpointURL.validationError(url) { throw CommandError(lines: problem) }
        var client = try await invocation.connect()
        let request = try ClusterRequest.admin("POST", "members", body: ["peerURLs": [url]])
        let added = try await invocation.reportingErrors {
            try await client.send(request, expecting: [201], before: invocation.deadline).decoded(as: Member.self)
        }
        let members = try await invocation.reportingErrors { try await client.members(before: invocation.deadline) }
        let cluster = members.flatMap { member in
            member.peerURLs.map { (member.id == added.id ? name : member.name) + "=" + $0 }
        }
        invocation.console.out(
            """
            Added member named \(name) with ID \(added.id) to cluster

            ETCD_NAME="\(name)"
            ETCD_INITIAL_CLUSTER="\(cluster.joined(separator: ","))"
            ETCD_INITIAL_CLUSTER_STATE="existing"\n
            """)
    }

    @Sendable static func remove(_ invocation: Invocation) async throws {
        let id = try invocation.singleArgument(orFailWith: "Provide a single member ID")
        var client = try await invocation.connect()
        let members = try await invocation.reportingErrors(prefix: "Error while verifying ID against known members: ") {
            try await client.members(before: invocation.deadline)
        }
        guard members.contains(where: { $0.id == id }) else {
            let hints = members.filter { $0.name == id }.map { match in
                """
                Found a member named \(match.name); if this is correct, please use its ID, eg:
                \tetcdctl member remove \(match.id)
                For more details, read the documentation at https://etcd.io/docs/v2.3/runtime-configuration/#remove-a-member\n\n
                """
            }
            throw CommandError(lines: hints.joined() + "Couldn't find a member in the cluster with an ID of \(id).")
        }
        do {
            // 410 Gone means that the member was already removed.
            try await client.send(
                .admin("DELETE", "members/" + id), expecting: [204, 410], before: invocation.deadline)
        } catch {
            throw CommandError(
                text: "Received an error trying to remove member \(id): \(error)", status: CommandError.badArguments)
        }
        invocation.console.line("Removed member \(id) from cluster")
    }

    @Sendable static func update(_ invocation: Invocation) async throws {
        guard invocation.arguments.count == 2, let id = invocation.arguments.first, let list = invocation.arguments.last
        else {
            throw CommandError(
                lines:
                    "Provide an ID and a list of comma separated peerURL (0xabcd http://example.com,http://example1.com)"
            )
        }
        let urls = list.split(separator: ",", omittingEmptySubsequences: false).map { String($0) }
        if let problem = urls.lazy.compactMap({ EndpointURL.validationError($0) }).first {
            throw CommandError(lines: problem)
        }
        try await invocation.sendAdmin(.admin("PUT", "members/" + id, body: ["peerURLs": urls]), expecting: [204])
        invocation.console.line("Updated member with ID \(id) in cluster")
    }
}
