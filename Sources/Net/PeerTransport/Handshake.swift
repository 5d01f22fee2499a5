import Codec
import Members
import Raft

/// The identity that this member presents in every handshake.
package struct PeerIdentity: Equatable, Sendable {
    package var cluster: ClusterID
    package var member: MemberID
    package var program: MemberProgram
    /// Tells repeated imports of one etcd cluster apart, which have the same IDs. It is 0 for a member that was not
    /// imported.
    package var importID: UInt64

    package init(cluster: ClusterID, member: MemberID, program: MemberProgram, importID: UInt64 = 0) {
        self.cluster = cluster
        self.member = member
        self.program = program
        self.importID = importID
    }

    /// The logs of two imports can have different entries with the same index and term, which Raft cannot detect.
    package func isOfAnotherImport(than other: UInt64) -> Bool { importID != other && importID != 0 && other != 0 }
}

/// The first frame that each side sends on a peer connection.
package struct Handshake: Equatable, Sendable {
    /// The use of the connection. The raw values are part of the wire format; never renumber them.
    package enum Purpose: UInt8, Sendable {
        case messages = 1
        case snapshot = 2
        /// The dialing member offers the connection to a peer that may be unable to dial it. The peer does not reply.
        /// It closes the connection, or sends a handshake for `messages` or `snapshot` as if it had dialed, without the
        /// preface.
        case reverseMessages = 3
        case reverseSnapshot = 4

        var isReverse: Bool { self == .reverseMessages || self == .reverseSnapshot }
    }

    /// The bytes before the first frame of every connection. No HTTP request starts with them.
    package static let preface = Array("ETCLITE/PEER/1\r\n".utf8)
    package static let protocolVersion: UInt8 = 2

    package var protocolVersion = Handshake.protocolVersion
    package var purpose: Purpose
    package var cluster: ClusterID
    package var from: MemberID
    package var to: MemberID
    package var program: MemberProgram
    /// See `PeerIdentity.importID`.
    package var importID: UInt64

    package init(_ purpose: Purpose, from identity: PeerIdentity, to member: MemberID) {
        self.purpose = purpose
        cluster = identity.cluster
        from = identity.member
        to = member
        program = identity.program
        importID = identity.importID
    }

    func encode(into writer: inout ByteWriter) {
        writer.write(protocolVersion)
        writer.write(purpose.rawValue)
        writer.write(cluster.value)
        writer.write(from.value)
        writer.write(to.value)
        writer.write(PeerText.bytes(program.etcdVersion))
        writer.write(PeerText.bytes(program.release))
        writer.writeVarint(UInt64(program.latestFormat))
        writer.write(importID)
    }

    /// Fails for malformed input. Further bytes are ignored. Release 1.4 appends one, so no new field may take its place.
    init?(from reader: inout ByteReader) {
        guard let version = reader.readByte(), let purpose = reader.readByte().flatMap({ Purpose(rawValue: $0) }),
            let cluster = reader.readWord(), let from = reader.readWord(), let to = reader.readWord(),
            let etcdVersion = PeerText.read(from: &reader), let release = PeerText.read(from: &reader),
            let format = reader.readVarint().flatMap({ Int(exactly: $0) })
        else { return nil }
        protocolVersion = version
        self.purpose = purpose
        self.cluster = ClusterID(cluster)
        self.from = MemberID(from)
        self.to = MemberID(to)
        // The handshake of the oldest releases may end here, and they must still be told why they are rejected.
        importID = reader.readWord() ?? 0
        program = MemberProgram(release: release, etcdVersion: etcdVersion, latestFormat: format)
    }
}

/// The response to a handshake: the responder's own handshake and an optional rejection.
struct HandshakeReply: Equatable, Sendable {
    var handshake: Handshake
    var rejection: HandshakeRejection?

    var frame: [UInt8] {
        var writer = ByteWriter()
        writer.write(FrameKind.handshakeReply.rawValue)
        writer.write(rejection?.reason.rawValue ?? 0)
        writer.write(PeerText.bytes(rejection?.text ?? ""))
        handshake.encode(into: &writer)
        return writer.bytes
    }
}

extension HandshakeReply {
    /// - Parameter bytes: The frame body, including the kind.
    init?(_ bytes: [UInt8]) {
        var reader = ByteReader(bytes, from: 1)
        guard let status = reader.readByte(), let text = PeerText.read(from: &reader),
            let handshake = Handshake(from: &reader)
        else { return nil }
        self.handshake = handshake
        rejection = status == 0 ? nil : HandshakeRejection(HandshakeRejection.Reason(rawValue: status) ?? .other, text)
    }
}

/// Strings exchanged with peers. They are limited in length and sanitized on reading, to prevent log injection.
enum PeerText {
    static func bytes(_ text: String) -> [UInt8] { Array(text.utf8.prefix(PeerLimits.maxTextBytes)) }

    static func read(from reader: inout ByteReader) -> String? {
        guard let bytes = reader.readString(), bytes.count <= PeerLimits.maxTextBytes else { return nil }
        return String(decoding: bytes.map { (0x20..<0x7f).contains($0) ? $0 : UInt8(ascii: "?") }, as: UTF8.self)
    }
}
