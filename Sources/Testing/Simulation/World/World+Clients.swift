import Codec
import Raft
import ReplicaCore
import Storage
import V2Store

/// Client requests and their responses.
extension World {
    /// Returns a request ID that is unique within the run.
    private func newRequest() -> UInt64 {
        lastRequest += 1
        return lastRequest
    }

    func client(_ number: Int) {
        guard workload.clients[number].pending == nil, !workload.clients[number].isStopped else { return }
        let members = runningMembers.filter { $0.pausedUntil <= now && !hosts[hostIndex(of: $0.id)].isFull }
        // Usually pick the leader, because followers only forward. Sometimes pick another member, which may wrongly believe that
        // it leads.
        var target: SimulatedMember? = workload.clients[number].random.happens(60) ? leader : nil
        if target == nil, !members.isEmpty { target = workload.clients[number].random.pick(members) }
        guard let target else { return schedule(after: 200_000, .client(number)) }
        let (key, action) = workload.draw(number)
        let request = newRequest()
        workload.begin(number, key, action, on: target.id, request: request, at: now)
        let operation = workload.lastOperation
        schedule(after: settings.requestTimeout, .clientTimeout(number, operation: operation))
        checks.addToDigest(5, UInt64(number), request)
        // The request may be delayed in transit.
        step(target.process) { (member: SimulatedMember) throws(StorageError) in
            let time = wallClock(of: member.id)
            if World.isMVCCKey(key), let command = mvccCommand(action, key) {
                try member.handle(.proposed([MVCCCodec.encode(command, time: time, client: [], request: request)]))
                if random.happens(30) { try proposeRandomMVCCCommand(newRequest(), on: member) }
            } else if let command = command(action, key) {
                try member.handle(.proposed([CommandCodec.encode(command, time: time, client: [], request: request)]))
            } else {
                try member.handle(.readRequested(request))
            }
        }
    }

    private func command(_ action: KeyOperation.Action, _ key: String) -> Command? {
        let path = TreePath(clean: Array("/\(key)".utf8))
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
        guard workload.clients[number].pending?.number == operation else { return }
        guard let pending = workload.clients[number].pending else { return }
        finish(number, .unknown)
        guard let member = hosts[hostIndex(of: pending.member)].member, member.pausedUntil <= now else { return }
        step(member.process) { (member: SimulatedMember) throws(StorageError) in
            try member.handle(pending.action == .read ? .readsAbandoned([pending.request]) : .abandoned([pending.request]))
        }
    }

    /// Closes the connections of the member's clients. Their requests may still have taken effect.
    func abandonClients(of member: MemberID) {
        for number in workload.clients.indices where workload.clients[number].pending?.member == member {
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
        let pause = isQuiet ? workload.clients[number].random.within(pauses) : workload.clients[number].random.skewed(pauses)
        schedule(after: pause, .client(number))
    }

    // MARK: Responses

    func applied(_ entry: LogEntry, _ outcome: AppliedOutcome, on member: SimulatedMember) {
        recordFailover(entry.payload.request)
        if case .membership(let change) = outcome { handleMembershipChange(change, at: entry.index, on: member) }
        checks.checkMVCCResult(entry, outcome, withPrevious: member.stateMachine.wantsPrevious, by: member.id)
        let clientOutcome: KeyOperation.Outcome?
        switch outcome {
        case .event: clientOutcome = .done
        case .rejected: clientOutcome = .refused
        case .revisions(let result, _, _): clientOutcome = World.outcome(of: result)
        default: clientOutcome = nil
        }
        if let clientOutcome { workload.tookEffect(entry.payload.request, clientOutcome, at: now) }
        guard entry.payload.request != 0, let client = workload.client(waitingFor: entry.payload.request, on: member.id) else {
            return
        }
        if clientOutcome != nil { checks.acknowledged(entry.payload.request, at: entry.index) }
        finish(client, clientOutcome ?? .unknown)
    }

    func reject(_ request: UInt64, on member: SimulatedMember) {
        guard let client = workload.client(waitingFor: request, on: member.id) else { return }
        count("writes rejected")
        checks.rejected(request)
        finish(client, .unknown)
    }

    func release(read number: UInt64, at index: Index, on member: SimulatedMember) {
        guard let client = workload.client(waitingFor: number, on: member.id) else { return }
        workload.clients[client].pending?.readAt = index
        step(member.process) { (member: SimulatedMember) throws(StorageError) in try completeReads(on: member) }
    }

    func fail(read number: UInt64, on member: SimulatedMember) {
        guard let client = workload.client(waitingFor: number, on: member.id) else { return }
        count("reads failed")
        finish(client, .unknown)
    }

    func finishReads(on member: SimulatedMember) {
        step(member.process) { (member: SimulatedMember) throws(StorageError) in try completeReads(on: member) }
    }

    private func completeReads(on member: SimulatedMember) throws(StorageError) {
        for number in workload.clients.indices {
            guard let pending = workload.clients[number].pending, pending.member == member.id, let index = pending.readAt,
                index <= member.stateMachine.applied.index
            else { continue }
            checks.addToDigest(6, pending.request, index.value)
            if World.isMVCCKey(pending.key) {
                finish(number, try readMVCC(pending.key, on: member))
                continue
            }
            let path = TreePath(clean: Array("/\(pending.key)".utf8))
            switch try member.stateMachine.tree.get(path, recursive: false) {
            case .success(.file(let node)): finish(number, .value(Workload.name(of: node.value)))
            case .success: finish(number, .unknown)
            case .failure: finish(number, .value(nil))
            }
        }
    }
}
