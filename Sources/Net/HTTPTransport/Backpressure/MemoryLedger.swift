import Primitives

/// The charges, shares and queues of the client memory. See "Backpressure and memory" in docs/architecture/api.md.
///
/// A share is a fraction of what the others leave, as in the buffers of a switch (Choudhury and Hahne, "Dynamic Queue
/// Length Thresholds for Shared-Memory Packet Switches"). All variables, also of the nested types, are guarded by the
/// `MemoryBudget`.
final class MemoryLedger {
    /// A client has one allowance for each kind. Buffers drain, so a call can wait for them. The other kinds are state.
    enum Kind: Int, CaseIterable { case calls, input, watches, buffers }

    /// Bytes beyond the allowances.
    struct Usage {
        var state = 0
        var buffers = 0
        var sum: Int { state + buffers }

        subscript(kind: Kind) -> Int {
            get { kind == .buffers ? buffers : state }
            set { if kind == .buffers { buffers = newValue } else { state = newValue } }
        }
    }

    final class Caller {
        enum Name: Hashable {
            case user([UInt8])
            case host([UInt8])
            case anonymous
        }

        let name: Name
        fileprivate var usage = Usage()
        fileprivate var clientCount = 0
        fileprivate var lastTurn = 0
        /// The last client that began to wait while it held nothing. It must not wait for any number of stalled ones,
        /// so it may use the whole share, and gets every other turn at the overdraft.
        fileprivate weak var newcomer: Client?
        fileprivate var prefersNewcomer = false
        /// The number of holds on each shared buffer, by its address.
        fileprivate var holds: [UInt: Int] = [:]
        /// Hosts have none, because a client may have any number of addresses.
        fileprivate var hasMinShare: Bool { if case .host = name { false } else { true } }
        fileprivate var isAnonymous: Bool { if case .anonymous = name { true } else { false } }
        /// Its share of what the other callers leave.
        fileprivate var eighths: Int { isAnonymous ? 2 : 6 }

        fileprivate init(_ name: Name) { self.name = name }
    }

    /// The calls of one caller on one connection.
    final class Client {
        let caller: Caller
        let connection: ObjectIdentifier
        let allowance: Int
        fileprivate var bytes = InlineArray<4, Int>(repeating: 0)
        fileprivate var usage = Usage()
        /// Calls that already hold buffers alternate with the others, because finishing them frees more.
        fileprivate var claims = FairQueue<Bool, Claim>()
        fileprivate var claimedBytes = 0
        fileprivate var isListed = false

        fileprivate init(_ caller: Caller, connection: ObjectIdentifier, allowance: Int) {
            self.caller = caller
            self.connection = connection
            self.allowance = allowance
        }
    }

    /// A wait for more buffers.
    final class Claim {
        let holder: MemoryHolder
        let bytes: Int
        let wake: @Sendable () -> Void
        fileprivate var number = 0
        /// Nil once it is granted.
        fileprivate var ticket: FairQueue<Bool, Claim>.Ticket?

        init(_ holder: MemoryHolder, bytes: Int, wake: @escaping @Sendable () -> Void) {
            self.holder = holder
            self.bytes = bytes
            self.wake = wake
        }
    }

    private static let maxSmallBufferBytes = 256 << 10

    private(set) var usedBytes = 0
    private(set) var waiting: [Client] = []
    /// The one call whose buffers count against no share. Thus a response that is larger than any share is served, and
    /// calls that hold a request and need more cannot wait for each other for ever.
    private(set) var overdraft: MemoryHolder?
    /// Whether authentication is known to be off. A member that is starting does not know, nor does a proxy.
    var isOpenToAll = false
    private let maxBytes: Int
    private let baseBytes: Int
    /// The last caller that began to wait while it held nothing, now and as of `favorLatestCaller`.
    private var latestCaller: Caller?
    private var favoredCaller: Caller?
    private var usage = Usage()
    private var callers: [Caller.Name: Caller] = [:]
    private var minShareCount = 0
    private var shared: [UInt: (holds: Int, bytes: Int)] = [:]
    private var lastNumber = 0
    /// The most that the results of the writes in progress may need beyond what they have reserved.
    private var creditBytes: Int = 0

