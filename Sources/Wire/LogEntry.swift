import Raft

/// What an entry of the log is about. The raw values are stored (`log.kind`); never renumber.
package enum EntryKind: UInt8, Sendable {
    /// Opens a leader's term (thesis §6.4), or stands for a refused request (`AlarmRefusal`).
    case empty = 0
    /// A change of the v2 key tree: `CommandCodec`.
    case keys = 1
    /// A change of the cluster: `MembershipCodec`.
    case membership = 2
    /// A change of users, roles, or of whether they count: `AccessCodec`.
    case access = 3
    /// A change of the store with revisions (v3): `RevisionCodec`.
    case revisions = 4
    /// A change of who may do what in the store with revisions: `RangeAccessCodec`.
    case rangeAccess = 5
}

/// What an entry carries: a tag, a version, and fields that a shell can read without this program.
///
/// An unknown `kind` or `version` is not accepted from a peer (`isApplicable`), and stops a member that finds it in its log.
package struct EntryPayload: Equatable, Sendable {
    package var kind: UInt8
    package var version: UInt8
    package var operation: UInt8
    package var path: [UInt8] {
        get { texts.path }
        set { texts = Texts(newValue, value, options, client) }
    }
    package var value: [UInt8] {
        get { texts.value }
        set { texts = Texts(path, newValue, options, client) }
    }
    /// What has no field of its own, in the form of the kind's codec.
    package var options: [UInt8] {
        get { texts.options }
        set { texts = Texts(path, value, newValue, client) }
    }
    /// The proposer's wall clock, nanoseconds since 1970 UTC. The only time that applying may look at.
    package var time: Int64
    /// The address of the client that asked, `127.0.0.1:4711`; empty for the cluster's own entries.
    package var client: [UInt8] {
        get { texts.client }
        set { texts = Texts(path, value, options, newValue) }
    }
    /// The proposer's number for it, unlike any other; 0 when nobody waits.
    package var request: UInt64
    private var texts: Texts

    /// Behind one reference: a payload is copied a dozen times on its way through threads and peers, and each copy counts all that it has.
    private final class Texts: Equatable, Sendable {
        let path, value, options, client: [UInt8]
        let bytes: Int

        init(_ path: [UInt8], _ value: [UInt8], _ options: [UInt8], _ client: [UInt8]) {
            bytes = path.count + value.count + options.count + client.count
            (self.path, self.value, self.options, self.client) = (path, value, options, client)
        }

        static func == (left: Texts, right: Texts) -> Bool {
            (left.path, left.value, left.options, left.client) == (right.path, right.value, right.options, right.client)
        }
    }

    package init(
        kind: EntryKind, version: UInt8 = 1, operation: UInt8 = 0, path: [UInt8] = [], value: [UInt8] = [],
        options: [UInt8] = [], time: Int64 = 0, client: [UInt8] = [], request: UInt64 = 0
    ) {
        self.init(
            rawKind: kind.rawValue, version: version, operation: operation, path: path, value: value, options: options,
            time: time, client: client, request: request)
    }

    /// For what was read from a disk or a peer, where the kind may be unknown.
    package init(
        rawKind: UInt8, version: UInt8, operation: UInt8, path: [UInt8], value: [UInt8], options: [UInt8], time: Int64,
        client: [UInt8], request: UInt64
    ) {
        self.kind = rawKind
        self.version = version
        self.operation = operation
        texts = Texts(path, value, options, client)
        self.time = time
        self.request = request
    }

    package static let empty = EntryPayload(kind: .empty)

    /// Roughly what it takes in memory and in the log, in bytes.
    package var size: Int { 64 + texts.bytes }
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

    /// The checksum of this entry behind one with the checksum `previous`: CRC32C over all fields, so that a hole, a
    /// swap or a flipped bit anywhere is found at the first row it concerns.
    package func checksum(after previous: UInt32) -> UInt32 {
        var crc = CRC32C(seed: previous)
        crc.update(index.value)
        crc.update(term.value)
        crc.update(
            UInt64(payload.kind) | UInt64(payload.version) << 8 | UInt64(payload.operation) << 16
                | UInt64(truncatingIfNeeded: payload.path.count) << 32)
        crc.update(UInt64(truncatingIfNeeded: payload.value.count) | UInt64(truncatingIfNeeded: payload.options.count) << 32)
        crc.update(UInt64(bitPattern: payload.time))
        crc.update(payload.request)
        crc.update(payload.path)
        crc.update(payload.value)
        crc.update(payload.options)
        crc.update(payload.client)
        return crc.value
    }
}

/// Here, and by place: in a loop over them each entry would be copied, and a count of references goes up and down, which several threads share.
extension [LogEntry] {
    /// Of their payloads.
    package var bytes: Int { bytes(indices) }

    package func bytes(_ range: Range<Int>) -> Int {
        var bytes = 0
        for place in range { bytes += self[place].payload.size }
        return bytes
    }

    package func hasAny(_ kind: EntryKind) -> Bool {
        for place in indices where self[place].payload.kind == kind.rawValue { return true }
        return false
    }
}
