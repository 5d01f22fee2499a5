import Raft

extension MemberID: ExpressibleByIntegerLiteral {
    @usableFromInline package init(integerLiteral value: UInt64) { self.init(value) }
}

/// `at(7, in: 3)`: index 7, term 3.
func at(_ index: UInt64, in term: UInt64) -> LogPosition { LogPosition(index: Index(index), term: Term(term)) }

/// Returns a log whose entries after `compacted` have these terms.
func log(_ terms: [UInt64], compacted: LogPosition = .origin) -> TermRuns {
    var termRuns = TermRuns(compacted: compacted)
    for term in terms { termRuns.append(count: 1, term: Term(term)) }
    return termRuns
}

/// Returns consecutive entries with these terms, starting at `first`.
func entries(from first: UInt64, _ terms: [UInt64], change: ConfigurationChange? = nil) -> [EntryHeader] {
    terms.enumerated().map { offset, term in
        EntryHeader(position: at(first + UInt64(offset), in: term), change: offset == terms.count - 1 ? change : nil)
    }
}

/// Drives a single `RaftCore`. The test completes its disk writes and plays the part of its peers.
struct RaftHarness {
    var core: RaftCore
    var now: UInt64 = 1000
    /// Batches issued but not yet written, oldest first.
    var pendingBatches: [PersistBatch] = []

    static let id: MemberID = 1

    /// - Parameter announces: Off, so that a test of another rule sees only the messages of that rule.
    init(
        voters: [MemberID] = [1, 2, 3], learners: [MemberID] = [], term: UInt64 = 0, vote: MemberID = .none,
        commit: UInt64 = 0,
        log: TermRuns = TermRuns(), changes: [(Index, ConfigurationChange)] = [], applied: Index = 0,
        settings: CoreSettings = CoreSettings(), announces: Bool = false, seed: UInt64 = 7
    ) {
        var settings = settings
        settings.announces = announces
        core = RaftCore(
            id: RaftHarness.id, settings: settings,
            hardState: HardState(term: Term(term), vote: vote, commit: Index(commit)),
            log: log,
            configuration: Configuration(voters: voters, learners: learners), changes: changes, applied: applied,
            now: 1000,
            seed: seed)
    }

    @discardableResult
    mutating func step(_ input: CoreInput, after milliseconds: UInt64 = 0) -> CoreOutput {
        now += milliseconds
        var output = CoreOutput()
        core.step(input, at: now, into: &output)
        if let batch = output.persist { pendingBatches.append(batch) }
        return output
    }

    @discardableResult
    mutating func receive(_ from: MemberID, _ term: UInt64, _ body: Message.Body, after milliseconds: UInt64 = 0)
        -> CoreOutput
    {
        step(.received(Message(from: from, to: RaftHarness.id, term: Term(term), body: body)), after: milliseconds)
    }

    /// Completes the oldest batch. The messages that waited for it come first in `send`.
    @discardableResult
    mutating func persist() -> CoreOutput {
        guard !pendingBatches.isEmpty else { return CoreOutput() }
        let batch = pendingBatches.removeFirst()
        var output = step(.persisted(batch.ticket))
        output.send = batch.sendAfter + output.send
        return output
    }

    @discardableResult
    mutating func persistAll() -> [Message] {
        var sent: [Message] = []
        while !pendingBatches.isEmpty { sent += persist().send }
        return sent
    }

    /// Advances time to the core's next deadline and ticks, `times` times.
    @discardableResult
    mutating func sleep(times: Int = 1) -> CoreOutput {
        var output = CoreOutput()
        for _ in 0..<times {
            guard let time = core.wakeUp else { return output }
            now = max(now, time)
            output = step(.tick)
        }
        return output
    }

    /// Wins an election with the votes of `voters`, and makes the term's no-op entry durable locally and on those
    /// voters.
    mutating func becomeLeader(with voters: [MemberID] = [2]) {
        step(.campaign)
        for voter in voters where core.role == .preCandidate {
            receive(voter, core.term.value, .preVoteReply(granted: true))
        }
        persistAll()
        for voter in voters where core.role == .candidate { receive(voter, core.term.value, .voteReply(granted: true)) }
        persistAll()
        acknowledge(by: voters)
    }

    /// Acknowledges the whole log on behalf of these members.
    @discardableResult
    mutating func acknowledge(by members: [MemberID]) -> [Message] {
        members.flatMap { receive($0, core.term.value, .appendAccepted(matched: core.last.index)).send }
    }

    /// Proposes `count` normal entries and discards the output.
    mutating func propose(_ count: Int = 1) { step(.proposed(Array(repeating: nil, count: count))) }
}

extension CoreOutput {
    func sent(to member: MemberID) -> [Message.Body] { send.filter { $0.to == member }.map(\.body) }
}

extension [Message] {
    func bodies(to member: MemberID) -> [Message.Body] { filter { $0.to == member }.map(\.body) }
}
