/// The `lease` commands.
extension V3 {
    enum LeaseCommands {
        @Sendable static func grant(_ invocation: Invocation) async throws {
            guard invocation.arguments.count == 1 else { throw usageError("lease grant command needs TTL argument") }
            let seconds = try GoNumber.int(invocation.arguments[0]).get { usageError("bad TTL (\($0))") }
            let response = try await withErrorPrefix(prefix: "failed to grant lease") {
                try await invocation.connect().call(.leaseGrant, ["TTL": .int(seconds)])
            }
            let (id, granted) = (response.int("ID"), response.int("TTL"))
            try invocation.printer.print(
                lease: response, simple: Lines("lease \(GoFormat.lease(id)) granted with TTL(\(granted)s)"),
                fields: Lines("\"ID\" : \(id)", "\"TTL\" : \(granted)"),
                json: ["\"ID\":\(id)", "\"TTL\":\(granted)", "\"Error\":\(GoText.json(response.text("error")))"])
        }

        @Sendable static func revoke(_ invocation: Invocation) async throws {
            guard invocation.arguments.count == 1 else { throw usageError("lease revoke command needs 1 argument") }
            let id = try id(invocation)
            let response = try await withErrorPrefix(prefix: "failed to revoke lease") {
                try await invocation.connect().call(.leaseRevoke, ["ID": .int(id)])
            }
            try invocation.printer.print(done: response, "lease \(GoFormat.lease(id)) revoked")
        }

        @Sendable static func timeToLive(_ invocation: Invocation) async throws {
            guard invocation.arguments.count == 1 else { throw usageError("lease timetolive command needs lease ID as argument") }
            let (id, wantsKeys) = (try id(invocation), invocation.flags.bool("keys"))
            let response = try await withConnectionErrorStatus {
                try await invocation.connect().call(.leaseTimeToLive, ["ID": .int(id), "keys": .bool(wantsKeys)])
            }
            let (remaining, granted) = (response.int("TTL"), response.int("grantedTTL"))
            let keys = response.list("keys").compactMap { if case .bytes(let key) = $0 { key } else { nil } }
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
            var fields = Lines("\"ID\" : \(response.int("ID"))", "\"TTL\" : \(remaining)", "\"GrantedTTL\" : \(granted)")
            for key in keys { fields.add("\"Key\" : \(GoFormat.quoted(key))") }
            let list = keys.isEmpty ? "null" : "[" + keys.map(Message.goJSON).joined(separator: ",") + "]"
            try invocation.printer.print(
                lease: response, simple: simple, fields: fields,
                json: ["\"id\":\(response.int("ID"))", "\"ttl\":\(remaining)", "\"granted-ttl\":\(granted)", "\"keys\":\(list)"])
        }

        @Sendable static func list(_ invocation: Invocation) async throws {
            let response = try await withConnectionErrorStatus { try await invocation.connect().call(.leases) }
            let ids = response.messages("leases").map { $0.int("ID") }
            var (simple, fields) = (Lines("found \(ids.count) leases"), Lines())
            for id in ids {
                simple.add(GoFormat.lease(id))
                fields.add("\"ID\" : \(id)")
            }
            try invocation.printer.print(
                lease: response, simple: simple, fields: fields,
                json: ["\"leases\":[" + ids.map { "{\"id\":\($0)}" }.joined(separator: ",") + "]"])
        }

        @Sendable static func keepAlive(_ invocation: Invocation) async throws {
            guard invocation.arguments.count == 1 else { throw usageError("lease keep-alive command needs lease ID as argument") }
            let id = try id(invocation)
            let gateway = try await invocation.connect()
            while true {
                let response = try await withConnectionErrorStatus { try await gateway.call(.leaseKeepAlive, ["ID": .int(id)]) }
                let seconds = response.int("TTL")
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
                    fields: Lines("\"ID\" : \(id)", "\"TTL\" : \(seconds)"), json: ["\"ID\":\(id)", "\"TTL\":\(seconds)"])
                if invocation.flags.bool("once") { return }
                try await Task.sleep(for: Session.renewalInterval(seconds: seconds))
            }
        }

        private static func id(_ invocation: Invocation) throws(CommandError) -> Int64 {
            try GoNumber.int(invocation.arguments[0], radix: 16).get {
                usageError("bad lease ID arg (\($0)), expecting ID in Hex")
            }
        }

        private static func withErrorPrefix(prefix text: String, _ body: () async throws -> Message) async throws -> Message {
            do {
                return try await body()
            } catch let failure as CallError {
                throw CommandError(v3: "\(text) (\(failure))")
            }
        }

        private static func withConnectionErrorStatus(_ body: () async throws -> Message) async throws -> Message {
            do {
                return try await body()
            } catch let failure as CallError {
                throw CommandError(v3: failure.description, status: CommandError.badConnection)
            }
        }

        private static func usageError(_ text: String) -> CommandError { CommandError(v3: text, status: CommandError.badUsage) }
    }
}

extension V3.Printer {
    /// Prints a lease response as etcdctl does: JSON has the header's fields inline, and protobuf has only the header.
    fileprivate func print(lease response: V3.Message, simple: V3.Lines, fields: V3.Lines, json: [String]) throws(CommandError) {
        try print(
            Renderers(
                simple: { simple }, fields: { Self.joined(Self.fields(ofHeader: response.header), fields) },
                json: { "{" + (response.header.goFields(as: .header) + json).joined(separator: ",") + "}" },
                protobuf: { response.header.protobuf(as: .header) }))
    }
}
