import APICommon
import Auth
import HTTPTransport
import NIOCore
import ReplicaCore
import ReplicaRuntime
import V2Store

/// Streams one v2 watch to its connection: the headers immediately, then each event as a line in its own HTTP chunk.
///
/// An event is encoded once for all its watchers, including the chunk framing. The transport bounds the data that a
/// slow client leaves unread, and closes the connection beyond that.
final class WatchResponder: WatchSink, GuardedCall {
    private let exchange: HTTPExchange
    private let replica: any ReplicaBackend
    private let isStream: Bool
    private let waitIndex: UInt64
    private let clusterID: ClusterIDField
    private let watches: WatchGuard
    private let permission: WatchPermission
    private let policy: AccessPolicy
    /// The hash of the password with which the watch was opened.
    private let password: AuthName?
    private var isUnchecked = false
    private var token: WatchToken?
    /// The index at the start. Events up to it come from the history.
    private var startIndex: UInt64?
    private var target: (path: TreePath, isRecursive: Bool)?
    private var isStarted: Bool { startIndex != nil }

    init(
        _ exchange: HTTPExchange, replica: any ReplicaBackend, isStream: Bool, waitIndex: UInt64,
        clusterID: ClusterIDField, guardedBy watches: WatchGuard, _ permission: WatchPermission, policy: AccessPolicy
    ) {
        self.exchange = exchange
        self.replica = replica
        self.isStream = isStream
        self.waitIndex = waitIndex
        self.clusterID = clusterID
        self.watches = watches
        self.permission = permission
        self.policy = policy
        password = permission.user.flatMap { replica.authStores.v2.user($0)?.password }
    }

    func start(_ path: TreePath, recursive: Bool) {
        target = (path, recursive)
        exchange.onClose { [self] in cancel() }
        watches.add(self)
        let token = replica.watch(path, recursive: recursive, isStream: isStream, since: waitIndex, sink: self)
        if exchange.isOpen { self.token = token }
    }

    private func cancel() {
        leaveGuard()
        if let token { replica.cancel(token) }
    }

    private func leaveGuard() {
        isUnchecked = false
        watches.remove(self)
    }

    func permissionsChanged() { isUnchecked = true }

    func recheckNext() -> Bool {
        _ = endIfRevoked()
        return false
    }

    /// Returns true if it has ended the watch, whose user has lost the permission or has a new password.
    private func endIfRevoked() -> Bool {
        guard isUnchecked else { return false }
        isUnchecked = false
        let access = replica.authStores
        let isSameUser = !access.v2.isEnabled || permission.user.flatMap(access.v2.user)?.password == password
        if isSameUser, permission.isGranted(in: access, policy: policy) { return false }
        cancel()
        reject(.unauthorized)
        return true
    }

    func started(index: UInt64) {
        if isStarted { return }
        startIndex = index
        let status = replica.status
        exchange.startStream(.ok, .json, fields: clusterID.keysFields(index: index, status.origin))
        exchange.flush()
    }

    func cleared(oldest: UInt64, index: UInt64) {
        reject(.cleared(oldest: oldest, waitIndex: waitIndex, index: index))
    }

    func push(_ event: SharedEvent, twice: Bool) {
        if endIfRevoked() || !exchange.isOpen { return }
        // An event from the history is this watcher's own copy. Without room, the watch reads it again later.
        func admits(_ bytes: Int) -> Bool {
            guard bytes > MemoryAccount.smallResponseBytes, event.event.index <= startIndex ?? 0, let target else {
                return true
            }
            return exchange.account.reserve(.response, bytes) { [self] in
                isUnchecked = true
                start(target.path, recursive: target.isRecursive)
            }
        }
        guard admits(event.event.node.value.count + (event.event.previous?.value.count ?? 0)) else { return cancel() }
        let chunk = event.encoded?.buffer ?? Self.encode(event)
        // Escapes can make it six times as large.
        guard admits(chunk.readableBytes) else { return cancel() }
        guard isStream else {
            leaveGuard()
            exchange.push(chunk)
            return exchange.endStream()
        }
        if exchange.push(chunk), twice { exchange.push(chunk) }
        exchange.account.release(.response)
    }

    func flushEvents() { exchange.flush() }

    /// As with etcd, a client may receive the headers and no event.
    func ended() { unavailable(.stopped) }

    func unavailable(_ reason: Unavailable) {
        reject(V2Error(reason))
    }

    private static func encode(_ event: SharedEvent) -> ByteBuffer {
        var line = ByteBufferAllocator().buffer(capacity: 256)
        line.writeEvent(event.event)
        event.encoded = line
        return line
    }

    private func reject(_ error: V2Error) {
        leaveGuard()
        if isStarted { return exchange.endStream() }
        exchange.respond(error, body: error.body, clusterID.fields(for: replica.status.clusterID))
    }
}

/// The read permission on which a v2 watch depends. It is rechecked whenever users or roles change, and the watch ends
/// if it was revoked.
struct WatchPermission {
    /// Nil for a guest.
    let user: AuthName?
    /// The key as the client sent it.
    let key: AuthName
    let recursive: Bool

    func isGranted(in access: AuthStores, policy: AccessPolicy) -> Bool {
        policy.allows(.keys(.v2), in: access) && access.v2.allows(user, .read, key, recursive: recursive)
    }
}
