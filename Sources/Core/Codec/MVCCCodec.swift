import MVCC

/// Encodes an MVCC store command as an entry payload, version 1. Most of it is readable in a SQLite shell:
///
///     operation   path               value                     options
///     put         key                value                     empty, or the other request fields
///     delete      first key          empty                     the other request fields
///     txn, range  one of its keys    that key's new value      the other request fields, without repeating that key and value
///     compact     empty              revision
///     forget      empty              log index
///     grant       lease              seconds
///     revoke      empty              one lease per line
///     expire      like revoke, for leases whose TTL has run out
///     checkpoint  lease clock        one "lease deadline" per line
///
/// Lease IDs are written as 16 hexadecimal digits, as in etcdctl.
package enum MVCCCodec {
    package static let version: UInt8 = 1

    /// The raw values are stored (`log.operation`); never renumber.
    package enum Kind: UInt8, Sendable {
        case put = 1
        case delete = 2
        case txn = 3
        case range = 4
        case compact = 5
        case grant = 6
        case revoke = 7
        case expire = 8
        case checkpoint = 11
        case forget = 12
    }

    /// The maximum nesting depth of transactions. etcd rejects its clients' requests well below this depth.
    package static let maxDepth = 128
    /// The maximum number of operations and compares in one command, across all branches.
    package static let maxParts = 1 << 19

    /// A command that exceeds the limits above produces a payload that `decode` rejects.
    package static func encode(_ command: MVCCCommand, time: Int64, client: [UInt8], request: UInt64) -> EntryPayload {
        var kind = Kind.put
        var path: [UInt8] = []
        var value: [UInt8] = []
        var options: [UInt8] = []
        switch command {
        case .operation(let operation):
            var primary = PrimaryKeyValue()
            primary.scan(in: operation)
            path = primary.key ?? []
            value = primary.value ?? []
            var writer = OperationWriter(key: path, value: value)
            switch operation {
            case .put(let request): writer.writeRest(of: request)
            case .delete(let request):
                kind = .delete
                writer.write(request)
            case .range(let request):
                kind = .range
                writer.write(request)
            case .txn(let txn):
                kind = .txn
                writer.write(txn)
            }
            options = writer.bytes
        case .compact(let revision):
            kind = .compact
            value = Array("\(revision)".utf8)
        case .forget(let index):
            value = Array("\(index)".utf8)
            kind = .forget
        case .grant(let lease, let seconds):
            path = text(ofLease: lease)
            kind = .grant
            value = Array("\(seconds)".utf8)
        case .revoke(let leases, let isExpiry):
            kind = isExpiry ? .expire : .revoke
            value = Array(leases.map(text(ofLease:)).joined(separator: [UInt8(ascii: "\n")]))
        case .checkpoint(let change):
            let lines = change.deadlines.sorted { $0.key < $1.key }.map {
                text(ofLease: $0.key) + Array(" \($0.value)".utf8)
            }
            kind = .checkpoint
            path = Array("\(change.clock)".utf8)
            value = Array(lines.joined(separator: [UInt8(ascii: "\n")]))
        }
        return EntryPayload(
            kind: .mvcc, version: version, operation: kind.rawValue, path: path, value: value, options: options,
            time: time,
            client: client,
            request: request)
    }

    /// Returns the operation's name, such as `put`, or nil if it is unknown.
    package static func name(ofOperation raw: UInt8) -> String? { Kind(rawValue: raw).map { "\($0)" } }

    /// Returns nil if the payload is not one that this version writes.
    package static func decode(_ payload: EntryPayload) -> MVCCCommand? {
        guard payload.kind == EntryKind.mvcc.rawValue, payload.version == version,
            let kind = Kind(rawValue: payload.operation)
        else {
            return nil
        }
        if kind == .put, payload.options.isEmpty {
            return .operation(.put(PutRequest(key: payload.path, value: payload.value)))
        }
        var reader = OperationReader(payload)
        let command: MVCCCommand?
        switch kind {
        case .put:
            command = reader.readRest(of: PutRequest(key: payload.path, value: payload.value)).map {
                .operation(.put($0))
            }
        case .delete: command = reader.readDelete().map { .operation(.delete($0)) }
        case .range: command = reader.readRange().map { .operation(.range($0)) }
        case .txn: command = reader.readTxn(depth: 1).map { .operation(.txn($0)) }
        case .compact: command = number(payload.value).map { .compact(revision: $0) }
        case .forget: command = number(payload.value).flatMap(UInt64.init(exactly:)).map { .forget(index: $0) }
        case .grant:
            guard let lease = lease(payload.path[...]), let seconds = number(payload.value) else { return nil }
            command = .grant(lease: lease, seconds: seconds)
        case .revoke, .expire:
            var leases: [Int64] = []
            for line in payload.value.split(separator: UInt8(ascii: "\n")) {
                guard let lease = lease(line) else { return nil }
                leases.append(lease)
            }
            command = .revoke(leases: leases, isExpiry: kind == .expire)
        case .checkpoint: command = checkpoint(payload).map { .checkpoint($0) }
        }
        return reader.isAtEnd ? command : nil
    }

    /// The places in `payload.options` of the values that a transaction may put, by key. `payload.value` is not among
    /// them.
    package static func valueRanges(in payload: EntryPayload) -> [[UInt8]: [Range<Int>]] {
        guard payload.kind == EntryKind.mvcc.rawValue, payload.operation == Kind.txn.rawValue else { return [:] }
        var reader = OperationReader(payload)
        reader.valueRanges = [:]
        _ = reader.readTxn(depth: 1)
        return reader.valueRanges ?? [:]
    }

    /// The command if it is a revoke, an expiry or a checkpoint. Other payloads are not decoded.
    package static func decodeLeaseChange(_ payload: EntryPayload) -> MVCCCommand? {
        let kind = Kind(rawValue: payload.operation)
        return kind == .revoke || kind == .expire || kind == .checkpoint ? decode(payload) : nil
    }

    private static func checkpoint(_ payload: EntryPayload) -> LeaseCheckpoint? {
        guard let clock = number(payload.path), clock >= 0 else { return nil }
        var change = LeaseCheckpoint(clock: clock)
        for line in payload.value.split(separator: UInt8(ascii: "\n")) {
            let words = line.split(separator: UInt8(ascii: " "))
            guard words.count == 2, let id = lease(words[0]), let deadline = number(Array(words[1])) else { return nil }
            guard deadline >= 0 else { return nil }
            change.deadlines[id] = deadline
        }
        return change
    }

    private static func number(_ text: [UInt8]) -> Int64? { Int64(String(decoding: text, as: UTF8.self)) }

    private static func text(ofLease id: Int64) -> [UInt8] {
        let digits = Array(String(UInt64(bitPattern: id), radix: 16).utf8)
        return Array(repeating: UInt8(ascii: "0"), count: 16 - digits.count) + digits
    }

    private static func lease(_ text: ArraySlice<UInt8>) -> Int64? {
        text.count == 16 ? UInt64(String(decoding: text, as: UTF8.self), radix: 16).map { Int64(bitPattern: $0) } : nil
    }
}

/// Selects the key and value for the entry's `path` and `value` fields: those of the first put, or else the first key
/// mentioned.
private struct PrimaryKeyValue {
    private(set) var key: [UInt8]?
    private(set) var value: [UInt8]?

    mutating func scan(in operation: Operation) {
        if value != nil { return }
        switch operation {
        case .put(let request):
            key = request.key
            value = request.value
        case .delete(let request): key = key ?? request.range.start
        case .range(let request): key = key ?? request.range.start
        case .txn(let txn):
            for operation in txn.success { scan(in: operation) }
            for operation in txn.failure { scan(in: operation) }
            key = key ?? txn.compares.first?.range.start
        }
    }
}
