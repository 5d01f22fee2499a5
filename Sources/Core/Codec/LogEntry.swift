import Raft

/// The kind of a log entry. The raw values are stored (`log.kind`); never renumber.
package enum EntryKind: UInt8, Sendable {
    /// The no-op that starts a leader's term (thesis §6.4), or a rejected request (`AlarmRejection`).
    case empty = 0
    /// A change to the v2 store: `CommandCodec`.
    case keys = 1
    /// A change to the cluster: `MembershipCodec`.
    case membership = 2
    /// A change to v2 users or roles, or enabling or disabling v2 auth: `V2AuthCodec`.
    case v2Auth = 3
    /// A change to the MVCC store (v3): `MVCCCodec`.
    case mvcc = 4
    /// A change to v3 users, roles or permissions: `V3AuthCodec`.
    case v3Auth = 5
    /// A step of the time of day: `ClockCodec`.
    case clock = 6
}

/// The content of a log entry: a kind, a version, and fields that are readable in a SQLite shell without this program.
///
/// An unknown `kind` or `version` is not accepted from a peer (`isApplicable`), and stops a member that finds it in its
/// log.
package struct EntryPayload: Equatable, Sendable {
    package var kind: UInt8
    package var version: UInt8
    package var operation: UInt8
    package var path: [UInt8] {
        get { fields.path }
        set { fields = ByteFields(newValue, value, options, client) }
    }
    package var value: [UInt8] {
        get { fields.value }
        set { fields = ByteFields(path, newValue, options, client) }
    }
    /// Data that has no field of its own, encoded by the kind's codec.
    package var options: [UInt8] {
        get { fields.options }
        set { fields = ByteFields(path, value, newValue, client) }
    }
    /// The cluster's time of day at the proposal, in nanoseconds since 1970 UTC. It is the only time that apply may
    /// use.
    package var time: Int64
    /// The address of the requesting client, such as `127.0.0.1:4711`. Empty for internal entries.
    package var client: [UInt8] {
        get { fields.client }
        set { fields = ByteFields(path, value, options, newValue) }
    }
    /// The number of the request within `proposer`, or 0 if no client is waiting.
    package var request: UInt64
    package var proposer: Proposer
    private var fields: ByteFields

    /// The byte arrays, boxed in one reference. A payload is copied about a dozen times between threads and peers, and
    /// each copy retains every reference in it.
    private final class ByteFields: Equatable, Sendable {
        let path, value, options, client: [UInt8]
        let bytes: Int

        init(_ path: [UInt8], _ value: [UInt8], _ options: [UInt8], _ client: [UInt8]) {
            bytes = path.count + value.count + options.count + client.count
            self.path = path
            self.value = value
            self.options = options
            self.client = client
        }

        static func == (left: ByteFields, right: ByteFields) -> Bool {
            (left.path, left.value, left.options, left.client) == (right.path, right.value, right.options, right.client)
        }
    }

    package init(
        kind: EntryKind, version: UInt8 = 1, operation: UInt8 = 0, path: [UInt8] = [], value: [UInt8] = [],
        options: [UInt8] = [], time: Int64 = 0, client: [UInt8] = [], request: UInt64 = 0, proposer: Proposer = .nobody
    ) {
        self.init(
            rawKind: kind.rawValue, version: version, operation: operation, path: path, value: value, options: options,
            time: time, client: client, request: request, proposer: proposer)
    }

    /// Creates a payload read from disk or from a peer, whose kind may be unknown.
    package init(
        rawKind: UInt8, version: UInt8, operation: UInt8, path: [UInt8], value: [UInt8], options: [UInt8], time: Int64,
        client: [UInt8], request: UInt64, proposer: Proposer = .nobody
    ) {
        self.kind = rawKind
        self.version = version
        self.operation = operation
        fields = ByteFields(path, value, options, client)
        self.time = time
        self.request = request
        self.proposer = proposer
    }

    package static let empty = EntryPayload(kind: .empty)

    /// The approximate size in memory and in the log, in bytes.
    package var size: Int { 64 + fields.bytes }
}

/// One entry of the log.
package struct LogEntry: Equatable, Sendable {
    package var index: Index
    package var term: Term
    package var payload: EntryPayload

    package init(index: Index, term: Term, payload: EntryPayload) {
        self.index = index
        self.term = term
        self.payload = payload
    }

    package var position: LogPosition { LogPosition(index: index, term: term) }

    /// Returns the entry's chained checksum, given that of the previous entry. It is a CRC32C over all fields, so a
    /// missing row, swapped rows or a flipped bit is detected at the first affected row.
    package func checksum(after previous: UInt32) -> UInt32 {
        var crc = CRC32C(seed: previous)
        crc.update(index.value)
        crc.update(term.value)
        crc.update(
            UInt64(payload.kind) | UInt64(payload.version) << 8 | UInt64(payload.operation) << 16
                | UInt64(truncatingIfNeeded: payload.path.count) << 32)
        crc.update(
            UInt64(truncatingIfNeeded: payload.value.count) | UInt64(truncatingIfNeeded: payload.options.count) << 32)
        crc.update(UInt64(bitPattern: payload.time))
        crc.update(payload.request)
        crc.update(payload.proposer.member.value)
        crc.update(payload.proposer.run)
        crc.update(payload.path)
        crc.update(payload.value)
        crc.update(payload.options)
        crc.update(payload.client)
        return crc.value
    }
}

/// These helpers iterate by index. A `for entry in` loop would copy each entry, and so update a reference count that
/// several threads share.
extension [LogEntry] {
    /// The total payload size.
    package var bytes: Int { bytes(indices) }

    package func bytes(_ range: Range<Int>) -> Int {
        var bytes = 0
        for offset in range { bytes += self[offset].payload.size }
        return bytes
    }

    package func hasAny(_ kind: EntryKind) -> Bool {
        for offset in indices where self[offset].payload.kind == kind.rawValue { return true }
        return false
    }
}
