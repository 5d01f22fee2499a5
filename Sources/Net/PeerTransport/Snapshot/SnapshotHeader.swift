import Codec
import Raft

/// The metadata that the sender transmits before a snapshot's data.
package struct SnapshotHeader: Equatable, Sendable {
    /// The last entry that the state contains.
    package var position: LogPosition
    /// The term in which the sender is the leader.
    package var term: Term
    /// The cluster configuration at `position`.
    package var configuration: Configuration
    /// The hash of the state, for the receiver to verify. It is opaque to the transport.
    package var stateHash: String
    /// The file size. The sender sets it from the source.
    package var bytes: UInt64

    package init(position: LogPosition, term: Term, configuration: Configuration, stateHash: String, bytes: UInt64 = 0)
    {
        self.position = position
        self.term = term
        self.configuration = configuration
        self.stateHash = stateHash
        self.bytes = bytes
    }

    private static let version: UInt8 = 1
    private static let maxMembers = 1024

    func encode(into writer: inout ByteWriter) {
        writer.write(Self.version)
        writer.writeVarint(position.index.value)
        writer.writeVarint(position.term.value)
        writer.writeVarint(term.value)
        writer.write(bytes)
        writer.write(PeerText.bytes(stateHash))
        for list in [configuration.voters, configuration.learners] {
            writer.writeVarint(UInt64(list.count))
            for member in list { writer.write(member.value) }
        }
    }

    /// Fails for malformed input.
    init?(from reader: inout ByteReader) {
        guard reader.readByte() == Self.version, let index = reader.readVarint(),
            let positionTerm = reader.readVarint(),
            let term = reader.readVarint(), let bytes = reader.readWord(), let stateHash = PeerText.read(from: &reader),
            let voters = Self.readMembers(from: &reader), let learners = Self.readMembers(from: &reader), reader.isAtEnd
        else { return nil }
        self.init(
            position: LogPosition(index: Index(index), term: Term(positionTerm)), term: Term(term),
            configuration: Configuration(voters: voters, learners: learners), stateHash: stateHash, bytes: bytes)
    }

    private static func readMembers(from reader: inout ByteReader) -> [MemberID]? {
        guard let count = reader.readVarint(), count <= UInt64(maxMembers) else { return nil }
        var members: [MemberID] = []
        for _ in 0..<count {
            guard let member = reader.readWord() else { return nil }
            members.append(MemberID(member))
        }
        return members
    }
}

/// The sender's final frame: the size and checksum of the data that it has sent.
struct SnapshotEnd: Equatable, Sendable {
    var bytes: UInt64
    /// CRC32C over the whole file.
    var checksum: UInt32
}

extension SnapshotEnd {
    func encode(into writer: inout ByteWriter) {
        writer.write(bytes)
        writer.writeVarint(UInt64(checksum))
    }

    init?(from reader: inout ByteReader) {
        guard let bytes = reader.readWord(), let checksum = reader.readVarint().flatMap({ UInt32(exactly: $0) }),
            reader.isAtEnd
        else { return nil }
        self.init(bytes: bytes, checksum: checksum)
    }
}

/// The receiver's reply to the header and to the complete snapshot. A nil rejection means acceptance.
enum SnapshotReply {
    static func frame(_ rejection: String?) -> [UInt8] {
        var writer = ByteWriter()
        writer.write(FrameKind.snapshotReply.rawValue)
        writer.write(rejection == nil ? UInt8(0) : 1)
        writer.write(PeerText.bytes(rejection ?? ""))
        return writer.bytes
    }

    /// Accepts a header, and names the offset from which the data is wanted.
    static func acceptance(from offset: UInt64) -> [UInt8] {
        var writer = ByteWriter()
        writer.write(offset)
        return frame(nil) + writer.bytes
    }

    /// Returns nil for malformed input.
    static func parse(_ body: [UInt8]) -> (rejection: String?, offset: UInt64?)? {
        var reader = ByteReader(body, from: 1)
        guard let status = reader.readByte(), status <= 1, let text = PeerText.read(from: &reader) else { return nil }
        return (status == 0 ? nil : text, reader.readWord())
    }
}
