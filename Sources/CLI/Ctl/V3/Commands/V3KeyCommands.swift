import EtcdProto
import FoundationEssentials
import GoCompat
import SwiftProtobuf

/// The `get`, `put`, `del` and `compaction` commands.
extension V3 {
    enum KeyCommands {
        @Sendable static func get(_ invocation: Invocation) async throws {
            let flags = invocation.flags
            let request = try rangeRequest(flags, invocation.operands)
            let fallback = V2Fallback(invocation)
            // `set` also tries port 4001, which etcd used before version 2.
            let client = try await invocation.unauthenticatedClient(
                moreDefaults: fallback == nil ? [] : ["127.0.0.1:4001"])
            let user = try invocation.credentials()
            let response: Etcdserverpb_RangeResponse
            var authenticated = client
            do {
                authenticated = try await client.authenticated(as: user)
                response = try await authenticated.call(.range, request)
            } catch CallError.invalidResponse(let reason), CallError.rejected(CallError.unimplemented, let reason) {
                // The server may have only the v2 API.
                guard try await fallback?.printValue(from: client, as: user, revision: nil) != true else { return }
                throw CallError.invalidResponse(reason)
            }
            // The v2 command ignores a second operand, which is the end of a range here.
            if response.kvs.isEmpty,
                try await fallback?.printValue(from: authenticated, as: user, revision: response.header.revision)
                    == true
            {
                return
            }
            var printer = invocation.printer
            if flags.bool("print-value-only") {
                guard printer.format == .simple else {
                    throw CommandError(usage: "print-value-only is only for `--write-out=simple`")
                }
                printer.printsValuesOnly = true
            }
            // etcdctl prints the count only in the `fields` format.
            if flags.bool("count-only"), printer.format != .fields {
                throw CommandError(usage: "--count-only is only for `--write-out=fields`")
            }
            try printer.print(range: response)
        }

        @Sendable static func put(_ invocation: Invocation) async throws {
            let request = try putRequest(invocation.flags, invocation.operands, input: invocation.console.readInput)
            let response = try await invocation.connect().call(.put, request)
            try invocation.printer.print(response, as: .responsePut(response))
        }

        @Sendable static func del(_ invocation: Invocation) async throws {
            let request = try deleteRequest(invocation.flags, invocation.operands)
            let response = try await invocation.connect().call(.deleteRange, request)
            try invocation.printer.print(response, as: .responseDeleteRange(response))
        }

        @Sendable static func compact(_ invocation: Invocation) async throws {
            let text = try invocation.singleArgument("compaction command needs 1 argument")
            let revision = try Int64(parsing: text) { CommandError(v3: $0) }
            let request = Etcdserverpb_CompactionRequest.with {
                $0.revision = revision
                $0.physical = invocation.flags.bool("physical")
            }
            _ = try await invocation.connect().call(.compact, request)
            invocation.console.line("compacted revision \(revision)")
        }

        // MARK: Request builders, shared with txn

        static func rangeRequest(_ flags: ParsedFlags, _ operands: [[UInt8]]) throws(CommandError)
            -> Etcdserverpb_RangeRequest
        {
            guard !operands.isEmpty else {
                throw CommandError(usage: "get command needs one argument as key and an optional argument as range_end")
            }
            try rejectConflictingRangeFlags(flags)
            guard !flags.bool("keys-only") || !flags.bool("count-only") else {
                throw CommandError(usage: "`--keys-only` and `--count-only` cannot be set at the same time, choose one")
            }
            let isSerializable = try isSerializable(flags)
            var request = try range(flags, operands).rangeRequest
            let order: Etcdserverpb_RangeRequest.SortOrder = try choice(
                flags, "order", ["": .none, "ASCEND": .ascend, "DESCEND": .descend], "bad sort order")
            let target: Etcdserverpb_RangeRequest.SortTarget = try choice(
                flags, "sort-by",
                ["": .key, "KEY": .key, "VERSION": .version, "CREATE": .create, "MODIFY": .mod, "VALUE": .value],
                "bad sort target")
            // Ascending by key is the default order. Requesting it explicitly would make the server sort all keys
            // before applying the limit.
            request.sortOrder = target == .key && order == .ascend ? .none : order
            request.sortTarget = target
            request.limit = flags.int("limit")
            request.revision = max(flags.int("rev"), 0)
            request.serializable = isSerializable
            request.minCreateRevision = flags.int("min-create-rev")
            request.maxCreateRevision = flags.int("max-create-rev")
            request.minModRevision = flags.int("min-mod-rev")
            request.maxModRevision = flags.int("max-mod-rev")
            request.keysOnly = flags.bool("keys-only")
            request.countOnly = flags.bool("count-only")
            return request
        }

