import Background
import NIOConcurrencyHelpers
import NIOCore
import Synchronization

/// The limit on the memory that clients make a member hold, for all event loops. See docs/limits.md.
///
/// `@unchecked Sendable`: the ledger and the variables are accessed only while `lock` is held.
package final class MemoryBudget: @unchecked Sendable {
    /// For a listener that is not a member's. A member takes the size from its `MemoryPlan`.
    package static let defaultMaxBytes = 256 << 20

    package let maxBytes: Int
    /// Takes the place of `maxBytes` for anonymous callers, and for what a connection holds before its caller is known.
    package let baseBytes: Int
    /// The most that one response may need. Only one at a time exceeds its share.
    package let maxResponseBytes: Int
    /// Whether authentication is on. All clients without credentials are then one caller.
    package let hasUsers = Atomic(false)
    /// Calls that were ended or rejected for their memory since the start.
    package var evictedTotal: UInt64 { evictions.load(ordering: .relaxed) }
    private let evictions = Atomic<UInt64>(0)
    /// The ticks at which a call was waiting for memory.
    package var waitSecondsTotal: UInt64 { waitSeconds.load(ordering: .relaxed) }
    private let waitSeconds = Atomic<UInt64>(0)
    var lastRejection: (client: MemoryLedger.Client, time: NIODeadline)?
    fileprivate let connectionCount = Atomic(0)
    private let lock = NIOLock()
    private let ledger: MemoryLedger
    private var isGrantScheduled = false

    package init(maxBytes: Int = MemoryBudget.defaultMaxBytes, baseBytes: Int? = nil, maxResponseBytes: Int = 0) {
        self.maxBytes = maxBytes
        self.baseBytes = baseBytes ?? maxBytes
        self.maxResponseBytes = max(maxBytes, maxResponseBytes)
        ledger = MemoryLedger(maxBytes: maxBytes, baseBytes: self.baseBytes)
    }

    package var usedBytes: Int { withLedger(\.usedBytes) }

    package func recordEviction() { evictions.add(1, ordering: .relaxed) }

    /// Called once a second. Returns whether a call is waiting for memory.
    ///
    /// - Parameter isOpenToAll: Whether authentication is known to be off. Only then do hosts share more than
    ///   `baseBytes`.
    package func tick(on loop: any EventLoop, isOpenToAll: Bool = false) -> Bool {
        withLedger { $0.isOpenToAll = isOpenToAll }
        if withLedger(\.waiting.isEmpty) { return false }
        waitSeconds.add(1, ordering: .relaxed)
        release(on: loop) { $0.favorLatestCaller() }
        return true
    }

    /// The bytes that a new connection may hold without admission. It shrinks with their number, so that the sum grows
    /// slowly.
    var allowance: Int { min(max(4 << 10, baseBytes / 16 / (1 + connectionCount.load(ordering: .relaxed))), 32 << 10) }

    func withLedger<Value>(_ body: (MemoryLedger) -> Value) -> Value { lock.withLock { body(ledger) } }

    /// For a change that may make room. Grants follow after a pause, so that what is freed together goes to the right
    /// clients.
    func release(on loop: any EventLoop, _ body: (MemoryLedger) -> Void) {
        let clients = withLedger { ledger in
            body(ledger)
            return ledger.waiting.isEmpty || exchange(&isGrantScheduled, with: true) ? 0 : ledger.waiting.count
        }
        guard clients > 0 else { return }
        // Granting visits every waiting client, and must not occupy the loop.
        loop.scheduleTask(in: .microseconds(500 + 20 * Int64(clients))) { [self] in
            let wakes = withLedger { ledger in
                isGrantScheduled = false
                return ledger.grantClaims()
            }
            for wake in wakes { wake() }
        }
    }
}

/// The callers of one connection. Behind a proxy, there may be many. Confined to the event loop.
package final class ConnectionMemory {
    let budget: MemoryBudget
    let loop: any EventLoop
    let address: [UInt8]
    let allowance: Int
    /// Whether a call of the connection has been authenticated.
    package private(set) var hasUser = false
    private let commonName: [UInt8]
    private var clients: [MemoryLedger.Caller.Name: MemoryLedger.Client] = [:]
    private var unidentified: (client: MemoryLedger.Client, hasUsers: Bool)?

    package init(_ budget: MemoryBudget, of channel: any Channel, commonName: [UInt8] = []) {
        self.budget = budget
        self.commonName = commonName
        loop = channel.eventLoop
        address = ClientAddress.text(channel.remoteAddress)
        allowance = budget.allowance
        // SwiftNIO keeps a socket's read buffers for as long as it is open. Setting their size fails only if it is
        // closed.
        let reads = AdaptiveRecvByteBufferAllocator(minimum: 64, initial: 2048, maximum: allowance)
        try? channel.syncOptions?.setOption(.recvAllocator, value: reads)
        budget.connectionCount.add(1, ordering: .relaxed)
    }

    deinit {
        budget.connectionCount.subtract(1, ordering: .relaxed)
        budget.withLedger { [clients] in for client in clients.values { $0.remove(client) } }
    }

    func client(of user: [UInt8]?) -> MemoryLedger.Client {
        if let user {
            hasUser = true
            return client(named: .user(user))
        }
        let hasUsers = budget.hasUsers.load(ordering: .relaxed)
        if let unidentified, unidentified.hasUsers == hasUsers { return unidentified.client }
        let host = Array(ClientQueue<Void>.host(of: address))
        let client = client(named: !commonName.isEmpty ? .user(commonName) : hasUsers ? .anonymous : .host(host))
        unidentified = (client, hasUsers)
        return client
    }

    private func client(named name: MemoryLedger.Caller.Name) -> MemoryLedger.Client {
        if let known = clients[name] { return known }
        let client = budget.withLedger { $0.addClient(of: name, on: ObjectIdentifier(self), allowance: allowance) }
        clients[name] = client
        return client
    }
}
