import Raft

/// The message by which members learn whether another one could do their job better. Each sends it to all four times a
/// second.
package struct HealthReport: Equatable, Sendable {
    /// False while the sender has a fault, is quarantined or is starting.
    package var isServing = true
    /// Whether the sender can vote and acknowledge entries.
    package var canWriteLog = true
    /// Whether the receiver's reports reach the sender.
    package var hearsReceiver = true
    package var commit: Index = 0
    /// The duration of the last sync of `log.db`, or of the present wait for its disk if that is longer.
    package var logMilliseconds: UInt32 = 0
    /// The same for `tree.db`.
    package var stateMilliseconds: UInt32 = 0
    /// The time for which the sender has known of a committed entry that it has not applied.
    package var lagMilliseconds: UInt32 = 0
    /// The size of the largest store that the sender's disk allows, in bytes; 0 if it is unknown. Its `capMark` tells
    /// that the sender has a cap. It travels in the place of the message's term, where a member of 1.4 demands it. A sender
    /// may instead append it as a varint, which the fourth flag announces. The fifth then tells of the cap.
    package var capacityBytes: UInt64 = 0
    /// These bits change the quota by less than a page.
    package static let capMark: UInt64 = 0xfff

    package init() {}

    init?(from reader: inout ByteReader, capacityBytes: UInt64) {
        func readDuration() -> UInt32? { reader.readVarint().flatMap { UInt32(exactly: $0) } }
        guard let flags = reader.readByte(), flags < 32, let index = reader.readVarint(), let log = readDuration(),
            let state = readDuration(), let lag = readDuration()
        else { return nil }
        isServing = flags & 1 != 0
        hearsReceiver = flags & 2 != 0
        canWriteLog = flags & 4 != 0
        commit = Index(index)
        logMilliseconds = log
        stateMilliseconds = state
        lagMilliseconds = lag
        self.capacityBytes = capacityBytes
        guard flags & 8 != 0 else { return }
        guard let appended = reader.readVarint() else { return nil }
        self.capacityBytes = flags & 16 == 0 ? appended & ~Self.capMark : appended | Self.capMark
    }

    /// Writes a byte with the three flags, then the numbers as varints.
    func write(to writer: inout ByteWriter) {
        writer.write(UInt8(isServing ? 1 : 0) | UInt8(hearsReceiver ? 2 : 0) | UInt8(canWriteLog ? 4 : 0))
        writer.writeVarint(commit.value)
        for duration in [logMilliseconds, stateMilliseconds, lagMilliseconds] { writer.writeVarint(UInt64(duration)) }
    }
}