        /// The meaning of `--consistency`.
        static func isSerializable(_ flags: ParsedFlags) throws(CommandError) -> Bool {
            let text = flags.string("consistency")
            guard ["l", "s"].contains(text) else {
                throw CommandError(
                    v3: "unknown consistency flag \(GoFormat.quoted(text))", status: CommandError.badFeature)
            }
            return text == "s"
        }

        /// - Parameter input: Supplies the value if it is not among the operands.
        static func putRequest(_ flags: ParsedFlags, _ operands: [[UInt8]], input: () throws(CommandError) -> [UInt8])
            throws(CommandError)
            -> Etcdserverpb_PutRequest
        {
            let usage = "put command needs 1 argument and input from stdin or 2 arguments"
            guard let key = operands.first else { throw CommandError(usage: usage) }
            var request = Etcdserverpb_PutRequest()
            request.key = Data(key)
            if flags.bool("ignore-value") {
                guard operands.count == 1 else {
                    throw CommandError(usage: "put command needs only 1 argument when 'ignore-value' is set")
                }
                request.ignoreValue = true
            } else {
                let value = try operands.count > 1 ? operands[1] : input()
                guard operands.count > 1 || !value.isEmpty else { throw CommandError(usage: usage) }
                request.value = Data(value)
            }
            request.lease = try Int64(parsing: flags.string("lease"), radix: 16) {
                CommandError(usage: "bad lease ID (\($0)), expecting ID in Hex")
            }
            request.ignoreLease = flags.bool("ignore-lease")
            request.prevKv = flags.bool("prev-kv")
            return request
        }

        static func deleteRequest(_ flags: ParsedFlags, _ operands: [[UInt8]]) throws(CommandError)
            -> Etcdserverpb_DeleteRangeRequest
        {
            guard operands.count == 1 || operands.count == 2 else {
                throw CommandError(usage: "del command needs one argument as key and an optional argument as range_end")
            }
            try rejectConflictingRangeFlags(flags)
            var request = try range(flags, operands).deleteRequest
            request.prevKv = flags.bool("prev-kv")
            return request
        }

        private static func rejectConflictingRangeFlags(_ flags: ParsedFlags) throws(CommandError) {
            guard !flags.bool("prefix") || !flags.bool("from-key") else {
                throw CommandError(usage: "`--prefix` and `--from-key` cannot be set at the same time, choose one")
            }
        }

        private static func range(_ flags: ParsedFlags, _ operands: [[UInt8]]) throws(CommandError) -> KeyRange {
            let isOpen = flags.bool("prefix") || flags.bool("from-key")
            if operands.count > 1 {
                guard !isOpen else {
                    throw CommandError(
                        usage: "too many arguments, only accept one argument when `--prefix` or `--from-key` is set")
                }
                return KeyRange(key: operands[0], end: operands[1])
            }
            if flags.bool("prefix") { return .prefix(operands[0]) }
            return flags.bool("from-key") ? .from(operands[0]) : KeyRange(key: operands[0])
        }

        private static func choice<Choice>(
            _ flags: ParsedFlags, _ name: String, _ choices: [String: Choice], _ errorPrefix: String
        ) throws(CommandError) -> Choice {
            guard let choice = choices[flags.string(name).uppercased()] else {
                throw CommandError(v3: "\(errorPrefix) \(flags.string(name))", status: CommandError.badFeature)
            }
            return choice
        }
    }
}

extension FixedWidthInteger where Self: Sendable {
    /// Parses an integer in a fixed base, as Go's `strconv` does.
    ///
    /// - Parameter failure: Receives `strconv`'s error message.
    init(parsing text: String, radix: Int = 10, failure: (String) -> CommandError) throws(CommandError) {
        let result = GoLiteral.integer(text, as: Self.self, radix: radix)
        guard let value = result.number else {
            let reason = result == .outOfRange ? "value out of range" : "invalid syntax"
            throw failure(
                "strconv.\(Self.isSigned ? "ParseInt" : "ParseUint"): parsing \(GoFormat.quoted(text)): \(reason)")
        }
        self = value
    }
}
