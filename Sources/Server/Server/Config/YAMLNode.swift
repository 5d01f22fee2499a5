import CYAML

/// A node of a YAML document. libyaml parses the text.
///
/// Yams wraps the same parser, but links all of Foundation, which adds 40 MB of ICU data to the executable.
struct YAMLNode {
    struct Scalar {
        let string: String
        /// False if the scalar is quoted or tagged `!!str`, which makes it a string whatever it looks like.
        let isPlain: Bool
    }

    struct Pair {
        let key: YAMLNode
        let value: YAMLNode
    }

    /// Exactly one of these three is set. A mapping has its merge keys (`<<`) resolved, and may repeat a key.
    private(set) var scalar: Scalar?
    private(set) var sequence: [YAMLNode]?
    private(set) var mapping: [Pair]?
    /// The number of levels, including those that aliases add.
    private var height = 1

    init(mapping: [Pair]? = nil) { self.mapping = mapping }

    /// Bounds the recursion of parsing and of deallocation.
    private static let maxHeight = 32

    var isNull: Bool { plainText.map(["", "~", "null", "Null", "NULL"].contains) ?? false }

    /// The value of a YAML 1.1 boolean.
    var bool: Bool? {
        switch plainText?.lowercased() {
        case "true", "yes", "on": true
        case "false", "no", "off": false
        default: nil
        }
    }

