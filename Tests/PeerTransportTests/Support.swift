import Codec
import Glibc
import HTTPTransport
import NIOCore
import NIOPosix
import Raft
import TLS
import TestSupport

@testable import PeerTransport

/// Serves HTTP on the peer port.
private final class Responder: HTTPResponder {
    func respond(to request: HTTPRequest, on exchange: HTTPExchange) {
        exchange.respond(.ok, .text, body: ByteBuffer(string: "alive"))
    }
}

/// Records the callbacks that a member receives, and configures its replies. Confined to the event loop.
final class PeerRecorder {
    struct Snapshot: Sendable {
        var header: SnapshotHeader
        var from: MemberID
        var path: String
    }

    var messages: [PeerMessage] = []
    /// If set, messages are only counted.
    var discardsMessages = false
    var messageCount = 0
    var events: [PeerEvent] = []
    var logEvents: [PeerLogEvent] = []
    var snapshots: [Snapshot] = []
    /// The members whose handshakes are rejected, with the reasons.
    var rejections: [MemberID: HandshakeRejection] = [:]
    var offerRejection: String?
    var snapshotRejection: String?
    /// While true, snapshot replies are collected in `heldReplies`.
    var holdsReplies = false
    var heldReplies: [(String?) -> Void] = []
    var outcomes: [SnapshotOutcome] = []
    /// The cluster time that this member sends, and the times that it has received.
    var time: Int64?
    var receivedTimes: [Int64] = []
    /// Hooks that run inside the handlers, to test re-entrancy.
    var onReceived: (() -> Void)?
    var onEvent: ((PeerEvent) -> Void)?

    var texts: [String] { logEvents.map(\.text) }
}

/// A member with a listener and links on its own event loop.
final class TestMember: Sendable {
    struct State {
        var listener: Listener
        var links: PeerLinks
        var record: PeerRecorder
    }

    let id: MemberID
    let port: Int
    private let group: MultiThreadedEventLoopGroup
    private let state: NIOLoopBound<State>

    init(
        _ id: UInt64, cluster: UInt64 = 0xc1, port: Int = 0, limits: PeerLimits = PeerLimits(),
        http: HTTPServerLimits = .init(),
        directory: String? = nil, offersConnections: Bool = false, tls: TLSPolicy = .system,
        security: PortSecurity = .plaintext
    ) throws {
        // A fake peer would mistake a reverse connection for the one that it expects.
        var adjusted = limits
        adjusted.reverseDelayMilliseconds = offersConnections ? 10 : 3_600_000
        let limits = adjusted
        self.id = MemberID(id)
        let identity = PeerIdentity(
            cluster: ClusterID(cluster), member: MemberID(id),
            program: .init(release: "1.0.0", etcdVersion: "3.4.23", latestFormat: 1))
        group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let loop = group.next()
        let (state, port) = try loop.flatSubmit { () -> EventLoopFuture<(NIOLoopBound<State>, Int)> in
            let record = PeerRecorder()
            let listener = Listener(responder: Responder(), limits: http, loop: loop)
            let links = PeerLinks(
                loop: loop, identity: identity, transferDirectory: directory, limits: limits, tls: tls,
                handlers: Self.handlers(record))
            listener.secondaryProtocol = links.secondaryProtocol
            let state = NIOLoopBound(State(listener: listener, links: links, record: record), eventLoop: loop)
            return listener.bind(.tcp(host: "127.0.0.1", port: port), security).map { (state, $0 ?? 0) }
        }.wait()
        self.state = state
        self.port = port
    }

    deinit {
        let state = state
        state.eventLoop.execute {
            state.value.links.close()
            state.value.listener.close()
        }
        group.shutdownGracefully { _ in }
    }

    private static func handlers(_ record: PeerRecorder) -> PeerHandlers {
        PeerHandlers(
            accept: { record.rejections[$0.from] },
            received: { messages, _ in
                record.messageCount += messages.count
                if !record.discardsMessages { record.messages += messages }
                record.onReceived?()
            },
            event: {
                record.events.append($0)
                record.onEvent?($0)
            },
            log: { record.logEvents.append($0) },
            clock: { record.time.map { ClockReading(.leader, term: 1, systemTime: 1, ttlTime: 2, time: $0) } },
            clockReceived: { time, _ in record.receivedTimes.append(time.time) },
            snapshotOffered: { _, _ in record.offerRejection },
            snapshotReceived: { header, from, path, reply in
                record.snapshots.append(PeerRecorder.Snapshot(header: header, from: from, path: path))
                if record.holdsReplies { record.heldReplies.append(reply) } else { reply(record.snapshotRejection) }
            })
    }

    var url: String { "http://127.0.0.1:\(port)" }

    @discardableResult
    func onLoop<Value: Sendable>(_ body: @escaping @Sendable (State) -> Value) throws -> Value {
        let state = state
        return try state.eventLoop.submit { body(state.value) }.wait()
    }

    /// Waits up to 20 seconds for `condition`.
    func eventually(_ condition: @escaping @Sendable (State) -> Bool) throws -> Bool {
        for _ in 0..<4000 {
            if try onLoop(condition) { return true }
            pause(milliseconds: 5)
        }
        return false
    }

