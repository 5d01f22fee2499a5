/// A connection that has a `MemoryAccount`.
package protocol MemoryOwner: AnyObject {
    /// Whether the client has to read a response or to send the rest of a request. False while it waits for the server.
    var isWaitingForClient: Bool { get }
    /// Whether it holds a reservation while others wait for one.
    var delaysOthers: Bool { get }
    func closeImmediately()
}

/// Tells a stalled client from a slow one.
package struct ClientPace {
    /// The bytes that the client has sent or read since it last counted as making progress.
    package var transferredBytes = 0
    private var seconds = 0

    package init() {}

    /// Called once a second. The kernel reports a slow reader's progress in large steps, so the limit cannot be much shorter.
    package mutating func isStalled(isWaitingForClient: Bool, minBytes: Int = 32 << 10) -> Bool {
        if isWaitingForClient, transferredBytes < minBytes { seconds += 1 } else { self = ClientPace() }
        return seconds >= 10
    }
}

/// One connection's part of the `MemoryBudget`.
///
/// Closing the account releases everything and ignores later changes, so no charge outlives its connection.
/// Confined to the event loop.
package final class MemoryAccount {
    /// The accounts of the streams of one HTTP/2 connection. They share one allowance for overdrawing the budget.
    package final class Group {
        /// The account of the connection itself.
        package weak var carrier: MemoryAccount?
        fileprivate var backlogBytes = 0
    }

    package let budget: MemoryBudget
    /// See `MemoryBudget.bufferedBytes`.
    package private(set) var bufferedBytes = 0
    /// See `MemoryBudget.stateBytes`.
    package private(set) var stateBytes = 0
    /// Whether the client has presented valid credentials on this connection.
    package private(set) var isAuthenticated = false

    /// Unsent buffers that the budget counts once for all connections.
    private(set) var sharedBytes = 0
    private(set) weak var owner: (any MemoryOwner)?
    var pace = ClientPace()
    private let group: Group?
    private var isClosed = false

    /// A connection with no larger backlog is not the cause of an exhausted budget.
    private static let smallBacklogBytes = 256 << 10
    /// The acknowledgement of a write fits into this size and is never rejected.
    static let tinyResponseBytes = 4 << 10

    package init(budget: MemoryBudget, group: Group? = nil) { (self.budget, self.group) = (budget, group) }

    /// Lets the budget close the connection.
    package func register(_ owner: any MemoryOwner) {
        self.owner = owner
        budget.accounts[ObjectIdentifier(self)] = self
    }

    /// - Parameter bytes: negative to release.
    package func addBuffered(_ bytes: Int) { add(buffered: bytes) }

    /// - Parameter bytes: negative to release.
    package func addState(_ bytes: Int) { add(state: bytes) }

    func add(buffered: Int = 0, state: Int = 0, shared: Int = 0) {
        if buffered | state | shared == 0 || isClosed { return }
        let (anonymous, excess) = (anonymousBytes, excessBytes)
        (bufferedBytes, stateBytes, sharedBytes) = (bufferedBytes + buffered, stateBytes + state, sharedBytes + shared)
        group?.backlogBytes += buffered + shared
        budget.charge(buffered: buffered, state: state, anonymous: anonymousBytes - anonymous, excess: excessBytes - excess)
    }

    var anonymousBytes: Int { isAuthenticated ? 0 : bufferedBytes + stateBytes + sharedBytes }
    /// The bytes that an anonymous connection holds beyond the needs of a login.
    var excessBytes: Int { max(0, anonymousBytes - (16 << 10)) }

    package func markAuthenticated() {
        if isAuthenticated { return }
        budget.charge(anonymous: -anonymousBytes, excess: -excessBytes)
        isAuthenticated = true
        group?.carrier?.markAuthenticated()
    }

    /// Records bytes that the client has sent or read.
    package func recordTransfer(_ bytes: Int) { pace.transferredBytes &+= bytes }

    package func close() {
        add(buffered: -bufferedBytes, state: -stateBytes, shared: -sharedBytes)
        (isClosed, owner) = (true, nil)
        budget.accounts[ObjectIdentifier(self)] = nil
    }

    // MARK: Admission

    private var backlogBytes: Int { group?.backlogBytes ?? bufferedBytes + sharedBytes }

    /// Whether this many additional request bytes may be buffered.
    package func mayBuffer(_ bytes: Int) -> Bool { !budget.isOverdrawn || backlogBytes + bytes <= Self.smallBacklogBytes }

    /// Whether a response without a reservation may be queued. The result of a write cannot wait for one.
    package func maySend(_ bytes: Int) -> Bool {
        bytes <= Self.tinyResponseBytes || !budget.isOverdrawn || bytes <= HTTPServerLimits.maxSmallMessageBytes && mayBuffer(0)
    }

    /// Whether a stream may produce its next message, whose size is not known yet. If not, see `MemoryBudget.retryLater`.
    package var mayStream: Bool { !budget.isExhausted || backlogBytes <= Self.smallBacklogBytes && !budget.isOverdrawn }
}