    /// Whether go-yaml reads this as an integer or a float. One that overflows, such as the token `5e812345`, is a
    /// string.
    var isNumber: Bool {
        let number = /[-+]?(0[xX][0-9a-fA-F]+|0[oO][0-7]+|0[bB][01]+|(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?)/
        guard let text = plainText, !text.hasPrefix("_") else { return false }
        let digits = text.filter { $0 != "_" }
        return digits.wholeMatch(of: number) != nil
            && (digits.contains(where: "xXoObB".contains) || Double(digits)?.isFinite == true)
    }

    /// The decimal form of a float that is a whole number, such as `8.589934592e+09`, which Helm writes for large
    /// integers.
    var wholeFloat: String? {
        guard isNumber, let text = plainText?.filter({ $0 != "_" }), !text.lowercased().contains("x"),
            text.contains(where: ".eE".contains), let number = Double(text)
        else { return nil }
        return Int64(exactly: number).map { String($0) }
    }

    private var plainText: String? { scalar.flatMap { $0.isPlain ? $0.string : nil } }

    /// Parses a stream into its documents. libyaml reads UTF-8 and, after a byte order mark, UTF-16.
    static func parse(_ bytes: [UInt8]) throws(StartupError) -> [YAMLNode] {
        let reader = try Reader(bytes)
        _ = try reader.next()
        var documents: [YAMLNode] = []
        while try reader.next().type == YAML_DOCUMENT_START_EVENT, let root = try reader.node(depth: 1) {
            documents.append(root)
            _ = try reader.next()
        }
        return documents
    }

    private static func syntaxError(_ text: String) -> StartupError {
        .verification("error converting YAML to JSON: yaml: \(text)")
    }

    /// The parts of a libyaml event that outlive it.
    private struct Event {
        let type: yaml_event_type_t
        let line: Int
        var anchor: String?
        var scalar: Scalar?

        init(_ event: yaml_event_t) {
            func string(_ text: UnsafeMutablePointer<UInt8>?) -> String? { text.map { String(cString: $0) } }
            type = event.type
            line = event.start_mark.line + 1
            switch type {
            case YAML_ALIAS_EVENT: anchor = string(event.data.alias.anchor)
            case YAML_SEQUENCE_START_EVENT: anchor = string(event.data.sequence_start.anchor)
            case YAML_MAPPING_START_EVENT: anchor = string(event.data.mapping_start.anchor)
            case YAML_SCALAR_EVENT:
                let data = event.data.scalar
                anchor = string(data.anchor)
                scalar = Scalar(
                    string: String(decoding: UnsafeBufferPointer(start: data.value, count: data.length), as: UTF8.self),
                    isPlain: data.style == YAML_PLAIN_SCALAR_STYLE && string(data.tag) != "tag:yaml.org,2002:str")
            default: break
            }
        }

        func error(_ problem: String) -> StartupError { syntaxError("line \(line): \(problem)") }
    }

    /// Builds nodes from libyaml's events.
    private final class Reader {
        // On the heap, because the parser keeps pointers to itself and to the input.
        private let parser = UnsafeMutablePointer<yaml_parser_t>.allocate(capacity: 1)
        private let input: UnsafeMutableBufferPointer<UInt8>
        private var anchors: [String: YAMLNode] = [:]
        /// Bounds the work of merge keys, which aliases can multiply.
        private var mergeBudget = 100_000

        init(_ bytes: [UInt8]) throws(StartupError) {
            // One more byte, so that empty input has an address too.
            input = .allocate(capacity: bytes.count + 1)
            _ = input.initialize(from: bytes)
            guard yaml_parser_initialize(parser) == 1 else { throw syntaxError("out of memory") }
            yaml_parser_set_input_string(parser, input.baseAddress, input.count - 1)
        }

        deinit {
            yaml_parser_delete(parser)
            parser.deallocate()
            input.deallocate()
        }

        func next() throws(StartupError) -> Event {
            var event = yaml_event_t()
            guard yaml_parser_parse(parser, &event) == 1 else {
                let problem = parser.pointee.problem.map { String(cString: $0) } ?? "cannot be read"
                let hasLine = parser.pointee.error != YAML_READER_ERROR
                throw syntaxError(hasLine ? "line \(parser.pointee.problem_mark.line + 1): \(problem)" : problem)
            }
            defer { yaml_event_delete(&event) }
            return Event(event)
        }

        /// Reads the next node; nil at the end of the enclosing sequence or mapping.
        func node(depth: Int) throws(StartupError) -> YAMLNode? {
            let event = try next()
            var node = YAMLNode()
            switch event.type {
            case YAML_ALIAS_EVENT:
                guard let target = anchors[event.anchor ?? ""] else { throw event.error("found undefined alias") }
                return target
            case YAML_SCALAR_EVENT: node.scalar = event.scalar
            case YAML_SEQUENCE_START_EVENT, YAML_MAPPING_START_EVENT:
                guard depth < maxHeight else { throw event.error("nested too deeply") }
                var children: [YAMLNode] = []
                while let child = try self.node(depth: depth + 1) { children.append(child) }
                node.height += children.map(\.height).max() ?? 0
                guard node.height <= maxHeight else { throw event.error("nested too deeply") }
                if event.type == YAML_SEQUENCE_START_EVENT {
                    node.sequence = children
                } else {
                    node.mapping = try pairs(children, at: event)
                }
            default: return nil
            }
            if let anchor = event.anchor { anchors[anchor] = node }
            return node
        }

        /// A mapping's own keys take precedence over merged ones, and earlier merged mappings over later ones.
        private func pairs(_ nodes: [YAMLNode], at event: Event) throws(StartupError) -> [Pair] {
            let all = stride(from: 1, to: nodes.count, by: 2).map { Pair(key: nodes[$0 - 1], value: nodes[$0]) }
            var pairs = all.filter { $0.key.plainText != "<<" }
            for merge in all where merge.key.plainText == "<<" {
                for source in merge.value.sequence ?? [merge.value] {
                    guard let merged = source.mapping else {
                        throw event.error("map merge requires map or sequence of maps as the value")
                    }
                    mergeBudget -= 1 + merged.count + pairs.count
                    guard mergeBudget >= 0 else { throw event.error("too many merged keys") }
                    let taken = Set(pairs.map(\.key.scalar?.string))
                    pairs += merged.filter { !taken.contains($0.key.scalar?.string) }
                }
            }
            return pairs
        }
    }
}
