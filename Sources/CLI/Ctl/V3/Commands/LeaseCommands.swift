import EtcdClient
import EtcdProto
import FoundationEssentials
import GoCompat
import SwiftProtobuf

/// The `lease` commands.
extension V3 {
    enum LeaseCommands {
        @Sendable static func grant(_ invocation: Invocation) async throws {
            let text: String = try invocation.singleArgument("lease grant command needs TTL argument")
            let seconds = try Int64(parsing: text) { CommandError(usage: "bad TTL (\($0))") }
            let response = try await call(
                .leaseGrant, .with { $0.ttl = seconds }, with: invocation.connect(), prefix: "failed to grant lease")
            let id = response.id
            let granted = response.ttl
            try invocation.printer.print(
                lease: response.header, simple: { $0.add("lease \(GoFormat.lease(id)) granted with TTL(\(granted)s)") },
                fields: ["\"ID\" : \(invocation.printer.text(ofLease: id))", "\"TTL\" : \(granted)"],
                json: ["\"ID\":\(id)", "\"TTL\":\(granted)", "\"Error\":\(GoText.json(response.error))"])
        }

        @Sendable static func revoke(_ invocation: Invocation) async throws {
            let id = try id(invocation, "lease revoke command needs 1 argument")
            let response = try await call(
                .leaseRevoke, .with { $0.id = id }, with: invocation.connect(), prefix: "failed to revoke lease")
            try invocation.printer.print(done: response, response.header, "lease \(GoFormat.lease(id)) revoked")
        }

        @Sendable static func timeToLive(_ invocation: Invocation) async throws {
            let id = try id(invocation, "lease timetolive command needs lease ID as argument")
            let wantsKeys = invocation.flags.bool("keys")
            let request = Etcdserverpb_LeaseTimeToLiveRequest.with {
                $0.id = id
                $0.keys = wantsKeys
            }
            let response = try await call(.leaseTimeToLive, request, with: invocation.connect())
            let remaining = response.ttl
            let granted = response.grantedTtl
            let keys = response.keys.map { Array($0) }
            var line = Array("lease \(GoFormat.lease(id)) granted with TTL(\(granted)s), remaining(\(remaining)s)".utf8)
            if granted == 0, remaining == -1 {
                line = Array("lease \(GoFormat.lease(id)) already expired".utf8)
            } else if wantsKeys {
                line += Array(", attached keys([".utf8) + keys.joined(separator: Array(" ".utf8)) + Array("])".utf8)
            }
            var fields = [
                "\"ID\" : \(invocation.printer.text(ofLease: response.id))", "\"TTL\" : \(remaining)",
                "\"GrantedTTL\" : \(granted)",
            ]
            fields += keys.map { "\"Key\" : \(GoFormat.quoted($0))" }
            let list =
                keys.isEmpty
                ? "null" : "[" + response.keys.map { "\"\($0.base64EncodedString())\"" }.joined(separator: ",") + "]"
            try invocation.printer.print(
                lease: response.header, simple: { $0.add(line) }, fields: fields,
                json: [
                    "\"id\":\(response.id)", "\"ttl\":\(remaining)", "\"granted-ttl\":\(granted)", "\"keys\":\(list)",
                ])
        }

        @Sendable static func list(_ invocation: Invocation) async throws {
            let response = try await call(.leases, .init(), with: invocation.connect())
            let ids = response.leases.map { $0.id }
            let rows = [["found \(ids.count) leases"]] + ids.map { [GoFormat.lease($0)] }
            let fields = ids.map { "\"ID\" : \(invocation.printer.text(ofLease: $0))" }
            try invocation.printer.print(
                lease: response.header, simple: { $0.add(rows: rows) }, fields: fields,
                json: ["\"leases\":[" + ids.map { "{\"id\":\($0)}" }.joined(separator: ",") + "]"])
        }

        @Sendable static func keepAlive(_ invocation: Invocation) async throws {
            let id = try id(invocation, "lease keep-alive command needs lease ID as argument")
            let client = try await invocation.connect()
            func printRenewal(_ response: Etcdserverpb_LeaseKeepAliveResponse) throws {
                let seconds = response.ttl
                try invocation.printer.print(
                    lease: response.header,
                    simple: { $0.add("lease \(GoFormat.lease(id)) keepalived with TTL(\(seconds))") },
                    fields: ["\"ID\" : \(invocation.printer.text(ofLease: id))", "\"TTL\" : \(seconds)"],
                    json: ["\"ID\":\(id)", "\"TTL\":\(seconds)"])
            }
            let first = try await call(.leaseKeepAlive, .with { $0.id = id }, with: client)
            if first.ttl > 0 {
                try printRenewal(first)
                if invocation.flags.bool("once") { return }
                do {
                    try await client.keepAlive(lease: id, seconds: first.ttl, since: .now, onRenewal: printRenewal)
                } catch let failure as CallError {
                    throw CommandError(
                        v3:
                            "lease \(GoFormat.lease(id)) was not renewed within its TTL (\(failure)); check it with lease timetolive",
                        status: CommandError.badConnection)
                }
            } else if invocation.flags.bool("once") {
                throw CommandError(v3: "etcdserver: requested lease not found", status: CommandError.badConnection)
            }
            if invocation.printer.format == .simple {
                invocation.console.line("lease \(GoFormat.lease(id)) expired or revoked.")
            }
        }

        private static func id(_ invocation: Invocation, _ usage: String) throws(CommandError) -> Int64 {
            try Int64(parsing: invocation.singleArgument(usage), radix: 16) {
                CommandError(usage: "bad lease ID arg (\($0)), expecting ID in Hex")
            }
        }

        /// A failure without a `prefix` has the exit status of a bad connection, as in etcdctl.
        private static func call<Request, Response>(
            _ method: RPC<Request, Response>, _ request: Request, with client: Client, prefix: String? = nil
        ) async throws -> Response {
            do {
                return try await client.call(method, request)
            } catch let failure as CallError {
                if let prefix { throw CommandError(v3: "\(prefix) (\(failure))") }
                throw CommandError(v3: failure.description, status: CommandError.badConnection)
            }
        }
    }
}

extension V3.Printer {
    /// Prints a lease response as etcdctl does: JSON has the header's fields inline, and protobuf has only the header.
    fileprivate func print(lease header: Etcdserverpb_ResponseHeader, simple: Writer, fields: [String], json: [String])
        throws(CommandError)
    {
        try print(
            simple: simple,
            fields: { lines in
                addFields(header, to: &lines)
                for field in fields { lines.add(field) }
            },
            json: { "{" + ([header.goJSONMembers].compactMap { $0 } + json).joined(separator: ",") + "}" },
            protobuf: { header.protobuf })
    }
}