    init(maxBytes: Int, baseBytes: Int) {
        self.maxBytes = maxBytes
        self.baseBytes = baseBytes
    }

    func addClient(of name: Caller.Name, on connection: ObjectIdentifier, allowance: Int) -> Client {
        let caller = callers[name] ?? Caller(name)
        if callers.updateValue(caller, forKey: name) == nil, caller.hasMinShare { minShareCount += 1 }
        caller.clientCount += 1
        return Client(caller, connection: connection, allowance: allowance)
    }

    func remove(_ client: Client) {
        client.caller.clientCount -= 1
        if client.caller.clientCount == 0, callers.removeValue(forKey: client.caller.name)?.hasMinShare == true {
            minShareCount -= 1
        }
    }

    // MARK: Charges

    /// - Parameter bytes: Negative to release.
    func add(_ bytes: Int, _ kind: Kind, to holder: MemoryHolder) {
        holder.bytes[kind.rawValue] += bytes
        usedBytes += bytes
        assert(holder.bytes[kind.rawValue] >= 0, "a call releases only what it holds")
        guard kind == .buffers, overdraft === holder else { return count(bytes, kind, for: holder.client) }
        let rest = holder.buffers + holder.sharedBytes
        guard bytes <= 0, rest == 0 || fits(rest, .buffers, holder) else { return }
        overdraft = nil
        count(holder.buffers, .buffers, for: holder.client)
    }

    private func count(_ bytes: Int, _ kind: Kind, for client: Client) {
        let excess = client.bytes[kind.rawValue] - client.allowance
        client.bytes[kind.rawValue] += bytes
        let change = max(0, excess + bytes) - max(0, excess)
        if change == 0 { return }
        client.usage[kind] += change
        client.caller.usage[kind] += change
        usage[kind] += change
    }

    func move(_ holder: MemoryHolder, to client: Client) {
        for kind in Kind.allCases where kind != .buffers || overdraft !== holder {
            count(-holder.bytes[kind.rawValue], kind, for: holder.client)
            count(holder.bytes[kind.rawValue], kind, for: client)
        }
        holder.client = client
    }

    /// Adds (1) or removes (-1) a hold on a buffer, which counts once in all and once for each caller. Returns whether
    /// it is new.
    func addHold(_ change: Int, at address: UInt, bytes: Int, to holder: MemoryHolder, of caller: Caller) -> Bool {
        let (holds, bytes) = shared[address] ?? (0, bytes)
        let own = caller.holds[address] ?? 0
        shared[address] = holds + change == 0 ? nil : (holds + change, bytes)
        caller.holds[address] = own + change == 0 ? nil : own + change
        if min(own, own + change) == 0 { caller.usage.buffers += change * bytes }
        if min(holds, holds + change) == 0 {
            usage.buffers += change * bytes
            usedBytes += change * bytes
        }
        holder.sharedBytes += change * bytes
        if change < 0 { add(0, .buffers, to: holder) }
        return holds == 0
    }

    // MARK: Admission

    /// Charges `bytes` if there is room for them.
    func admit(_ bytes: Int, _ kind: Kind, to holder: MemoryHolder, mayExceed: Bool) -> Bool {
        guard fits(bytes, kind, holder) || mayExceed && mayOverdraw(holder) else { return false }
        add(bytes, kind, to: holder)
        return true
    }

    /// Promises `bytes` without charging them, if they would fit now. A few calls may thus be promised the same room.
    func grantCredit(_ bytes: Int, to holder: MemoryHolder) -> Bool {
        guard bytes <= maxBytes / 4 - creditBytes, fits(bytes, .buffers, holder) else { return false }
        creditBytes += bytes
        return true
    }

    func returnCredit(_ bytes: Int) { creditBytes -= bytes }

    /// Admission keeps the results of writes far below this, unless a client enlarges the keys after they were measured.
    var isOverrunByResults: Bool { usedBytes / 2 > maxBytes }

