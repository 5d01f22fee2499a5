import Keyspace
import NIOCore
import Raft
import Replica
import Revisions
import Storage
import Wire

/// What was proposed here and is not answered?
///
/// A proposal is admitted (bounded in number and bytes), waits for company until the group that it travels with is due, and is answered
/// once: with what came of it, with why nothing will, or, withdrawn by its client, not at all.
struct ProposalDesk {
    /// A change that a client of this member waits for.
    struct Waiting {
        let request: UInt64
        /// Steady nanoseconds.
        let start: Int64
        fileprivate let bytes: Int
        fileprivate let answer: Answer
    }

    /// How its client is told.
    enum Answer {
        /// A change of the tree.
        case keys((ProposalResult) -> Void)
        /// A change of the store with revisions.
        case revisions((RevisionResult<RevisionOutcome>) -> Void)
        /// A change of the membership, of users or of roles.
        case administration((AdministrationOutcome) -> Void)
    }

    enum AdministrationOutcome {
        case applied(AppliedOutcome)
        case unavailable(Unavailable)
    }

    enum Due { case now, atTheEndOfTheTurn, alreadyArranged }

    private var book: ProposalBook<Waiting>
    /// Of those that wait for an answer.
    private(set) var bytes = 0
    private var administrations = 0
    private var gathered: [EntryPayload] = []
    private var bytesGathered = 0
    private var policy = GroupPolicy()
    /// A task at the end of the loop's turn takes what is gathered.
    private var isArranged = false
    /// When the last group left, it was not the only proposal that waited.
    private var hadCompany = false
    private var lastRequest: UInt64
    private let bytesMax: Int

    private static let administrationsMax = 64
    /// What a proposal takes beside its value and its path.
    private static let overhead = 256
    private static let group = 512

    /// - Parameters:
    ///   - lastRequest: the numbers behind it are unlike any of another member or of an earlier run of this one.
    ///   - bytesMax: of the payloads of all proposals that wait for an answer; a single one is admitted whatever its size.
    init(pendingMax: Int, bytesMax: Int, lastRequest: UInt64) {
        book = ProposalBook(pendingMax: pendingMax)
        self.bytesMax = bytesMax
        self.lastRequest = lastRequest
    }

    var count: Int { book.count - administrations }

    /// The upper 16 bits of a member's numbers.
    static func requestsBegin(of member: MemberID) -> UInt64 { member.value & 0xffff }

    mutating func newRequest() -> UInt64 {
        lastRequest &+= 1
        return lastRequest
    }

    // MARK: Admission

    /// - Parameter size: bytes of what the command carries.
    func hasRoom(for size: Int) -> Bool { !book.isFull && (bytes == 0 || bytes + size + Self.overhead <= bytesMax) }

    var hasRoomForAdministration: Bool { administrations < Self.administrationsMax }

    /// - Parameters:
    ///   - start: now, in steady nanoseconds.
    ///   - patience: nanoseconds; the same for all.
    mutating func add(_ payload: EntryPayload, start: Int64, patience: Int64, _ answer: Answer) {
        let size = payload.size + Self.overhead
        bytes += size
        if case .administration = answer { administrations += 1 }
        book.add(payload.request, deadline: start + patience, Waiting(request: payload.request, start: start, bytes: size, answer: answer))
    }

    // MARK: Groups

    /// The requests of a turn of the loop travel together: each group costs a commit, and every member a turn of all its threads. Only where one client
    /// writes by itself to a member that is alone there is nobody to wait for.
    mutating func gather(_ payload: EntryPayload, isAlone: Bool, isLogIdle: Bool) -> Due {
        gathered.append(payload)
        bytesGathered += payload.size
        if isAlone && isLogIdle && !hadCompany || gathered.count >= Self.group { return .now }
        if isArranged { return .alreadyArranged }
        isArranged = true
        return .atTheEndOfTheTurn
    }

    /// The end of the turn is here.
    mutating func turnEnds() { isArranged = false }

    /// Until when what has gathered waits for more (`GroupPolicy`); nil: it is due.
    mutating func hold(isAlone: Bool, at now: Int64) -> Int64? {
        policy.hold(count: gathered.count, bytes: bytesGathered, waiting: book.count, isAlone: isAlone, at: now)
    }

    /// `hold` is to be asked again when proposals were answered, and when its time has come.
    var isHolding: Bool { policy.isHolding }

