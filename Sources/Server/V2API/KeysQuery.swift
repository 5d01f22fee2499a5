import Auth
import GoCompat
import HTTPTransport
import V2Store

/// The operation that a `/v2/keys` request specifies.
enum KeysOperation: Equatable {
    case read(recursive: Bool, quorum: Bool)
    /// `since` is zero when there is no `waitIndex`.
    case watch(recursive: Bool, isStream: Bool, since: UInt64)
    case change(Command, onlyAction: Bool)

    var permission: PermissionType {
        switch self {
        case .read, .watch: .read
        case .change: .write
        }
    }
}

/// Validates the parameters in etcd's order and selects the operation.
enum KeysQuery {
    static func operation(
        _ verb: HTTPVerb, _ path: TreePath, _ parameters: KeysParameters
    ) throws(V2Error) -> KeysOperation {
        let previousIndex = try index(parameters[.previousIndex], "invalid value for \"prevIndex\"")
        let waitIndex = try index(parameters[.waitIndex], "invalid value for \"waitIndex\"")
        let recursive = try flag(parameters[.recursive], "invalid value for \"recursive\"") ?? false
        _ = try flag(parameters[.sorted], "invalid value for \"sorted\"")
        let wait = try flag(parameters[.wait], "invalid value for \"wait\"") ?? false
        let dir = try flag(parameters[.dir], "invalid value for \"dir\"") ?? false
        let quorum = try flag(parameters[.quorum], "invalid value for \"quorum\"") ?? false
        let stream = try flag(parameters[.stream], "invalid value for \"stream\"") ?? false
        if wait, verb != .get { throw .field("\"wait\" can only be used with GET requests") }
        if let given = parameters[.previousValue], given.isEmpty {
            throw .previousValue("\"prevValue\" cannot be empty")
        }
        let onlyAction = try flag(parameters[.noValueOnSuccess], "invalid value for \"noValueOnSuccess\"") ?? false
        let ttl = try ttl(parameters[.ttl])
        let mustExist = try flag(parameters[.previousExists], "invalid value for prevExist")
        let refresh = try flag(parameters[.refresh], "invalid value for refresh") ?? false
        if refresh, !(parameters[.value] ?? []).isEmpty { throw .refreshValue }
        if refresh, ttl == nil { throw .refreshTTL }

        switch verb {
        case .get, .head, .options, .other:
            if wait, !quorum { return .watch(recursive: recursive, isStream: stream, since: waitIndex ?? 0) }
            // HEAD is always a local read.
            return .read(recursive: recursive, quorum: quorum && verb == .get)
        case .delete:
            var command = Command(.delete, path)
            command.previousValue = parameters[.previousValue]
            command.previousIndex = previousIndex ?? 0
            if command.isConditional { command.operation = .compareAndDelete }
            // In etcd, `recursive` implies `dir`; the v2 store applies the same rule.
            command.isDirectory = dir
            command.isRecursive = recursive
            return .change(command, onlyAction: false)
        case .post:
            var command = Command(.createInOrder, path)
            command.fill(parameters[.value], isDirectory: dir, ttl: nanoseconds(ttl))
            return .change(command, onlyAction: onlyAction)
        case .put:
            var command = Command(.set, path)
            command.operation = putOperation(mustExist, parameters[.previousValue] != nil || (previousIndex ?? 0) != 0)
            let mayCreate = command.operation == .set || command.operation == .create
            command.fill(parameters[.value], isDirectory: mayCreate && dir, ttl: nanoseconds(ttl))
            if command.operation == .compareAndSwap {
                command.previousValue = parameters[.previousValue]
                command.previousIndex = previousIndex ?? 0
            }
            command.isRefresh = refresh && command.operation != .create
            return .change(command, onlyAction: onlyAction)
        }
    }

    /// The `recursive` flag as sent, even if the method ignores it. If it is set, permissions on single keys do not
    /// apply.
    static func isRecursive(_ parameters: KeysParameters) -> Bool {
        // `operation` has already reported an invalid value.
        (try? flag(parameters[.recursive], "")) ?? false
    }

    private static func putOperation(_ mustExist: Bool?, _ isConditional: Bool) -> Command.Operation {
        switch mustExist {
        case .some(false): .create
        case .some(true): isConditional ? .compareAndSwap : .update
        case .none: isConditional ? .compareAndSwap : .set
        }
    }

    /// Returns nil, meaning no expiry, if the time overflows: as in etcd, an excessive TTL makes the key permanent.
    private static func nanoseconds(_ ttl: UInt64?) -> Int64? {
        ttl.flatMap { Int64(exactly: Int128($0) * 1_000_000_000) }
    }

    private static func ttl(_ text: [UInt8]?) throws(V2Error) -> UInt64? {
        guard let text, !text.isEmpty else { return nil }
        guard let number = text.span.decimal else { throw .ttl("invalid value for \"ttl\"") }
        return number
    }

    private static func index(_ text: [UInt8]?, _ cause: StaticString) throws(V2Error) -> UInt64? {
        guard let text else { return nil }
        guard let number = text.span.decimal else { throw .index(cause) }
        return number
    }

    /// Accepts exactly the strings that Go's `strconv.ParseBool` accepts.
    private static func flag(_ text: [UInt8]?, _ cause: StaticString) throws(V2Error) -> Bool? {
        guard let text else { return nil }
        guard text.count <= "false".utf8.count, let value = GoLiteral.bool(String(decoding: text, as: UTF8.self)) else {
            throw .field(cause)
        }
        return value
    }
}

extension Command {
    fileprivate var isConditional: Bool { previousValue != nil || previousIndex != 0 }

    /// A directory has no value, even if one was sent.
    fileprivate mutating func fill(_ value: [UInt8]?, isDirectory: Bool, ttl: Int64?) {
        self.isDirectory = isDirectory
        self.ttl = ttl
        if !isDirectory { self.value = value ?? [] }
    }
}