    /// Whether the holder may keep what has been added to it without admission. The limit is above that of `admit`, so
    /// that admitted calls alone never reach it.
    func tolerates(_ kind: Kind, of holder: MemoryHolder) -> Bool {
        let client = holder.client
        let caller = holder.client.caller
        if client.bytes[kind.rawValue] + (kind == .buffers ? holder.sharedBytes : 0) <= 3 * client.allowance {
            return true
        }
        func capacity(of bytes: Int) -> Int { kind == .buffers ? bytes : bytes / 4 * 3 }
        let isOverrun = usage[kind] > capacity(of: caller.isAnonymous ? maxBytes : poolBytes(of: caller)) / 4 * 5
        let limit = isOverrun ? minShare(of: caller) : capacity(of: poolBytes(of: caller)) / 8 * (caller.eighths + 1)
        return caller.usage[kind] <= limit || kind == .buffers && mayOverdraw(holder)
    }

    /// Whether the holder may have `bytes` more without the overdraft.
    func fits(_ bytes: Int, _ kind: Kind, _ holder: MemoryHolder) -> Bool {
        let client = holder.client
        if client.bytes[kind.rawValue] + bytes <= client.allowance { return true }
        let leavesHeadroom = mustLeaveHeadroom(bytes, kind, holder)
        let share = shareBytes(of: client.caller, kind, leavesHeadroom: leavesHeadroom)
        let room = kind == .buffers ? bufferRoom(for: client, in: share) : stateRoom(for: client, in: share)
        return bytes <= room
    }

    /// The headroom is the last eighth of the memory. Watches leave it for calls, and large buffers for small ones.
    private func mustLeaveHeadroom(_ bytes: Int, _ kind: Kind, _ holder: MemoryHolder) -> Bool {
        switch kind {
        case .calls, .input: return false
        case .watches: return true
        case .buffers:
            let caller = holder.client.caller
            let isOnlyCallOfFavoredCaller = caller === favoredCaller && caller.usage.buffers <= holder.buffers
            return holder.buffers + bytes > Self.maxSmallBufferBytes && !isOnlyCallOfFavoredCaller
        }
    }

    /// The most that the caller may hold: its fraction of what the others leave, or its minimum.
    private func shareBytes(of caller: Caller, _ kind: Kind, leavesHeadroom: Bool) -> Int {
        func free(of bytes: Int, after usage: Usage) -> Int {
            // State never drains, so it must leave a quarter for buffers.
            let capacity = kind == .buffers ? max(bytes / 4, bytes - usage.state) : bytes / 4 * 3
            let headroom = leavesHeadroom ? capacity / 8 : 0
            return capacity - headroom - usage[kind]
        }
        let freeInAll = free(of: maxBytes, after: usage)
        let freeInPool = free(of: poolBytes(of: caller), after: caller.isAnonymous ? caller.usage : usage)
        let leftByOthers = min(freeInAll, freeInPool) + caller.usage[kind]
        return max(minShare(of: caller), leftByOthers / 8 * caller.eighths)
    }

    /// The state that the client may add. It gets 7/8 of what the caller's other connections leave of the share.
    private func stateRoom(for client: Client, in share: Int) -> Int {
        let heldByOthers = client.caller.usage.state - client.usage.state
        return (share - heldByOthers) / 8 * 7 - client.usage.state
    }

    /// The buffers that the client may add. The last part of the share is for the caller's connections that neither
    /// hold nor wait for any, and for its newcomer.
    private func bufferRoom(for client: Client, in share: Int) -> Int {
        let unused = share - client.caller.usage.buffers
        if client.usage.buffers == 0, client.claimedBytes == 0 || client.caller.newcomer === client { return unused }
        let keptForIdleClients = max(share / 8, min(share / 2, poolBytes(of: client.caller) / 32))
        return unused - keptForIdleClients
    }

    /// The memory of which the caller gets a share.
    private func poolBytes(of caller: Caller) -> Int {
        switch caller.name {
        case .user: maxBytes
        case .host: isOpenToAll ? maxBytes : baseBytes
        case .anonymous: baseBytes
        }
    }

    private func minShare(of caller: Caller) -> Int {
        caller.hasMinShare ? poolBytes(of: caller) / 4 / max(4, minShareCount) : 0
    }

    private func mayOverdraw(_ holder: MemoryHolder) -> Bool {
        if overdraft == nil, waiting.isEmpty { beginOverdraft(holder) }
        return overdraft === holder
    }

