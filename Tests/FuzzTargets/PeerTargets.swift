import Auth
import ClientAPI
import Codec
import HTTPTransport
import MVCC
import Members
import NIOCore
import PeerTransport
import Raft
import TestDoubles
import V2Store

/// The targets for the peer protocol. They stop short of the Raft core, which trusts its peers.
extension FuzzTarget {
    /// Input: records that are sent to the peer port as frames with a correct length and checksum. A record that begins
    /// with zero is sent without them. Covers framing, the handshake, message parts and the snapshot transfer.
    static let peerFrames = FuzzTarget(name: "peer-frames") {
        PeerSeeds.connections.map(Records.join)
    } run: { input in
        var stream = Handshake.preface
        for var body in Records.split(input) {
            if body.first == PeerSeeds.addressesFrame {
                // The member would dial these addresses. They are parsed here, and sent in a form that it cannot dial.
                _ = try? HTTPURL(parsing: String(decoding: body.dropFirst(3), as: UTF8.self))
                body = body.map { $0 == UInt8(ascii: ":") ? UInt8(ascii: "_") : $0 }
            }
            stream +=
                body.first == 0 ? Array(body.dropFirst()) : UInt32(body.count).inLittleEndian + checksum(body) + body
        }
        let reply = try FuzzedPort.exchange(stream.splitInTwo, with: FuzzedPort.peer)
        // Accepted if the reply is a handshake response without a rejection.
        return reply.dropFirst(8).starts(with: [2, 0])
    }

    /// Input: encoded peer messages. What decodes must survive a round trip, and its entries are applied to in-memory
    /// stores.
    static let peerMessages = FuzzTarget(name: "peer-messages") {
        PeerSeeds.messages.map { encode([$0]) }
    } run: { input in
        guard let messages = PeerMessageCodec.decode(input) else { return false }
        precondition(PeerMessageCodec.decode(encode(messages)) == messages, "\(messages) change in a round trip")
        var stores = MemoryStores()
        for message in messages {
            switch message {
            case .raft(_, let payloads), .forward(_, _, _, _, let payloads):
                for payload in payloads { stores.apply(payload) }
            default: break
            }
        }
        return true
    }
}

private func checksum(_ body: [UInt8]) -> [UInt8] {
    var crc = CRC32C()
    crc.update(body)
    return crc.value.inLittleEndian
}

private func encode(_ messages: [PeerMessage]) -> [UInt8] {
    var writer = ByteWriter()
    for message in messages { PeerMessageCodec.encode(message, into: &writer) }
    return writer.bytes
}

extension FuzzedPort {
    /// The peer port of member 1 of cluster 9, which accepts every peer and every snapshot.
    fileprivate static func peer(_ loop: any EventLoop, _ directory: String) -> FuzzedPort {
        let handlers = PeerHandlers(
            accept: { _ in nil }, received: { _, _ in }, event: { _ in }, log: { _ = "\($0)" },
            snapshotOffered: { _, _ in nil }, snapshotReceived: { _, _, _, reply in reply(nil) })
        let identity = PeerIdentity(
            cluster: ClusterID(9), member: MemberID(1),
            program: .init(release: "1.0.0", etcdVersion: "3.5.0", latestFormat: 1))
        let links = PeerLinks(loop: loop, identity: identity, transferDirectory: directory, handlers: handlers)
        let replica = FakeReplica()
        let responder = PeerHandler(configuration: .init()) { PeerPortInfo(replica.status, members: replica.members) }
        let listener = Listener(responder: responder, limits: HTTPServerLimits(), loop: loop)
        listener.secondaryProtocol = links.secondaryProtocol
        return FuzzedPort(listener) { links.close() }
    }
}

/// The state machines that entries are applied to, without storage.
struct MemoryStores {
    private var tree = KeyTree(table: MemoryNodeTable(), index: 0)
    private var keys = MVCCStore(table: MemoryMVCCTable())
    private var access = AuthStores()
    private var v3Auth = V3AuthStore()
    private var members = [Member(id: MemberID(1), peerURLs: ["http://a:2380"])]

    mutating func apply(_ payload: EntryPayload) {
        if let command = CommandCodec.decode(payload) {
            precondition(CommandCodec.decode(CommandCodec.encode(command, time: 0, client: [], request: 0)) == command)
            _ = CommandCodec.stamped(payload, at: 1 << 60)
            apply(command, at: payload.time)
        } else if let command = MVCCCodec.decode(payload) {
            precondition(MVCCCodec.decode(MVCCCodec.encode(command, time: 0, client: [], request: 0)) == command)
            apply(command)
        } else if let command = V2AuthCodec.decode(payload) {
            _ = access.v2.apply(command)
        } else if let command = V3AuthCodec.decode(payload) {
            _ = v3Auth.apply(command)
        } else if let change = MembershipCodec.decode(payload),
            MembershipRules.rejection(of: change, in: members) == nil
        {
            _ = MembershipRules.canonicalURLConflict(change, in: members)
            members = MembershipRules.applying(change, to: members)
        }
    }

    mutating func apply(_ command: Command, at time: Int64) {
        if command.operation == .expire {
            _ = tree.expire(at: time, watched: WatchedPaths())
        } else {
            _ = tree.apply(command, at: time, watched: WatchedPaths())
        }
    }