    /// Behind `applied`.
    mutating func answersLeave(at now: Int64) { if book.count <= gathered.count { policy.answered(at: now) } }

    /// The group that is due; empty when there is none.
    mutating func takeGathered(at now: Int64) -> [EntryPayload] {
        var taken: [EntryPayload] = []
        swap(&taken, &gathered)
        gathered.reserveCapacity(taken.count)
        bytesGathered = 0
        policy.left(waiting: book.count, at: now)
        hadCompany = taken.count > 1 || book.count > 1
        return taken
    }

    // MARK: Answers

    /// What came of a request of this member or another. Nil: nobody waits for it here.
    mutating func applied(_ request: UInt64, _ outcome: AppliedOutcome) -> Delivery? { take(request).map { Self.delivery(of: outcome, to: $0.answer) } }

    /// The same for many.
    mutating func applied(_ results: [AppliedRequest], into deliveries: inout [Delivery]) {
        for place in results.indices {
            if let waiting = take(results[place].request) { deliveries.append(Self.delivery(of: results[place].outcome, to: waiting.answer)) }
        }
    }

    private static func delivery(of outcome: AppliedOutcome, to answer: Answer) -> Delivery {
        switch answer {
        case .administration(let answer): return .other { answer(.applied(outcome)) }
        case .keys(let answer):
            switch outcome {
            case .event(let event): return .proposal(Reply(answer, .applied(event)))
            case .refused(let refusal, let index): return .proposal(Reply(answer, .refused(refusal, index: index)))
            case .denied: return .proposal(Reply(answer, .denied))
            case .revisions(.failure(.noSpace), _, _): return .proposal(Reply(answer, .unavailable(.quotaExceeded)))
            case .nothing, .expired, .membership, .membershipRefused, .access, .accessRefused, .rangeAccess, .revisions:
                return .proposal(Reply(answer, .unavailable(.stopped)))
            }
        case .revisions(let answer):
            switch outcome {
            case .revisions(.success(let outcome), _, let revision): return .revisionChange(Reply(answer, .done(outcome, revision: revision)))
            case .revisions(.failure(let refusal), _, let revision): return .revisionChange(Reply(answer, .refused(refusal, revision: revision)))
            case .denied: return .revisionChange(Reply(answer, .denied))
            default: return .revisionChange(Reply(answer, .unavailable(.stopped)))
            }
        }
    }

    /// It will not happen, as far as one can know.
    mutating func fail(_ request: UInt64, _ reason: Unavailable) -> Delivery? { take(request).map { Self.failure(of: $0, reason) } }

    /// Each is to be told why by `failure`. What still waits for company is not proposed.
    mutating func takeAll() -> [Waiting] {
        let taken = forget(book.takeAll())
        let requests = Set(taken.map(\.request))
        gathered.removeAll { requests.contains($0.request) }
        bytesGathered = gathered.reduce(0) { $0 + $1.size }
        return taken
    }

    /// Those that have waited for too long; as above.
    mutating func takeLate(at now: Int64) -> [Waiting] { forget(book.expired(at: now)) }

    static func failure(of waiting: Waiting, _ reason: Unavailable) -> Delivery {
        switch waiting.answer {
        case .keys(let answer): .proposal(Reply(answer, .unavailable(reason)))
        // To clients of the v3 API a full disk means that it will never happen.
        case .revisions(let answer): .revisionChange(Reply(answer, .unavailable(reason == .diskFull ? .timedOut : reason)))
        case .administration(let answer): .other { answer(.unavailable(reason)) }
        }
    }

    enum Withdrawn { case gone, notYetProposed, proposed }

    /// Its client has left and hears no more. What still waits for company is not proposed.
    mutating func withdraw(_ request: UInt64) -> Withdrawn {
        guard take(request) != nil else { return .gone }
        guard let place = gathered.lastIndex(where: { $0.request == request }) else { return .proposed }
        bytesGathered -= gathered.remove(at: place).size
        return .notYetProposed
    }

    private mutating func take(_ request: UInt64) -> Waiting? {
        guard let waiting = book.take(request) else { return nil }
        forget(waiting)
        return waiting
    }

    private mutating func forget(_ all: [Waiting]) -> [Waiting] {
        for waiting in all { forget(waiting) }
        return all
    }

    private mutating func forget(_ waiting: Waiting) {
        bytes -= waiting.bytes
        if case .administration = waiting.answer { administrations -= 1 }
    }
}