    private func beginOverdraft(_ holder: MemoryHolder) {
        count(-holder.buffers, .buffers, for: holder.client)
        overdraft = holder
        lastNumber += 1
        holder.client.caller.lastTurn = lastNumber
        holder.client.caller.prefersNewcomer.toggle()
    }

    // MARK: Waiting

    func enqueue(_ claim: Claim) {
        let client = claim.holder.client
        lastNumber += 1
        claim.number = lastNumber
        claim.ticket = client.claims.append(claim, from: claim.holder.buffers > 0)
        if client.claimedBytes + client.usage.buffers == 0 { client.caller.newcomer = client }
        if client.caller.usage.buffers == 0, !client.caller.isAnonymous { latestCaller = client.caller }
        client.claimedBytes += claim.bytes
        if !exchange(&client.isListed, with: true) { waiting.append(client) }
    }

    /// Lets the caller that came last use the headroom, with one call at a time.
    ///
    /// It then need not wait until a crowd of slow readers is served. If each were favored on arrival, the crowd would
    /// fill the headroom.
    func favorLatestCaller() { favoredCaller = latestCaller }

    /// Takes the claim out of its queue, or releases it if it has been granted.
    func withdraw(_ claim: Claim) {
        guard let ticket = claim.ticket.take() else { return add(-claim.bytes, .buffers, to: claim.holder) }
        let client = claim.holder.client
        client.claims.remove(ticket)
        client.claimedBytes -= claim.bytes
    }

    /// Grants what fits, first to the clients that want the least. Callers take turns at the overdraft, so none
    /// starves.
    func grantClaims() -> [@Sendable () -> Void] {
        var wakes: [@Sendable () -> Void] = []
        func grant(_ claim: Claim) {
            _ = claim.holder.client.claims.popFirst()
            withdraw(claim)
            add(claim.bytes, .buffers, to: claim.holder)
            wakes.append(claim.wake)
        }
        if let overdraft { add(0, .buffers, to: overdraft) }
        waiting.sort { $0.usage.buffers + $0.claimedBytes < $1.usage.buffers + $1.claimedBytes }
        for client in waiting {
            while let claim = client.claims.first, fits(claim.bytes, .buffers, claim.holder) { grant(claim) }
        }
        func turn(_ claim: Claim) -> (Int, Int) {
            let caller = claim.holder.client.caller
            let goesFirst = caller.prefersNewcomer && caller.newcomer === claim.holder.client
            return (caller.lastTurn, goesFirst ? 0 : claim.number)
        }
        if overdraft == nil, let claim = waiting.compactMap(\.claims.first).min(by: { turn($0) < turn($1) }) {
            beginOverdraft(claim.holder)
            grant(claim)
        }
        for client in waiting { client.isListed = client.claimedBytes > 0 }
        waiting.removeAll { !$0.isListed }
        return wakes
    }

    /// Whether a caller that waits, or the `rejected` one, needs the holder's memory. One that holds more is its own
    /// obstacle.
    ///
    /// The holder's own connection does not count: a client that pauses would lose one call for the sake of its next.
    func isInTheWay(_ holder: MemoryHolder, rejected: Client?) -> Bool {
        let connection = holder.client.connection
        if overdraft === holder { return waiting.contains { $0.connection != connection } }
        guard holder.client.usage.sum + holder.sharedBytes > 0 else { return false }
        let held = holder.client.caller.usage
        if let rejected, rejected.connection != connection, rejected.caller.usage.sum <= held.sum { return true }
        let hasBuffers = holder.buffers + holder.sharedBytes + holder.bytes[Kind.input.rawValue] > 0
        return hasBuffers && waiting.contains { $0.connection != connection && $0.caller.usage.buffers <= held.buffers }
    }
}

/// The ledger's record of one call. It is the superclass of `MemoryAccount`, which saves an allocation for each call.
package class MemoryHolder {
    /// Only the call's own loop changes it.
    fileprivate(set) final var client: MemoryLedger.Client
    /// Only the call's own loop changes it.
    fileprivate(set) final var sharedBytes = 0
    fileprivate final var bytes = InlineArray<4, Int>(repeating: 0)
    fileprivate final var buffers: Int { bytes[MemoryLedger.Kind.buffers.rawValue] }

    init(client: MemoryLedger.Client) { self.client = client }
}
