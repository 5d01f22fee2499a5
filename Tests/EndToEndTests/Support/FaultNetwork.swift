import Foundation
import Synchronization

/// TCP proxies in front of the members' peer ports that inject faults: dropped connections, stalls and delays.
///
/// A member sends its messages on connections that it dials, and receives only acknowledgements on them. A fault from
/// one member to another therefore applies to the connections that the first one dialed, and to the reverse connections
/// that the second one did.
final class FaultNetwork: Sendable {
    enum Fault: Equatable, Sendable {
        /// Existing connections are closed, and new ones are closed immediately.
        case cut
        /// Connections stay open but deliver nothing until the fault is removed, as with packet loss.
        case stall
        /// A connection stalls once it is about to deliver this text.
        case stallAt(String)
        /// Bytes are delivered late.
        case delay(milliseconds: UInt32)
        /// New connections of the peer protocol get the response of an HTTP proxy.
        case httpOnly
    }

    private struct MemberPair: Hashable {
        var from: String
        var to: String
    }

    private struct State {
        var faults: [MemberPair: Fault] = [:]
        var httpProxies: Set<String> = []
        var names: [UInt64: String] = [:]
        /// The port that each member's proxy forwards to.
        var targets: [String: UInt16] = [:]
    }

    /// Stands for every dialer whose handshake cannot be read, as with TLS.
    static let unidentified = "?"

    private let state = Mutex(State())
    private let listeners = Mutex<[SharedSocket]>([])
    private let connections = Mutex<[ObjectIdentifier: ProxiedConnection]>([:])

    deinit {
        for listener in listeners.withLock({ $0 }) { listener.socket.shutDown() }
        for connection in connections.withLock({ Array($0.values) }) { connection.close() }
    }

    /// Starts a proxy for `target`, the peer port of the named member, and returns the proxy's port.
    func proxy(of name: String, forwardingTo target: UInt16) throws -> UInt16 {
        let port = try Ports.free()
        let listener = SharedSocket(try Socket(listeningOn: port))
        listeners.withLock { $0.append(listener) }
        state.withLock { $0.targets[name] = target }
        let network = WeakNetwork(self)
        Thread.detachNewThread {
            while let accepted = listener.socket.accept() {
                guard let network = network.value else { return }
                network.addConnection(SharedSocket(accepted), to: name)
            }
        }
        return port
    }

    /// Associates a hexadecimal member ID with a member name.
    func name(_ id: String, _ name: String) {
        guard let id = UInt64(id, radix: 16) else { return }
        state.withLock { $0.names[id] = name }
    }

    /// Sets or clears the fault in one direction between two members.
    func set(_ fault: Fault?, from: String, to: String) {
        state.withLock { $0.faults[MemberPair(from: from, to: to)] = fault }
        if fault == .cut {
            let all = connections.withLock { Array($0.values) }
            for connection in all where direction(of: connection) == MemberPair(from: from, to: to) {
                connection.close()
            }
        }
    }

    /// Sets the fault in both directions between two groups of members.
    func partition(_ some: [String], from others: [String], _ fault: Fault = .cut) {
        for one in some {
            for other in others {
                set(fault, from: one, to: other)
                set(fault, from: other, to: one)
            }
        }
    }

    /// Forwards connections for the named member to another port, and closes the existing ones.
    func redirect(_ name: String, to target: UInt16) {
        state.withLock { $0.targets[name] = target }
        for connection in connections.withLock({ Array($0.values) }) where connection.to == name { connection.close() }
    }

    /// Makes the proxies of these members, and no others, pass only HTTP.
    func setHTTPProxies(_ names: Set<String>) { state.withLock { $0.httpProxies = names } }

    func heal() { state.withLock { $0.faults = [:] } }

    // MARK: Connections

    private func addConnection(_ accepted: SharedSocket, to name: String) {
        guard let target = state.withLock({ $0.targets[name] }) else { return }
        let connection = ProxiedConnection(accepted, to: name, target)
        connections.withLock { $0[ObjectIdentifier(connection)] = connection }
        let network = WeakNetwork(self)
        Thread.detachNewThread {
            connection.run { network.value.map { $0.fault(of: connection) } ?? .cut }
            network.value?.connections.withLock { $0[ObjectIdentifier(connection)] = nil }
        }
    }

    private func name(of connection: ProxiedConnection) -> String? {
        guard let id = connection.dialerID else { return Self.unidentified }
        return state.withLock { $0.names[id] }
    }

