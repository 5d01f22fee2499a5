import EtcdProto
import FoundationEssentials
import GoCompat
import SwiftProtobuf

/// The `lease` commands.
extension V3 {
    enum LeaseCommands {
        @Sendable static func grant(_ invocation: Invocation) async throws {
            guard invocation.arguments.count == 1 else { throw CommandError(usage: "lease grant command needs TTL argument") }
            let seconds = try Int64(parsing: invocation.arguments[0]) { CommandError(usage: "bad TTL (\($0))") }
            let response = try await withErrorPrefix(prefix: "failed to grant lease") {
                try await invocation.connect().call(.leaseGrant, .with { $0.ttl = seconds })
            }
            let (id, granted) = (response.id, response.ttl)
            try invocation.printer.print(
                lease: response, simple: Lines("lease \(GoFormat.lease(id)) granted with TTL(\(granted)s)"),
                fields: Lines("\"ID\" : \(invocation.printer.text(ofLease: id))", "\"TTL\" : \(granted)"),
                json: ["\"ID\":\(id)", "\"TTL\":\(granted)", "\"Error\":\(GoText.json(response.error))"])
        }

        @Sendable static func revoke(_ invocation: Invocation) async throws {
            guard invocation.arguments.count == 1 else { throw CommandError(usage: "lease revoke command needs 1 argument") }
            let id = try id(invocation)
            let response = try await withErrorPrefix(prefix: "failed to revoke lease") {
                try await invocation.connect().call(.leaseRevoke, .with { $0.id = id })
            }
            try invocation.printer.print(done: response, "lease \(GoFormat.lease(id)) revoked")
        }

        @Sendable static func timeToLive(_ invocation: Invocation) async throws {
            guard invocation.arguments.count == 1 else {
                throw CommandError(usage: "lease timetolive command needs lease ID as argument")
            }
            let (id, wantsKeys) = (try id(invocation), invocation.flags.bool("keys"))
            let request = Etcdserverpb_LeaseTimeToLiveRequest.with {
                $0.id = id
                $0.keys = wantsKeys
            }
            let response = try await withConnectionErrorStatus { try await invocation.connect().call(.leaseTimeToLive, request) }
            let (remaining, granted) = (response.ttl, response.grantedTtl)
            let keys = response.keys.map { Array($0) }
            var simple = Lines()
            if granted == 0, remaining == -1 {
                simple.add("lease \(GoFormat.lease(id)) already expired")
            } else {
                var line = Array("lease \(GoFormat.lease(id)) granted with TTL(\(granted)s), remaining(\(remaining)s)".utf8)
                if wantsKeys {
                    line += Array(", attached keys([".utf8) + keys.joined(separator: Array(" ".utf8)) + Array("])".utf8)
                }
                simple.add(line)
            }
            var fields = Lines(
                "\"ID\" : \(invocation.printer.text(ofLease: response.id))", "\"TTL\" : \(remaining)",
                "\"GrantedTTL\" : \(granted)")
            for key in keys { fields.add("\"Key\" : \(GoFormat.quoted(key))") }
            let list =
                keys.isEmpty ? "null" : "[" + response.keys.map { "\"\($0.base64EncodedString())\"" }.joined(separator: ",") + "]"
            try invocation.printer.print(
                lease: response, simple: simple, fields: fields,
                json: ["\"id\":\(response.id)", "\"ttl\":\(remaining)", "\"granted-ttl\":\(granted)", "\"keys\":\(list)"])
        }

        @Sendable static func list(_ invocation: Invocation) async throws {
            let response = try await withConnectionErrorStatus { try await invocation.connect().call(.leases) }
            let ids = response.leases.map { $0.id }
            var (simple, fields) = (Lines("found \(ids.count) leases"), Lines())
            for id in ids {
                simple.add(GoFormat.lease(id))
                fields.add("\"ID\" : \(invocation.printer.text(ofLease: id))")
            }
            try invocation.printer.print(
                lease: response, simple: simple, fields: fields,
                json: ["\"leases\":[" + ids.map { "{\"id\":\($0)}" }.joined(separator: ",") + "]"])
        }

        @Sendable static func keepAlive(_ invocation: Invocation) async throws {
            guard invocation.arguments.count == 1 else {
                throw CommandError(usage: "lease keep-alive command needs lease ID as argument")
            }
            let id = try id(invocation)
            let client = try await invocation.connect()
            while true {
                let response = try await withConnectionErrorStatus {
                    try await client.call(.leaseKeepAlive, .with { $0.id = id })
                }
                let seconds = response.ttl
                guard seconds > 0 else {
                    if invocation.flags.bool("once") {
                        throw CommandError(v3: "etcdserver: requested lease not found", status: CommandError.badConnection)
                    }
                    if invocation.printer.format == .simple {
                        invocation.console.line("lease \(GoFormat.lease(id)) expired or revoked.")
                    }
                    return
                }
                try invocation.printer.print(
                    lease: response, simple: Lines("lease \(GoFormat.lease(id)) keepalived with TTL(\(seconds))"),
                    fields: Lines("\"ID\" : \(invocation.printer.text(ofLease: id))", "\"TTL\" : \(seconds)"),
                    json: ["\"ID\":\(id)", "\"TTL\":\(seconds)"])
                if invocation.flags.bool("once") { return }
                try await Task.sleep(for: Session.renewalInterval(seconds: seconds))
            }
        }

        private static func id(_ invocation: Invocation) throws(CommandError) -> Int64 {
            try Int64(parsing: invocation.arguments[0], radix: 16) {
                CommandError(usage: "bad lease ID arg (\($0)), expecting ID in Hex")
            }
        }

        private static func withErrorPrefix<Response>(prefix text: String, _ body: () async throws -> Response) async throws
            -> Response
        {
            do {
                return try await body()
            } catch let failure as CallError {
                throw CommandError(v3: "\(text) (\(failure))")
            }
        }

        private static func withConnectionErrorStatus<Response>(_ body: () async throws -> Response) async throws -> Response {
            do {
                return try await body()
            } catch let failure as CallError {
                throw CommandError(v3: failure.description, status: CommandError.badConnection)
            }
        }
    }
}

extension V3.Printer {
    /// Prints a lease response as etcdctl does: JSON has the header's fields inline, and protobuf has only the header.
    fileprivate func print(lease response: some V3.PrintableResponse, simple: V3.Lines, fields: V3.Lines, json: [String])
        throws(CommandError)
    {
        try print(
            Renderers(
                simple: { simple }, fields: { Self.joined(self.fields(ofHeader: response.header), fields) },
                json: { "{" + ([response.header.goJSONMembers].compactMap { $0 } + json).joined(separator: ",") + "}" },
                protobuf: { response.header.protobuf }))
    }
}
