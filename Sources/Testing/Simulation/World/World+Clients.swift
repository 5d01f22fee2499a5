import Codec
import MVCC
import Raft
import ReplicaCore
import StateStore
import V2Store

/// Client requests and their responses.
extension World {
    /// Returns a member that accepts clients. It is usually the leader, because followers only forward, but sometimes
    /// another member, which may wrongly believe that it leads.
    func pickServer(_ random: inout SimulatedRandom, leaderPercent: Double = 30) -> SimulatedMember? {
        if random.happens(leaderPercent), let leader, leader.servesClients { return leader }
        let members = runningMembers.filter {
            $0.servesClients && !$0.loop.host.isFull && !$0.replica.membership.isLearner
        }
        let awake = members.filter { $0.pausedUntil <= now }
        let choice = random.happens(80) ? awake : members
        return choice.isEmpty ? nil : random.pick(choice)
    }

    /// Passes a request to a member, which handles it at once or when its pause ends.
    func submit(to member: SimulatedMember, _ body: @escaping MemberStep) {
        guard member.pausedUntil > now else { return step(member.process, body) }
        schedule(at: member.pausedUntil, .step(member.process, body))
    }

    func client(_ number: Int) {
        guard workload.clients[number].pending == nil, !workload.clients[number].isStopped else { return }
        guard let target = pickServer(&random, leaderPercent: 60) else {
            return schedule(after: 200_000, .client(number))
        }
        let (key, action) = workload.draw(number)
        workload.begin(number, key, action, on: target.process, at: now)
        let operation = workload.lastOperation
        schedule(after: settings.requestTimeout, .clientTimeout(number, operation: operation))
        checks.addToDigest(5, UInt64(number), UInt64(operation))
        submit(to: target) { [self] member in
            guard isPending(number, operation) else { return }
            let token = send(action, key, to: member) { [self] in
                if isPending(number, operation) { handle($0, for: number) }
            }
            if isPending(number, operation) { workload.clients[number].pending?.token = token }
        }
    }

    private func isPending(_ client: Int, _ operation: Int) -> Bool {
        workload.clients[client].pending?.number == operation
    }

    private typealias Response = Result<KeyOperation.Outcome, Unavailable>

    private func send(
        _ action: KeyOperation.Action, _ key: String, to member: SimulatedMember,
        _ completion: @escaping (Response) -> Void
    ) -> RequestToken {
        guard World.isMVCCKey(key) else { return sendV2(action, key, to: member.replica, completion) }
        guard let command = mvccCommand(action, key) else {
            let cursor = ReadCursor(.range(RangeRequest(KeyRange(Array(key.utf8)))))
            return member.reads.pending.read(cursor, isSerializable: false) { result in
                guard case .done(let page, _) = result, case .range(let found, _) = page.pieces.first else {
                    return completion(.success(.unknown))
                }
                completion(.success(.value(found.keyValues.first.map { Workload.name(of: $0.value) })))
            }
        }
        if random.happens(30) { proposeRandomMVCCCommands(on: member) }
        if random.happens(40) { readRandomRange(on: member) }
        return member.replica.writes.propose(command, client: []) { result in
            switch result {
            case .done(let outcome, _): completion(.success(World.outcome(of: .success(outcome)) ?? .unknown))
            case .rejected, .denied: completion(.success(.unknown))
            case .unavailable(let reason): completion(.failure(reason))
            }
        }
    }

    private func sendV2(
        _ action: KeyOperation.Action, _ key: String, to replica: Replica, _ completion: @escaping (Response) -> Void
    ) -> RequestToken {
        guard let command = command(action, key) else {
            return replica.reads.read(World.path(of: key), recursive: false, quorum: true, encoder: nil) { result in
                switch result.outcome {
                case .found(.file(let node)): completion(.success(.value(Workload.name(of: node.value))))
                case .rejected: completion(.success(.value(nil)))
                case .found, .listed, .encoded, .unavailable: completion(.success(.unknown))
                }
            }
        }
        return replica.writes.propose(command, client: []) { result in
            switch result {
            case .applied: completion(.success(.done))
            case .rejected: completion(.success(.rejected))
            case .denied: completion(.success(.unknown))
            case .unavailable(let reason): completion(.failure(reason))
            }
        }
    }

    static func path(of key: String) -> TreePath { TreePath(clean: Array("/\(key)".utf8)) }

    private func command(_ action: KeyOperation.Action, _ key: String) -> Command? {
        let path = World.path(of: key)
        switch action {
        case .read: return nil
        case .set(let value):
            var command = Command(.set, path)
            command.value = Workload.bytes(of: value)
            return command
        case .compareAndSwap(let previous, let value):
            var command = Command(.compareAndSwap, path)
            command.previousValue = Workload.bytes(of: previous)
            command.value = Workload.bytes(of: value)
            return command
        case .delete: return Command(.delete, path)
        }
    }

    func handleClientTimeout(_ number: Int, _ operation: Int) {
        guard isPending(number, operation), let pending = workload.clients[number].pending else { return }
        finish(number, .unknown)
        guard let member = running(pending.process), let token = pending.token else { return }
        submit(to: member) { $0.reads.withdraw(token) }
    }

    /// Closes the connections of the member's clients. Their requests may still have taken effect.
    func abandonClients(of member: MemberID) {
        for number in workload.clients.indices where workload.clients[number].pending?.process.member == member {
            finish(number, .unknown)
        }
    }

    /// The time between two requests of a client in a quiet period.
    static let quietPauses: ClosedRange<UInt64> = 100_000...60_000_000

    private func finish(_ number: Int, _ outcome: KeyOperation.Outcome) {
        workload.end(number, outcome, at: now)
        if isCalm, outcome != .unknown { servedInCalm += 1 }
        if isQuiet, outcome != .unknown { servedInQuiet += 1 }
        let pauses: ClosedRange<UInt64> = isCalm ? 1_000...500_000 : isQuiet ? World.quietPauses : settings.thinkTime
        let pause =
            isQuiet ? workload.clients[number].random.within(pauses) : workload.clients[number].random.skewed(pauses)
        schedule(after: pause, .client(number))
    }

    // MARK: Responses

    private func handle(_ response: Response, for client: Int) {
        let request = workload.clients[client].pending?.request ?? 0
        switch response {
        case .success(let outcome):
            if request != 0, outcome != .unknown { checks.acknowledged(request) }
            checks.addToDigest(6, UInt64(client), now)
            finish(client, outcome)
        case .failure(let reason):
            // The replica gives this reason only for a write that it will never propose.
            if request != 0, reason == .noLeader {
                count("writes rejected")
                checks.rejected(request)
            }
            finish(client, .unknown)
        }
    }

    /// Called by the apply thread, before any client can learn the outcome.
    func applied(_ entry: LogEntry, _ outcome: AppliedOutcome, to machine: StateMachine, on member: SimulatedMember) {
        recordFailover(entry.payload.request)
        if case .membership = outcome { handleMembershipChange(at: entry.index, on: member) }
        checks.checkMVCCResult(entry, outcome, of: machine, by: member.id)
        observe(entry, outcome, hasLargeDeletions: !machine.largeDeletions.isEmpty)
        let clientOutcome: KeyOperation.Outcome?
        switch outcome {
        case .event: clientOutcome = .done
        case .rejected: clientOutcome = .rejected
        case .mvcc(let result, _, _): clientOutcome = World.outcome(of: result)
        default: clientOutcome = nil
        }
        if let clientOutcome { workload.tookEffect(entry.payload.request, clientOutcome, at: now) }
    }
}