    func setPeers(_ others: TestMember...) throws {
        try setPeers(others.map { ($0.id, [$0.url]) })
    }

    func setPeers(_ list: [(MemberID, [String])]) throws {
        try onLoop { $0.links.setPeers(list.map { ($0.0, urls: $0.1) }) }
    }

    func send(_ messages: PeerMessage...) throws {
        try onLoop { state in for message in messages { state.links.send(message) } }
    }

    func isConnected(_ other: TestMember) throws -> Bool {
        let id = other.id
        return try eventually { $0.links.isConnected(id) }
    }

    /// Closes all sockets, as when the process dies.
    func stop() throws {
        try onLoop { state in
            state.links.close()
            state.listener.close()
        }
    }

    func servesHTTP() throws -> Bool {
        let client = try RawClient(port: port)
        client.send("GET /alive HTTP/1.1\r\nHost: x\r\n\r\n")
        return try client.receiveResponse().hasSuffix("alive")
    }

    func client() throws -> RawClient { try RawClient(port: port) }
}

func pause(milliseconds: UInt32) { usleep(milliseconds * 1000) }

/// A small message, identified by its number.
func heartbeat(_ number: UInt64, from: TestMember, to: TestMember) -> PeerMessage {
    heartbeat(number, from: from.id, to: to.id)
}

func heartbeat(_ number: UInt64, from: MemberID, to: MemberID) -> PeerMessage {
    .raft(Message(from: from, to: to, term: 3, body: .heartbeat(round: number, commit: 2)), payloads: [])
}

/// An append of one entry whose value has the given size.
func append(_ index: UInt64, bytes: Int, from: MemberID, to: MemberID) -> PeerMessage {
    let entry = EntryHeader(position: LogPosition(index: Index(index + 1), term: 3))
    let payload = EntryPayload(kind: .keys, value: [UInt8](repeating: UInt8(truncatingIfNeeded: index), count: bytes))
    let body = Message.Body.append(previous: LogPosition(index: Index(index), term: 3), entries: [entry], commit: 1)
    return .raft(Message(from: from, to: to, term: 3, body: body), payloads: [payload])
}

extension RawClient {
    /// Sends a member's handshake and reads the reply.
    func performHandshake(
        _ purpose: Handshake.Purpose, as member: UInt64, to: TestMember, cluster: UInt64 = 0xc1,
        change: (inout Handshake) -> Void = { _ in }
    ) throws -> HandshakeReply? {
        let identity = PeerIdentity(
            cluster: ClusterID(cluster), member: MemberID(member),
            program: .init(release: "1.0.0", etcdVersion: "3.4.23", latestFormat: 1))
        var handshake = Handshake(purpose, from: identity, to: to.id)
        change(&handshake)
        send(Handshake.preface + Array(Frame.wrap(.handshake) { handshake.encode(into: &$0) }.readableBytesView))
        return HandshakeReply(try frame())
    }

    /// The body of the next frame, kind included.
    func frame() throws -> [UInt8] {
        let header = try receive(Frame.headerBytes)
        let length = header[..<4].reversed().reduce(0) { $0 << 8 | Int($1) }
        return try receive(length)
    }

    func send(_ frame: ByteBuffer) { send(Array(frame.readableBytesView)) }

    /// Whether the other side closes without sending anything more. Throws after the socket's timeout.
    func isClosed() throws -> Bool {
        while try fill() {}
        return received.isEmpty
    }
}

/// A temporary directory, removed on deinit.
final class TransferDirectory: Sendable {
    let path: String

    init() {
        var template = Array("/tmp/etclite-peers-XXXXXX".utf8CString)
        mkdtemp(&template)
        path = String(decoding: template.dropLast().map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }

    deinit {
        for name in names { unlink("\(path)/\(name)") }
        rmdir(path)
    }

    /// The file names, sorted.
    var names: [String] {
        guard let stream = opendir(path) else { return [] }
        defer { closedir(stream) }
        var names: [String] = []
        while let entry = readdir(stream) {
            let name = withUnsafePointer(to: &entry.pointee.d_name) {
                $0.withMemoryRebound(to: CChar.self, capacity: 256) { String(cString: $0) }
            }
            if name != ".", name != ".." { names.append(name) }
        }
        return names.sorted()
    }

    @discardableResult
    func write(_ name: String, _ bytes: [UInt8]) -> String {
        let file = fopen("\(path)/\(name)", "w")
        bytes.withUnsafeBytes { _ = fwrite($0.baseAddress, 1, $0.count, file) }
        fclose(file)
        return "\(path)/\(name)"
    }

    static func read(_ path: String) -> [UInt8] {
        guard let file = fopen(path, "r") else { return [] }
        defer { fclose(file) }
        var bytes: [UInt8] = []
        var buffer = [UInt8](repeating: 0, count: 1 << 16)
        while true {
            let count = fread(&buffer, 1, buffer.count, file)
            if count == 0 { return bytes }
            bytes += buffer[..<count]
        }
    }
}
