import EtcdProto
import FoundationEssentials
import GoCompat

/// The `txn` command. Reads the comparisons, the success requests and the failure requests, one per line, with an empty
/// line after each section.
extension V3 {
    enum TransactionCommand {
        /// The highest `--max-txn-ops` of a member. A parsed line takes many times its size.
        private static let maxSectionLines = 500_000

        @Sendable static func run(_ invocation: Invocation) async throws {
            try invocation.requireArguments(0, "txn command does not accept argument")
            let client = try await invocation.connect()
            var totalBytes = 0
            func readSection<Item>(_ prompt: String, _ read: ([UInt8]) throws(CommandError) -> Item) throws -> [Item] {
                if invocation.flags.bool("interactive") { invocation.console.line(prompt) }
                var items: [Item] = []
                while true {
                    guard let line = try invocation.console.readCompleteLine() else {
                        let reason = ": each of the three sections must end with an empty line; nothing was sent"
                        throw inputError("EOF" + (invocation.context.program.isOfEtcd ? "" : reason))
                    }
                    totalBytes += line.count
                    guard totalBytes <= InputReader.maxBytes else { throw InputReader.tooLarge("the transaction") }
                    let text = InputLine.trimmed(line)
                    guard !text.isEmpty else { return items }
                    guard items.count < maxSectionLines else { throw inputError("too many operations in txn request") }
                    items.append(try read(text))
                }
            }
            var request = Etcdserverpb_TxnRequest()
            request.compare = try readSection("compares:", comparison)
            request.success = try readSection("success requests (get, put, del):", operation)
            request.failure = try readSection("failure requests (get, put, del):", operation)
            let response = try await client.call(.transaction, request)
            try invocation.printer.print(transaction: response, as: invocation.options.release)
        }

        /// Parses a `get`, `put` or `del` line, which accepts the same flags as the command.
        static func operation(_ line: [UInt8]) throws(CommandError) -> Etcdserverpb_RequestOp {
            let text = String(decoding: line, as: UTF8.self)
            let words = try InputLine.words(of: line)
            guard let name = words.first, words.count > 1 else {
                throw inputError("invalid txn compare request: \(text)")
            }
            let texts = words.dropFirst().map { String(decoding: $0, as: UTF8.self) }
            guard let command = CommandTable.operations.first(where: { $0.name.utf8.elementsEqual(name) }),
                let parsed = try? LongFlagParser(flags: command.flags).parse(texts)
            else { throw inputError("invalid txn request: \(text)") }
            // Use the original bytes, because a key need not be valid UTF-8.
            let operands = parsed.operandPositions.map { words[$0 + 1] }
            var operation = Etcdserverpb_RequestOp()
            switch command.name {
            case "get": operation.requestRange = try KeyCommands.rangeRequest(parsed.flags, operands)
            case "put":
                operation.requestPut = try KeyCommands.putRequest(parsed.flags, operands) { () throws(CommandError) in
                    []
                }
            default: operation.requestDeleteRange = try KeyCommands.deleteRequest(parsed.flags, operands)
            }
            return operation
        }

        /// Parses a comparison such as `value("key") = "1"`. Other targets are `version`, `create`, `mod` and `lease`;
        /// other operators are `<`, `>` and `!=`.
        static func comparison(_ line: [UInt8]) throws(CommandError) -> Etcdserverpb_Compare {
            let text = String(decoding: line, as: UTF8.self)
            guard let parenthesis = line.firstIndex(of: UInt8(ascii: "(")) else {
                throw inputError("malformed comparison: \(text)")
            }
            let target = String(decoding: line[..<parenthesis], as: UTF8.self)
            var key: [UInt8] = []
            var sign: String = ""
            var value: [UInt8] = []
            /// The error includes the parts parsed so far.
            func malformed() -> CommandError {
                inputError(
                    "malformed comparison: \(text); got \(target)(\(GoFormat.quoted(key))) \(sign) \(GoFormat.quoted(value))"
                )
            }
            var rest = line[(parenthesis + 1)...]
            func quoted() throws(CommandError) -> [UInt8] {
                guard rest.first == UInt8(ascii: "\""), let end = InputLine.endOfQuoted(rest),
                    let word = GoLiteral.unquoted(rest[..<end])
                else {
                    throw malformed()
                }
                rest = rest[end...]
                return word
            }
            key = try quoted()
            guard rest.popFirst() == UInt8(ascii: ")") else { throw malformed() }
            let word = rest.drop(while: InputLine.isWhitespace).prefix { !InputLine.isWhitespace($0) }
            sign = String(decoding: word, as: UTF8.self)
            rest = rest[word.endIndex...].drop(while: InputLine.isWhitespace)
            value = try quoted()
            let results: [String: Etcdserverpb_Compare.CompareResult] = [
                "=": .equal, ">": .greater, "<": .less, "!=": .notEqual,
            ]
            guard let result = results[sign] else { throw malformed() }
            func integerOperand(radix: Int = 10) throws(CommandError) -> Int64 {
                try Int64(parsing: String(decoding: value, as: UTF8.self), radix: radix) { _ in
                    inputError("invalid txn compare request: \(text)")
                }
            }
            var compare = Etcdserverpb_Compare()
            compare.key = Data(key)
            compare.result = result
            let operand: (Etcdserverpb_Compare.CompareTarget, Etcdserverpb_Compare.OneOf_TargetUnion) =
                switch target {
                case "ver", "version": (.version, .version(try integerOperand()))
                case "c", "create": (.create, .createRevision(try integerOperand()))
                case "m", "mod": (.mod, .modRevision(try integerOperand()))
                case "val", "value": (.value, .value(Data(value)))
                case "lease": (.lease, .lease(try integerOperand(radix: 16)))
                default: throw inputError("malformed comparison: \(text) (unknown target \(target))")
                }
            compare.target = operand.0
            compare.targetUnion = operand.1
            return compare
        }

        private static func inputError(_ text: String) -> CommandError {
            CommandError(v3: text, status: CommandError.invalidInput)
        }
    }
}