    private func direction(of connection: ProxiedConnection) -> MemberPair? {
        guard let dialer = name(of: connection) else { return nil }
        return connection.isReverse
            ? MemberPair(from: connection.to, to: dialer) : MemberPair(from: dialer, to: connection.to)
    }

    private func fault(of connection: ProxiedConnection) -> Fault? {
        if state.withLock({ $0.httpProxies.contains(connection.to) }) { return .httpOnly }
        guard let direction = direction(of: connection) else { return nil }
        return state.withLock { $0.faults[direction] }
    }
}

/// `@unchecked Sendable`: the reference is never changed.
private final class WeakNetwork: @unchecked Sendable {
    private(set) weak var value: FaultNetwork?

    init(_ value: FaultNetwork) { self.value = value }
}

/// `@unchecked Sendable`: one thread sends, one receives, and any thread may call `shutDown`. The descriptor is closed
/// when the last reference is released.
private final class SharedSocket: @unchecked Sendable {
    let socket: Socket

    init(_ socket: Socket) { self.socket = socket }
}

/// A peer connection that passes through a proxy.
private final class ProxiedConnection: Sendable {
    let to: String
    private let downstream: SharedSocket
    private let target: UInt16

    private struct State {
        var dialerID: UInt64?
        var isReverse = false
        var upstream: SharedSocket?
        var isClosed = false
    }

    private let state = Mutex(State())

    init(_ accepted: SharedSocket, to: String, _ target: UInt16) {
        downstream = accepted
        self.to = to
        self.target = target
    }

    /// The ID of the dialing member; nil if the dialer is not a member or has not sent its handshake yet.
    var dialerID: UInt64? { state.withLock { $0.dialerID } }
    var isReverse: Bool { state.withLock { $0.isReverse } }

    func close() {
        let upstream = state.withLock { state in
            state.isClosed = true
            return state.upstream
        }
        downstream.socket.shutDown()
        upstream?.socket.shutDown()
    }

    private var isClosed: Bool { state.withLock { $0.isClosed } }

    /// Forwards bytes in both directions until the connection closes.
    func run(_ fault: @escaping @Sendable () -> FaultNetwork.Fault?) {
        defer { close() }
        guard let first = try? downstream.socket.receive(), !first.isEmpty else { return }
        let id = Self.dialerID(first)
        // The byte is the purpose of the handshake.
        let isReverse = id != nil && first[26] >= 3
        state.withLock {
            $0.dialerID = id
            $0.isReverse = isReverse
        }
        if id != nil, fault() == .httpOnly {
            try? downstream.socket.send(Array("HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\n\r\n".utf8))
            return
        }
        guard fault() != .cut, let socket = try? Socket(connectingTo: target, timeoutSeconds: 0) else { return }
        let upstream = SharedSocket(socket)
        state.withLock { $0.upstream = upstream }
        guard forward(first, to: upstream, fault) else { return }
        let downstream = downstream
        let back = DispatchGroup()
        back.enter()
        Thread.detachNewThread {
            self.pump(upstream, downstream, fault)
            back.leave()
        }
        pump(downstream, upstream, fault)
        back.wait()
    }

    private func pump(_ source: SharedSocket, _ target: SharedSocket, _ fault: () -> FaultNetwork.Fault?) {
        while let bytes = try? source.socket.receive(), !bytes.isEmpty {
            guard forward(bytes, to: target, fault) else { return close() }
        }
        target.socket.finishSending()
    }

    /// Returns false if the connection is closed.
    private func forward(_ bytes: [UInt8], to target: SharedSocket, _ fault: () -> FaultNetwork.Fault?) -> Bool {
        if case .delay(let milliseconds) = fault() { usleep(milliseconds * 1000) }
        func isStalled() -> Bool {
            guard case .stallAt(let text) = fault() else { return fault() == .stall }
            return Data(bytes).range(of: Data(text.utf8)) != nil
        }
        while isStalled() {
            if isClosed { return false }
            usleep(5000)
        }
        // A cut ends a stall a moment before it closes the connection.
        return fault() != .cut && !isClosed && (try? target.socket.send(bytes)) != nil
    }

    /// Extracts the member ID from the handshake. It follows the preface (16 bytes), the frame header (8), kind,
    /// version and purpose (3), and the cluster ID (8).
    private static func dialerID(_ bytes: [UInt8]) -> UInt64? {
        let offset = 16 + 8 + 3 + 8
        guard bytes.count >= offset + 8, bytes.starts(with: Array("ETCLITE/PEER/1\r\n".utf8)) else { return nil }
        return bytes[offset..<offset + 8].reversed().reduce(0) { $0 << 8 | UInt64($1) }
    }
}
