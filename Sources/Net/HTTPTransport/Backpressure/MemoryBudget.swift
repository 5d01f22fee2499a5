import NIOCore

/// The one limit on the memory that clients make a member hold, for all listeners and protocols.
///
/// Each connection charges what it has allocated to its `MemoryAccount`. Work that is about to allocate much takes a
/// `MemoryReservation` first, and waits in a queue if it does not fit. When the budget is exhausted, large requests and responses
/// are refused, streams pause, and the connections responsible are closed. Small requests are served throughout.
///
/// Confined to the event loop, except for `init`. With several loops, each has a budget of the full size, and counts what the
/// others use through a `MemoryPool`.
package final class MemoryBudget {
    package static let defaultMaxBytes = 256 << 20
    package static let defaultMaxBodyBytes = 32 << 20

    package let maxBytes: Int
    /// Memory that drains as clients read and write: partial requests, requests in service and unsent responses.
    package private(set) var bufferedBytes = 0
    /// Memory that stays as long as the client wants: open calls and watches.
    package private(set) var stateBytes = 0
    /// Connections closed to free memory since the start.
    package private(set) var evictedTotal: UInt64 = 0

    /// On this loop.
    package var ownUsedBytes: Int { bufferedBytes + stateBytes + reservedBytes }
    /// On all loops.
    package var usedBytes: Int { ownUsedBytes + (pool?.othersUsedBytes ?? 0) }
    package var isExhausted: Bool { usedBytes > maxBytes }

    private let loop: any EventLoop
    private let maxBodyBytes: Int
    private var pool: MemoryPool.Membership?
    private var reservedBytes = 0
    private var accounts: [ObjectIdentifier: MemoryAccount] = [:]
    /// Large buffers that several connections may be sending, by address. Each is counted once.
    private var sharedBuffers: [UInt: (holders: Int, bytes: Int)] = [:]
    /// Indexed by the raw value of the purpose.
    private var queues = MemoryReservation.Purpose.allCases.map { _ in ReservationQueue() }
    private var retries: [() -> Void] = []
    private var isPollScheduled = false
    private var isAdmissionScheduled = false
    private var isEvictionScheduled = false
    private var isMonitoring = false

    private static let pollInterval = TimeAmount.milliseconds(50)

    private struct Waiter {
        let bytes: Int
        let since: NIODeadline
        let deadline: NIODeadline
        let isWanted: () -> Bool
        let resume: (MemoryReservation?) -> Void
    }

    private struct ReservationQueue {
        var grantedBytes = 0
        var waiters = CircularBuffer<Waiter>()
    }

    /// - Parameter maxBodyBytes: the share of the budget for the largest request bodies; other large bodies have half as much.
    package init(
        maxBytes: Int = MemoryBudget.defaultMaxBytes, maxBodyBytes: Int = MemoryBudget.defaultMaxBodyBytes, loop: any EventLoop
    ) {
        self.maxBytes = maxBytes
        self.maxBodyBytes = maxBodyBytes
        self.loop = loop
    }

    /// The charge for a single response. It is capped, so that one client that steadily reads a huge list blocks no other.
    package func cappedCharge(_ bytes: Int) -> Int { min(bytes, maxBytes / 2) }

    // MARK: Other loops

    /// Shares the limit with the other budgets of `pool`, for the life of the process.
    package func join(_ pool: MemoryPool) {
        let (budget, loop) = (NIOLoopBound(self, eventLoop: loop), loop)
        self.pool = MemoryPool.Membership(of: pool) { loop.execute { budget.value.handleWakeUp() } }
    }

    /// Empty without a pool.
    private var others: [MemoryPool.Usage] { pool?.others ?? [] }

    private func report() {
        guard pool != nil else { return }
        let usage = MemoryPool.Usage(
            bufferedBytes: bufferedBytes, stateBytes: stateBytes, grantedBytes: queues.map(\.grantedBytes),
            waitingSince: queues.map { $0.waiters.first?.since ?? .distantFuture })
        pool?.report(usage)
    }

    private func reportIfDue() { if pool?.isReportDue(chargedBytes: bufferedBytes + stateBytes) == true { report() } }

    private func wakeWaitingLoops(for purpose: MemoryReservation.Purpose) {
        pool?.wakeOthers { $0.waitingSince[purpose.rawValue] != .distantFuture }
    }

    private func handleWakeUp() {
        admitWaiters()
        checkPressure(wakesOthers: false)
    }

    // MARK: Accounts

    /// - Parameter evict: closes the connection at once, which must close the account.
    package func register(_ account: MemoryAccount, evict: @escaping () -> Void) {
        account.evict = evict
        accounts[ObjectIdentifier(account)] = account
    }

    func unregister(_ account: MemoryAccount) { accounts[ObjectIdentifier(account)] = nil }

    func addBuffered(_ bytes: Int) {
        bufferedBytes += bytes
        reportIfDue()
        if bytes > 0 { checkPressure() }
    }

    func addState(_ bytes: Int) {
        stateBytes += bytes
        reportIfDue()
        if bytes > 0 { checkPressure() }
    }

    /// Charges a buffer unless another connection already has. Its address cannot be reused while a connection holds it.
    func retainShared(at address: UInt, bytes: Int) {
        if sharedBuffers[address] == nil { addBuffered(bytes) }
        sharedBuffers[address, default: (0, bytes)].holders += 1
    }

    func releaseShared(at address: UInt) {
        guard let entry = sharedBuffers[address] else { return }
        sharedBuffers[address] = entry.holders > 1 ? (entry.holders - 1, entry.bytes) : nil
        if entry.holders == 1 { addBuffered(-entry.bytes) }
    }

    /// Calls `body` once after a short pause, for a stream that the budget has paused.
    package func retryLater(_ body: @escaping () -> Void) {
        retries.append(body)
        schedulePoll()
    }

    // MARK: Reservations

    /// Returns a reservation if `bytes` fit now. Otherwise the request waits behind earlier ones of the same purpose.
    ///
    /// - Parameters:
    ///   - isWanted: false drops the waiting request without calling `resume`.
    ///   - resume: called later, only if nil was returned: with the reservation, or with nil after `timeout`.
    package func reserve(
        _ bytes: Int, for purpose: MemoryReservation.Purpose, timeout: TimeAmount = .seconds(10),
        isWanted: @escaping () -> Bool, resume: @escaping (MemoryReservation?) -> Void
    ) -> MemoryReservation? {
        if queues[purpose.rawValue].waiters.isEmpty, let reservation = grant(bytes, for: purpose, since: .distantFuture) {
            return reservation
        }
        let waiter = Waiter(bytes: bytes, since: loop.now, deadline: loop.now + timeout, isWanted: isWanted, resume: resume)
        queues[purpose.rawValue].waiters.append(waiter)
        report()
        schedulePoll()
        return nil
    }

    /// Returns nil if the bytes do not fit, or if a request on another loop has waited since before `since`.
    private func grant(_ bytes: Int, for purpose: MemoryReservation.Purpose, since: NIODeadline) -> MemoryReservation? {
        var reservation: MemoryReservation?
        func attempt() {
            guard others.allSatisfy({ $0.waitingSince[purpose.rawValue] >= since }), fits(bytes, purpose) else { return }
            reservation = MemoryReservation(self, purpose, bytes: bytes)
        }
        if let pool { pool.admitting(attempt) } else { attempt() }
        return reservation
    }

    /// On any loop.
    func hasWaiters(for purpose: MemoryReservation.Purpose) -> Bool {
        !queues[purpose.rawValue].waiters.isEmpty || others.contains { $0.waitingSince[purpose.rawValue] != .distantFuture }
    }

    /// The memory reserved for responses that are being built.
    var responseBytes: Int { grantedBytes(.response) + grantedBytes(.largeResponse) }

    private func grantedBytes(_ purpose: MemoryReservation.Purpose) -> Int {
        others.reduce(queues[purpose.rawValue].grantedBytes) { $0 + $1.grantedBytes[purpose.rawValue] }
    }

    func addReserved(_ bytes: Int, for purpose: MemoryReservation.Purpose) {
        reservedBytes += bytes
        queues[purpose.rawValue].grantedBytes += bytes
        report()
        if bytes > 0 { return checkPressure() }
        wakeWaitingLoops(for: purpose)
        // Deferred to a later event-loop tick, because a release can happen inside any other operation.
        guard !queues[purpose.rawValue].waiters.isEmpty, !isAdmissionScheduled else { return }
        isAdmissionScheduled = true
        schedule(in: .zero) { budget in
            budget.isAdmissionScheduled = false
            budget.admitWaiters()
        }
    }

    /// A request that is larger than its whole share is still admitted, but only alone.
    private func fits(_ bytes: Int, _ purpose: MemoryReservation.Purpose) -> Bool {
        func fitsShare(_ share: Int) -> Bool { grantedBytes(purpose) == 0 || grantedBytes(purpose) + bytes <= share }
        func fitsBelow(_ ceiling: Int) -> Bool { usedBytes + bytes <= ceiling || responseBytes == 0 && usedBytes < ceiling }
        return switch purpose {
        case .requestBody: fitsShare(maxBodyBytes / 2)
        case .largeRequestBody: fitsShare(maxBodyBytes)
        case .requestDecoding, .responseEncoding: fitsShare(maxBytes / 4)
        case .response: fitsBelow(maxBytes)
        case .largeResponse: fitsBelow(maxBytes / 4 * 3)
        }
    }

    private func admitWaiters() {
        for purpose in MemoryReservation.Purpose.allCases {
            while let next = queues[purpose.rawValue].waiters.first {
                let isWanted = next.isWanted()
                let reservation = isWanted ? grant(next.bytes, for: purpose, since: next.since) : nil
                if isWanted, reservation == nil { break }
                queues[purpose.rawValue].waiters.removeFirst()
                report()
                wakeWaitingLoops(for: purpose)
                if let reservation { next.resume(reservation) }
            }
        }
    }

    private func schedulePoll() {
        if isPollScheduled { return }
        isPollScheduled = true
        schedule(in: Self.pollInterval) { $0.poll() }
    }

    /// Polling keeps the release of memory, which happens for every request, free of any check for waiters.
    private func poll() {
        isPollScheduled = false
        admitWaiters()
        let now = loop.now
        for index in queues.indices {
            let all = queues[index].waiters
            if all.isEmpty { continue }
            let wanted = all.filter { $0.isWanted() }
            queues[index].waiters = CircularBuffer(wanted.filter { $0.deadline > now })
            for waiter in wanted where waiter.deadline <= now { waiter.resume(nil) }
        }
        report()
        let due = retries
        retries = []
        for retry in due { retry() }
        if queues.contains(where: { !$0.waiters.isEmpty }) { schedulePoll() }
    }

    // MARK: Eviction

    /// Calls and watches may take this much while memory is short. It leaves large responses below their ceiling.
    private var maxStateBytes: Int { maxBytes / 3 * 2 }
    private var totalStateBytes: Int { others.reduce(stateBytes) { $0 + $1.stateBytes } }
    private var totalChargedBytes: Int { others.reduce(bufferedBytes + stateBytes) { $0 + $1.bufferedBytes + $1.stateBytes } }

    /// - Parameter wakesOthers: Their connections may be the cause, and need not have changed since memory became short.
    private func checkPressure(wakesOthers: Bool = true) {
        guard usedBytes > maxBytes / 2 else { return }
        if !isMonitoring {
            isMonitoring = true
            if wakesOthers { pool?.wakeOthers() }
            for account in accounts.values { account.resetProgress() }
            schedule(in: .seconds(1)) { $0.monitor() }
        }
        // Small requests create state too quickly to wait for the monitor.
        guard isExhausted, !isEvictionScheduled, totalStateBytes > maxStateBytes else { return }
        isEvictionScheduled = true
        schedule(in: .zero) { budget in
            budget.isEvictionScheduled = false
            budget.evict()
        }
    }

    /// Runs once a second while more than half of the budget is used.
    private func monitor() {
        for account in accounts.values { account.measureProgress() }
        // Two responses with the capped charge fill the budget exactly.
        if usedBytes >= maxBytes || hasWaiters(for: .response) || hasWaiters(for: .largeResponse) { evict() }
        isMonitoring = usedBytes > maxBytes / 2
        guard isMonitoring else { return }
        schedule(in: .seconds(1)) { $0.monitor() }
        pool?.wakeOthers()
    }

    /// Closes stalled connections until half of the budget is free, then those with the most state; the largest first.
    private func evict() {
        func close(_ account: MemoryAccount) {
            evictedTotal &+= 1
            account.evict?()
        }
        let stalled = accounts.values.filter(\.isStalled).sorted { $0.backlogBytes > $1.backlogBytes }
        for account in stalled where totalChargedBytes > maxBytes / 2 { close(account) }
        guard totalStateBytes > maxStateBytes else { return }
        // Only the loop with the most state closes connections, so that those of well-behaved clients on the others stay.
        report()
        var hasMostState: Bool { others.allSatisfy { $0.stateBytes <= stateBytes } }
        guard hasMostState else { return }
        let largest = accounts.values.filter { $0.stateBytes > 0 }.sorted { $0.stateBytes > $1.stateBytes }
        for account in largest where totalStateBytes > maxStateBytes && hasMostState { close(account) }
        report()
        if totalStateBytes > maxStateBytes, !hasMostState { pool?.wakeOthers() }
    }

    private func schedule(in delay: TimeAmount, _ body: @escaping (MemoryBudget) -> Void) {
        let bound = NIOLoopBound((budget: self, body: body), eventLoop: loop)
        loop.scheduleTask(in: delay) { bound.value.body(bound.value.budget) }
    }
}
