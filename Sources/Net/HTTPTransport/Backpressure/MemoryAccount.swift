import NIOCore

/// One call's part of the `MemoryBudget`. Closing it releases everything, and later changes are ignored. Confined to
/// the event loop.
package final class MemoryAccount: MemoryHolder {
    package enum Use: Int, CaseIterable {
        /// The call's objects and headers.
        case call
        /// Bytes that the client could send before any admission.
        case input
        /// State that a handler keeps for as long as the client likes.
        case watches
        /// An admitted request, a response that is being built, and unsent bytes. Only these can be waited for.
        case request, response, output

        fileprivate var kind: MemoryLedger.Kind { MemoryLedger.Kind(rawValue: rawValue) ?? .buffers }
    }

    /// A smaller response needs no admission.
    package static let smallResponseBytes = 4 << 10
    /// Every transport sends an acknowledgement of this size without asking the budget.
    private static let maxUnchargedResultBytes: Int = 256
    /// A request in service exists decoded, and as a log entry.
    package static let requestCopies = 2
    /// The kernel reports a slow reader's progress in large steps, so this cannot be much shorter.
    private static let stallSeconds = 5

    let connection: ConnectionMemory
    private var amounts = InlineArray<6, Int>(repeating: 0)
    private var waits: [(use: Use, number: Int, claim: MemoryLedger.Claim, resume: () -> Void)] = []
    private var lastWait = 0
    private var creditBytes: Int = 0
    private var progress = (bytes: 0, seconds: 0)
    private var isClosed = false

    package init(_ connection: ConnectionMemory) {
        self.connection = connection
        super.init(client: connection.client(of: nil))
    }

    package var budget: MemoryBudget { connection.budget }
    package subscript(use: Use) -> Int { amounts[use.rawValue] }
    package var hasUnsentBytes: Bool { self[.output] + sharedBytes > 0 }
    package func isWaiting(for use: Use) -> Bool { !waits.isEmpty && waits.contains { $0.use == use } }

    /// The name under which the call takes turns in a `ClientQueue`: its user takes the place of the host.
    package var turn: [UInt8] {
        guard case .user(let name) = client.caller.name else { return connection.address }
        let colon = UInt8(ascii: ":")
        return name + [0, colon] + connection.address.lazy.map { $0 == colon ? 0 : $0 }
    }

    /// Makes the call count for `user`, who has been authenticated; nil for the connection's certificate or address.
    package func identify(as user: [UInt8]?) {
        if let user, case .user(user) = client.caller.name { return }
        let new = connection.client(of: user)
        if new !== client, waits.isEmpty { budget.release(on: connection.loop) { $0.move(self, to: new) } }
    }

    /// Raises `use` to `bytes` before they are allocated.
    ///
    /// - Parameter resume: Called in a later tick, once the bytes are reserved. Nil gives up at once.
    /// - Returns: False if there is no room now.
    package func reserve(_ use: Use, _ bytes: Int, orLater resume: (() -> Void)? = nil) -> Bool {
        // See `ByteBuffer.allocatedBytes`.
        let bytes =
            use == .response && bytes > 1 && bytes < 4 << 20
            ? 1 << (Int.bitWidth - (bytes - 1).leadingZeroBitCount) : bytes
        let more = bytes - self[use]
        if isClosed || isWaiting(for: use) { return false }
        if more <= 0 { return true }
        return budget.withLedger { ledger in
            // A stream that always has a backlog would never give up the overdraft.
            if ledger.admit(more, use.kind, to: self, mayExceed: use.kind == .buffers && !hasUnsentBytes) {
                amounts[use.rawValue] = bytes
                return true
            }
            if use.kind != .buffers { recordRejection() }
            guard let resume else { return false }
            assert(use.kind == .buffers, "only buffers drain")
            lastWait += 1
            let account = NIOLoopBound(self, eventLoop: connection.loop)
            let number = lastWait
            let claim = MemoryLedger.Claim(self, bytes: more) {
                account.eventLoop.execute { account.value.endWait(number) }
            }
            waits.append((use, number, claim, resume))
            ledger.enqueue(claim)
            return false
        }
    }

    private func endWait(_ number: Int) {
        guard let index = waits.firstIndex(where: { $0.number == number }) else { return }
        let wait = waits.remove(at: index)
        amounts[wait.use.rawValue] += wait.claim.bytes
        wait.resume()
    }

    /// Sets `use` to `bytes` that exist already and could not wait.
    ///
    /// - Returns: False if the call must give them up.
    @discardableResult
    package func charge(_ use: Use, _ bytes: Int) -> Bool {
        let more = bytes - self[use]
        if more == 0 || isClosed { return true }
        amounts[use.rawValue] = bytes
        if more < 0 {
            budget.release(on: connection.loop) { $0.add(more, use.kind, to: self) }
            return true
        }
        return budget.withLedger { ledger in
            ledger.add(more, use.kind, to: self)
            return isTolerated(use, by: ledger)
        }
    }

    /// Admits a write whose result is not known, but needs at most `bytes`. Most results are far smaller, so a
    /// reservation would keep memory from others for nothing.
    ///
    /// - Returns: False if the write must find out the size of its result, and reserve that.
    package func takeCredit(_ bytes: Int) -> Bool {
        guard !isClosed, budget.withLedger({ $0.grantCredit(bytes, to: self) }) else { return false }
        creditBytes += bytes
        return true
    }

    func returnCredit() {
        let bytes: Int = exchange(&creditBytes, with: 0)
        if bytes > 0 { budget.withLedger { $0.returnCredit(bytes) } }
    }

    /// Charges the result of a write that was applied, so that the transport sends it whatever the caller's share.
    package func chargeResult(_ bytes: Int) {
        let credit: Int = exchange(&creditBytes, with: 0)
        let isCovered: Bool = bytes <= max(self[.response], Self.maxUnchargedResultBytes)
        if isCovered, credit == 0 { return }
        let needsCharge: Bool = budget.withLedger { ledger in
            ledger.returnCredit(credit)
            return !isCovered && (bytes > Self.smallResponseBytes || !ledger.fits(bytes, .buffers, self))
        }
        guard needsCharge, !charge(.response, bytes) else { return }
        if budget.withLedger(\.isOverrunByResults) { release(.response) }
    }

    /// Like `charge`, for output that other calls may be sending too. It is charged for as long as the piece exists.
    ///
    /// - Parameter owner: Retained for as long.
    package func share(_ buffer: ByteBuffer, of owner: AnyObject? = nil) -> OutputPiece? {
        // The start of the buffer, not of its unsent part. No other buffer can have this address while this one is
        // retained.
        let address = buffer.withVeryUnsafeBytes { UInt(bitPattern: $0.baseAddress) }
        let caller = client.caller
        let isKept = budget.withLedger {
            !$0.addHold(1, at: address, bytes: buffer.allocatedBytes, to: self, of: caller)
                || isTolerated(.output, by: $0)
        }
        let hold = OutputPiece.Hold { [self] in
            budget.release(on: connection.loop) { _ = $0.addHold(-1, at: address, bytes: 0, to: self, of: caller) }
            extendLifetime((buffer, owner))
        }
        return isKept ? OutputPiece(buffer, hold) : nil
    }

    private func isTolerated(_ use: Use, by ledger: MemoryLedger) -> Bool {
        if use == .output && self[.response] > 0 || ledger.tolerates(use.kind, of: self) { return true }
        recordRejection()
        return false
    }

    private func recordRejection() { budget.lastRejection = (client, connection.loop.now) }

    /// Releases `use`, and ends the wait for it.
    package func release(_ use: Use) {
        if !waits.isEmpty, let index = waits.firstIndex(where: { $0.use == use }) {
            let wait = waits.remove(at: index)
            budget.release(on: connection.loop) { $0.withdraw(wait.claim) }
        }
        charge(use, 0)
    }

    package func close() {
        for use in Self.uses where self[use] > 0 || !waits.isEmpty { release(use) }
        returnCredit()
        isClosed = true
    }

    private static let uses = Use.allCases

    /// Records bytes that the client has sent or read.
    package func recordTransfer(_ bytes: Int) { progress.bytes &+= bytes }

    /// Whether the client has sent or read next to nothing for some seconds, as of the last `blocksOthers`.
    var isStalled: Bool { progress.seconds >= Self.stallSeconds }

    /// Whether the call must end: others need its memory, and at its pace it would keep that for over five minutes.
    /// Called once a second.
    package func blocksOthers(isWaitingForClient: Bool) -> Bool {
        // An anonymous client can make its own login wait for any time.
        let counts =
            isWaitingForClient
            || self[.request] > 0 && client.caller.name == .anonymous && budget.withLedger(\.overdraft) === self
        let minBytes = max(1024, (self[.request] + self[.response] + self[.output] + sharedBytes) / 60)
        if counts, progress.bytes < minBytes { progress.seconds += 1 } else { progress = (0, 0) }
        guard isStalled else { return false }
        let now = connection.loop.now
        return budget.withLedger {
            $0.isInTheWay(
                self, rejected: budget.lastRejection.flatMap { now - $0.time < .seconds(5) ? $0.client : nil })
        }
    }
}

/// A part of a response.
package struct OutputPiece {
    package final class Hold {
        private let release: () -> Void
        fileprivate init(_ release: @escaping () -> Void) { self.release = release }
        deinit { release() }
    }

    package var bytes: ByteBuffer
    /// Set by `MemoryAccount.share`. The transport keeps it until the bytes are sent, instead of charging them.
    package let hold: Hold?

    package init(_ bytes: ByteBuffer, _ hold: Hold? = nil) {
        self.bytes = bytes
        self.hold = hold
    }
}
