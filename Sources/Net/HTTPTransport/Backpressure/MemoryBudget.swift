import NIOCore

/// One event loop's part of the limit on the memory that clients make a member hold. See docs/limits.md.
///
/// Work that is about to allocate much waits for a `MemoryReservation`. Each connection charges what it has allocated to its
/// `MemoryAccount`, by which the budget finds the connections to close when memory is short.
///
/// Confined to the event loop, except for `init`.
package final class MemoryBudget {
    /// For a listener that is not a member's. A member derives the size from `--memory-budget`.
    package static let defaultMaxBytes = 256 << 20

    /// Connections closed to free memory since the start.
    package private(set) var evictedTotal: UInt64 = 0
    /// Whether authentication is on; nil on a loop that does not know.
    package var expectsCredentials: (() -> Bool)?

    package var maxBytes: Int { pool.maxBytes }
    /// Memory that drains as clients read and write: partial requests, requests in service and unsent responses.
    package var bufferedBytes: Int { usage.usedBytes - usage.stateBytes }
    /// Memory that stays as long as the client wants: open calls and watches.
    package var stateBytes: Int { usage.stateBytes }
    /// On this loop.
    package var ownUsedBytes: Int { usage.usedBytes }
    /// On all loops.
    package var usedBytes: Int { pool.usedBytes.load(ordering: .relaxed) - reported.usedBytes + usage.usedBytes }

    package var isHalfUsed: Bool { usedBytes > maxBytes / 2 }
    /// Connections with a backlog get no more work.
    package var isExhausted: Bool { usedBytes > maxBytes }
    /// Waiting has not helped, so what has no reservation is rejected.
    var isOverdrawn: Bool { usedBytes > maxBytes / 4 * 5 }

    let pool: MemoryPool
    var accounts: [ObjectIdentifier: MemoryAccount] = [:]
    private let loop: any EventLoop
    private var usage = MemoryPool.Usage()
    private var reported = MemoryPool.Usage()
    /// Large buffers that several connections may be sending, by address. Each is counted once.
    private var sharedBuffers: [UInt: (holders: Int, bytes: Int)] = [:]
    private var isEvictionScheduled = false
    private var isMonitoring = false

    package init(pool: MemoryPool, loop: any EventLoop) { (self.pool, self.loop) = (pool, loop) }

    package convenience init(maxBytes: Int = MemoryBudget.defaultMaxBytes, loop: any EventLoop) {
        self.init(pool: MemoryPool(maxBytes: maxBytes), loop: loop)
    }

    /// The charge for a single response. It is capped, so that one client that steadily reads a huge list blocks no other.
    package func cappedCharge(_ bytes: Int) -> Int { min(bytes, maxBytes / 2) }

    // MARK: Charges

    func charge(buffered: Int = 0, state: Int = 0, anonymous: Int = 0, excess: Int = 0) {
        usage.usedBytes += buffered + state
        usage.stateBytes += state
        usage.anonymousBytes += anonymous
        usage.excessBytes += excess
        // Charges change with every request, and a report takes a lock.
        let unreportedBytes = max(abs(usage.usedBytes - reported.usedBytes), abs(usage.anonymousBytes - reported.anonymousBytes))
        guard unreportedBytes > maxBytes / 2048 else { return }
        report()
        if buffered + state > 0, isHalfUsed { checkPressure() }
    }

    private func report() {
        reported = usage
        pool.report(usage, of: ObjectIdentifier(self), wake: onLoop { [weak self] in self?.checkPressure() })
    }

    /// Charges a buffer unless another connection already has. Its address cannot be reused while a connection holds it.
    func retainShared(at address: UInt, bytes: Int) {
        if sharedBuffers[address] == nil { charge(buffered: bytes) }
        sharedBuffers[address, default: (0, bytes)].holders += 1
    }

    func releaseShared(at address: UInt) {
        guard let entry = sharedBuffers[address] else { return }
        sharedBuffers[address] = entry.holders > 1 ? (entry.holders - 1, entry.bytes) : nil
        if entry.holders == 1 { charge(buffered: -entry.bytes) }
    }

    /// Calls `body` once after a short pause, for a stream that the budget has paused.
    package func retryLater(_ body: @escaping () -> Void) { schedule(in: .milliseconds(50), body) }

    // MARK: Eviction

    private var isUnderPressure: Bool { isHalfUsed || pool.hasWaiters() }

    func checkPressure() {
        guard !isEvictionScheduled, isUnderPressure else { return }
        // Small requests create state too quickly to wait for the monitor. A charge can happen inside any other operation.
        isEvictionScheduled = true
        schedule(in: .zero) { self.enforceShares() }
        if isMonitoring { return }
        isMonitoring = true
        for account in accounts.values { account.pace = ClientPace() }
        schedule(in: .seconds(1)) { self.monitor() }
    }

    /// Closes stalled connections whose memory others need. Runs once a second while memory is short.
    private func monitor() {
        for account in accounts.values {
            guard let owner = account.owner, account.pace.isStalled(isWaitingForClient: owner.isWaitingForClient) else {
                continue
            }
            // Two responses with the capped charge fill the budget exactly.
            if usedBytes >= maxBytes || owner.delaysOthers { evict(account) }
        }
        isMonitoring = isUnderPressure
        guard isMonitoring else { return }
        schedule(in: .seconds(1)) { self.monitor() }
        // The connections of another loop may be the cause, and need not have changed since memory became short.
        pool.wakeLoops()
    }

    private func enforceShares() {
        isEvictionScheduled = false
        guard isHalfUsed else { return }
        if let isOn = expectsCredentials?() { pool.expectsCredentials.store(isOn, ordering: .relaxed) }
        guard pool.expectsCredentials.load(ordering: .relaxed) else {
            return evictLargest(by: \.stateBytes, total: \.stateBytes, above: maxBytes / 4 * 3)
        }
        evictLargest(by: \.excessBytes, total: \.excessBytes, above: maxBytes / 8)
        evictLargest(by: \.anonymousBytes, total: \.anonymousBytes, above: maxBytes / 2)
        evictLargest(by: \.stateBytes, total: { $0.stateBytes - $0.anonymousBytes }, above: maxBytes / 4 * 3)
    }

    private func evictLargest(by size: (MemoryAccount) -> Int, total: (MemoryPool.Usage) -> Int, above limit: Int) {
        // Only the loops that hold the most close connections, so that those of well-behaved clients on the others stay.
        func mustEvict() -> Bool {
            report()
            let totals = pool.usages.map(total)
            return totals.reduce(0, +) > limit && totals.allSatisfy { $0 / 8 * 7 <= total(usage) }
        }
        guard mustEvict() else { return }
        for account in accounts.values.sorted(by: { size($0) > size($1) }) {
            guard size(account) > 0, mustEvict() else { break }
            evict(account)
        }
        pool.wakeLoops()
    }

    func evict(_ account: MemoryAccount) {
        evictedTotal &+= 1
        account.owner?.closeImmediately()
        account.close()
    }

    private func schedule(in delay: TimeAmount, _ body: @escaping () -> Void) {
        loop.assumeIsolated().scheduleTask(in: delay, body)
    }

    /// Returns a function that any thread may call to run `body` on the loop, in a later tick.
    func onLoop(_ body: @escaping () -> Void) -> @Sendable () -> Void {
        let bound = NIOLoopBound(body, eventLoop: loop)
        return { bound.eventLoop.execute { bound.value() } }
    }
}
