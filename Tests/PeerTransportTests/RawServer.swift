import Codec
import Glibc
import NIOCore
import Raft
import TestSupport

@testable import PeerTransport

/// A fake peer that accepts connections for the test to drive.
final class RawServer {
    let port: Int
    private let descriptor: Int32
    /// Keeps each connection open for the lifetime of the server, unless the test closes it.
    private var accepted: [RawClient] = []

    init() throws {
        descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        var limit = timeval(tv_sec: 20, tv_usec: 0)
        setsockopt(descriptor, SOL_SOCKET, SO_RCVTIMEO, &limit, socklen_t(MemoryLayout<timeval>.size))
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_addr.s_addr = UInt32(0x7f00_0001).bigEndian
        var size = socklen_t(MemoryLayout<sockaddr_in>.size)
        let listener = descriptor
        let result = withUnsafeMutablePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                bind(listener, $0, size) == 0 && listen(listener, 16) == 0 && getsockname(listener, $0, &size) == 0
            }
        }
        guard result else { throw RawClient.RawClientError(text: "listen: errno \(errno)") }
        port = Int(in_port_t(bigEndian: address.sin_port))
    }

    deinit { close(descriptor) }

    var url: String { "http://127.0.0.1:\(port)" }

    func accept() throws -> RawClient {
        let connection = Glibc.accept(descriptor, nil, nil)
        guard connection >= 0 else { throw RawClient.RawClientError(text: "accept: errno \(errno)") }
        let client = RawClient(descriptor: connection)
        accepted.append(client)
        return client
    }
}

extension RawClient {
    /// Reads the dialer's handshake and sends a reply.
    func replyToHandshake(
        as member: MemberID, cluster: UInt64 = 0xc1, rejection: HandshakeRejection? = nil,
        change: (inout Handshake) -> Void = { _ in }
    ) throws {
        let preface = try receive(Handshake.preface.count)
        guard preface == Handshake.preface else { throw RawClientError(text: "no preface: \(preface)") }
        var reader = ByteReader(try frame(), from: 1)
        guard let handshake = Handshake(from: &reader) else { throw RawClientError(text: "expected a handshake") }
        let identity = PeerIdentity(
            cluster: ClusterID(cluster), member: member,
            program: .init(release: "1.0.0", etcdVersion: "3.4.23", latestFormat: 1))
        var reply = Handshake(handshake.purpose, from: identity, to: handshake.from)
        change(&reply)
        send(Frame.wrap(HandshakeReply(handshake: reply, rejection: rejection).frame))
    }
}

/// Encodes messages as one frame.
func frame(of messages: [PeerMessage]) -> ByteBuffer {
    Frame.wrap(.messages) { for message in messages { PeerMessageCodec.encode(message, into: &$0) } }
}
