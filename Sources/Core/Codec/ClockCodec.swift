import Raft

/// Encodes a step of the cluster's time of day as an entry payload, version 1. See "Time" in docs/architecture/api.md.
///
/// `path` has the step, and `value` the TTL clock minus the new time of day, both as decimal nanoseconds.
package enum ClockCodec {
    package static func encode(step: Int64, ttlClockOffset: Int64, time: Int64, request: UInt64) -> EntryPayload {
        EntryPayload(
            kind: .clock, path: Array("\(step)".utf8), value: Array("\(ttlClockOffset)".utf8), time: time,
            request: request)
    }

    /// Returns nil if the payload is not one that this version writes.
    package static func decode(_ payload: EntryPayload) -> (step: Int64, ttlClockOffset: Int64)? {
        guard payload.kind == EntryKind.clock.rawValue, payload.version == 1,
            let step = Int64(String(decoding: payload.path, as: UTF8.self)),
            let offset = Int64(String(decoding: payload.value, as: UTF8.self))
        else { return nil }
        return (step, offset)
    }
}

/// The clocks of one member at one instant, as sent to its peers. All times are nanoseconds.
package struct ClockReading: Equatable, Sendable {
    /// The origin of the sender's TTL clock. The raw values are transmitted.
    package enum Source: UInt8, Sendable {
        /// Estimated from the system time, before the first contact with the cluster.
        case estimate = 0
        case follower = 1
        case leader = 2
    }

    package let source: Source
    /// The term of the leader whose TTL clock this is or follows; 0 for an estimate.
    package let term: Term
    package let systemTime: Int64
    package let ttlTime: Int64
    /// The cluster's time of day.
    package let time: Int64

    package init(_ source: Source, term: Term, systemTime: Int64, ttlTime: Int64, time: Int64) {
        self.term = term
        self.source = source
        self.systemTime = systemTime
        self.ttlTime = ttlTime
        self.time = time
    }

    package init?(from reader: inout ByteReader) {
        guard let source = reader.readByte().flatMap(Source.init(rawValue:)), let term = reader.readVarint(),
            let system = reader.readWord(),
            let ttl = reader.readWord(), let time = reader.readWord()
        else { return nil }
        self.init(
            source, term: Term(term), systemTime: Int64(bitPattern: system), ttlTime: Int64(bitPattern: ttl),
            time: Int64(bitPattern: time))
    }

    package func write(to writer: inout ByteWriter) {
        writer.write(source.rawValue)
        writer.writeVarint(term.value)
        for value in [systemTime, ttlTime, time] { writer.write(UInt64(bitPattern: value)) }
    }
}