    mutating func apply(_ command: MVCCCommand) { _ = keys.apply(command, wantsPrevious: true) }
}

private enum PeerSeeds {
    static let addressesFrame: UInt8 = 11
    private static let from = MemberID(2)
    private static let to = MemberID(1)

    static var connections: [[[UInt8]]] {
        func text(_ text: String) -> [UInt8] { [UInt8(text.utf8.count)] + bytes(text) }
        func word(_ value: UInt64) -> [UInt8] { value.inLittleEndian }
        func body(_ parts: [UInt8]...) -> [UInt8] { Array(parts.joined()) }
        func hello(purpose: UInt8) -> [UInt8] {
            body([1, Handshake.protocolVersion, purpose], word(9), word(2), word(1), text("3.5.0"), text("1.0.0"), [1])
        }
        let heartbeat = encode([raft(.heartbeat(round: 1, commit: 2))])
        let file = bytes("contents")
        var end = ByteWriter()
        end.write(UInt64(file.count))
        end.writeVarint(checksum(file).reversed().reduce(0) { $0 << 8 | UInt64($1) })
        let address = body([addressesFrame, 1], text("http://[::1]:2380"))
        let header = body([6, 1, 5, 2, 2], word(8), text("00"), [1], word(2), [1], word(1))
        return [
            [hello(purpose: 1), [3] + heartbeat, [4] + word(5), [10] + word(6), [13], [99], [0, 1, 0, 0, 0]],
            [hello(purpose: 1), address, [12, 0] + heartbeat[..<4], [12, 1] + heartbeat[4...]],
            [hello(purpose: 2), header, [8] + file, [9] + end.bytes],
        ]
    }

    private static func raft(_ body: Message.Body, _ payloads: [EntryPayload] = []) -> PeerMessage {
        .raft(Message(from: from, to: to, term: 2, body: body), payloads: payloads)
    }

    static var messages: [PeerMessage] {
        let position = LogPosition(index: 4, term: 2)
        let entry = EntryHeader(position: LogPosition(index: 5, term: 2), change: .addVoter(from))
        let others: [PeerMessage] = [
            raft(.vote(last: position, isTransfer: true)), raft(.appendRejected(previous: 3, hint: position)),
            raft(.readIndexReply(context: 1, index: 4)),
            raft(.append(previous: position, entries: [entry], commit: 4), [.empty]),
            .denied(from: from, to: to, term: 2, request: 1),
            .leaseResponse(from: from, to: to, term: 2, number: 1, .alive(granted: 9, remaining: 3)),
            .health(from: from, to: to, HealthReport()),
        ]
        return others + entries.map { .forward(from: from, to: to, term: 2, number: 1, payloads: $0) }
    }

    private static var entries: [[EntryPayload]] {
        let name = bytes("root")
        let range = KeyRange(bytes("a"), .before(bytes("c")))
        var swap = Command(.compareAndSwap, TreePath("/d/a"))
        swap.value = name
        swap.expiration = 5
        swap.previousValue = []
        swap.previousIndex = 1
        let keys = [
            Command(.set, TreePath("/d/a")), swap, Command(.createInOrder, TreePath("/d")), Command(.expire, .root),
        ]
        var put = PutRequest(key: bytes("b"), value: name)
        put.lease = 7
        let txn = Txn(
            compares: [Compare(range, .greater, .version(0))], success: [.range(RangeRequest(range))],
            failure: [.txn(Txn(success: [.delete(DeleteRequest(range))]))])
        let revisions: [MVCCCommand] = [
            .grant(lease: 7, seconds: 9), .operation(.put(put)), .operation(.txn(txn)), .compact(revision: 2),
            .revoke(leases: [7], isExpiry: true),
        ]
        let access: [V2AuthCommand] = [
            .createUser(User(name: name, password: name)), .createRole(Role(name: [1], permissions: .everything)),
            .updateUser(name: name, password: nil, grant: [[1]], revoke: []),
            .updateRole(name: [1], grant: nil, revoke: .everything), .enable,
        ]
        let v3Auth: [V3AuthCommand] = [
            .addUser(name, password: name), .addRole(name), .grantRole(name, to: name),
            .grantRange(RangePermission(.readWrite, range), to: name), .enable, .logIn(name, revision: 5, digest: [1]),
        ]
        let members: [MembershipChange] = [
            .add(Member(id: from, peerURLs: ["http://[::1]:2380"], isLearner: true)),
            .update(from, peerURLs: ["http://10.0.0.1:1"]), .publish(from, name: "b", clientURLs: ["http://b:2379"]),
            .clusterVersion("3.5.0"), .format(1), .remove(from),
        ]
        return [
            keys.map { CommandCodec.encode($0, time: 9, client: [], request: 1) },
            revisions.map { MVCCCodec.encode($0, time: 9, client: [], request: 1) },
            access.map { V2AuthCodec.encode($0, time: 9, client: [], request: 1) },
            v3Auth.map { V3AuthCodec.encode($0, time: 9, client: [], request: 1) },
            members.map { MembershipCodec.encode($0, time: 9, request: 1) },
        ]
    }
}
