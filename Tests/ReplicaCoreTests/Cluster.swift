import Codec
import Members
import Raft
import ReplicaCore
import Replication
import TestSupport
import Testing
import V2Store

/// A member whose disk writes complete when the test decides.
struct SimulatedMember {
    var machine: ReplicaMachine
    let id: MemberID
    var incarnation: UInt64 = 1
    var isUp = true
    /// Persisted state.
    var hardState = HardState()
    var compacted = LogPosition.origin
    var log: [LogEntry] = []
    var applied = LogPosition.origin
    var members: [Member] = []
    /// Requests in the order in which they were applied.
    var history: [UInt64] = []
    var membershipErrors: [UInt64: MembershipError] = [:]
    /// Persist requests that are issued but not yet written.
    var pendingWrites: [PersistRequest] = []
    var committed: Index = 0
    var installing: Snapshot?
    var released: [(number: UInt64, index: Index)] = []
    var rejected: [UInt64] = []
    /// The member has crashed or installed a snapshot, and so lost track of its proposals in flight.
    var hasLostProposals = false

    var last: LogPosition { log.last?.position ?? compacted }
    var configuration: Configuration { MembershipRules.configuration(of: members) }

    func entry(at index: Index) -> LogEntry? {
        index > compacted.index && index <= last.index ? log[Int(index.value - compacted.index.value) - 1] : nil
    }
}

struct Snapshot {
    var position: LogPosition
    var members: [Member]
    var history: [UInt64]
}

/// A deterministic, single-threaded simulation of machines, disks and a network. It checks common invariants as it
/// runs.
struct Cluster {
    enum Packet {
        case message(PeerMessage)
        case snapshot(from: MemberID, to: MemberID, Term, Snapshot)
    }

    var generator: SeededGenerator
    var now: UInt64 = 1000
    var members: [SimulatedMember] = []
    var network: [Packet] = []
    var isLossy = false
    /// These members are partitioned from all others.
    var isolated: Set<MemberID> = []
    var retainedEntries: UInt64 = 5000
    /// Every entry that any member has applied.
    var committed: [Index: LogEntry] = [:]
    private(set) var violations: [String] = []
    /// The number of entries that were still cached when they were committed.
    private(set) var cachedCommitCount = 0
    var settings = ReplicaSettings()

    static func member(_ number: UInt64) -> Member {
        Member(id: MemberID(number), name: "m\(number)", peerURLs: ["http://m\(number):2380"])
    }

    static func set(_ request: UInt64, value: [UInt8] = []) -> EntryPayload {
        var command = Command(.set, TreePath("/k"))
        command.value = value
        return CommandCodec.encode(command, time: 1, client: [], request: request)
    }

    /// Creates `size` initial members, and `joiners` further processes with an empty log.
    init(
        _ size: UInt64, joiners: UInt64 = 0, seed: UInt64 = 1, settings: ReplicaSettings = ReplicaSettings(),
        retainedEntries: UInt64 = 5000
    ) {
        generator = SeededGenerator(seed: seed)
        self.settings = settings
        self.retainedEntries = retainedEntries
        let initialEntries = (1...size).map { number in
            LogEntry(
                index: Index(number), term: 1,
                payload: MembershipCodec.encode(.add(Cluster.member(number)), time: 0, request: 0))
        }
        for number in 1...(size + joiners) {
            let isInitialMember = number <= size
            var new = SimulatedMember(machine: Cluster.placeholder, id: MemberID(number))
            if isInitialMember {
                new.log = initialEntries
                new.hardState = HardState(term: 1, commit: Index(size))
            }
            members.append(new)
            boot(members.count - 1)
        }
    }

    private static let placeholder = ReplicaMachine(
        core: RaftCore(
            id: MemberID(99), hardState: HardState(), log: TermRuns(), configuration: Configuration(voters: []),
            changes: [],
            applied: 0, now: 0, seed: 0),
        policy: LogCompactionPolicy(entriesPerCompaction: 1, compactedIndex: 0, durable: 0), members: [],
        applied: .origin,
        incarnation: 1)

    /// Starts a member from its persisted state.
    mutating func boot(_ slot: Int) {
        var member = members[slot]
        var termRuns = TermRuns(compacted: member.compacted)
        for entry in member.log { termRuns.append(count: 1, term: entry.term) }
        let changes = member.log.compactMap { entry in entry.payload.configurationChange.map { (entry.index, $0) } }
        let core = RaftCore(
            id: member.id, hardState: member.hardState, log: termRuns, configuration: member.configuration,
            changes: changes,
            applied: member.applied.index, now: now, seed: member.incarnation &* 1_000_003 &+ generator.next() % 1000)
        member.machine = ReplicaMachine(
            core: core,
            policy: LogCompactionPolicy(
                entriesPerCompaction: max(retainedEntries / 2, 1), retainedEntries: retainedEntries,
                compactedIndex: member.compacted.index, durable: member.applied.index),
            members: member.members, applied: member.applied, incarnation: member.incarnation, settings: settings)
        member.pendingWrites = []
        member.installing = nil
        member.committed = max(core.durablyCommitted, member.applied.index)
        member.isUp = true
        members[slot] = member
        handle(slot, .started)
        apply(slot)
    }

    mutating func crash(_ slot: Int) {
        members[slot].isUp = false
        members[slot].incarnation += 1
        members[slot].hasLostProposals = true
        let dead = members[slot].id
        for other in members.indices where members[other].isUp {
            handle(other, generator.next() % 2 == 0 ? .linkLost(dead) : .memberDown(dead))
        }
    }

    // MARK: Effects

    mutating func handle(_ slot: Int, _ event: ReplicaEvent) {
        guard members[slot].isUp else { return }
        var effects = ReplicaEffects()
        members[slot].machine.handle(event, at: now, into: &effects)
        members[slot].pendingWrites += effects.persist
        for message in effects.send { send(message) }
        for message in effects.fetch { fetch(slot, message) }
        if let index = effects.committed {
            // Cached entries must match the disk, from which this simulation applies.
            let cached = members[slot].machine.entries(after: members[slot].committed, upTo: index) ?? []
            for entry in cached where entry != members[slot].entry(at: entry.index) {
                recordViolation("member \(members[slot].id): cached entry \(entry.index) differs from its disk")
            }
            cachedCommitCount += cached.count
            members[slot].committed = max(members[slot].committed, index)
        }
        members[slot].released += effects.readsReleased
        members[slot].rejected += effects.rejected
        for target in effects.sendSnapshot {
            let member = members[slot]
            let snapshot = Snapshot(position: member.applied, members: member.members, history: member.history)
            network.append(.snapshot(from: member.id, to: target, member.machine.core.term, snapshot))
        }
        if let position = effects.installSnapshot, members[slot].installing?.position != position {
            recordViolation("member \(members[slot].id) was asked to install a snapshot that it has not received")
        }
        if effects.dropSnapshot != nil { members[slot].installing = nil }
        if effects.makeStateDurable { handle(slot, .stateDurable(members[slot].applied.index)) }
        if let index = effects.compactLog, let entry = members[slot].entry(at: index) {
            members[slot].log.removeFirst(Int(index.value - members[slot].compacted.index.value))
            members[slot].compacted = entry.position
            handle(slot, .logCompacted(entry.position))
        }
    }

    private mutating func send(_ message: PeerMessage) { network.append(.message(message)) }

    private mutating func fetch(_ slot: Int, _ message: Message) {
        guard case .append(_, let entries, _) = message.body else { return }
        var payloads: [EntryPayload] = []
        for header in entries {
            guard let entry = members[slot].entry(at: header.position.index), entry.position == header.position else {
                return handle(slot, .fetched(message, nil))
            }
            payloads.append(entry.payload)
        }
        // A log reader may return only a prefix.
        handle(slot, .fetched(message, Array(payloads.prefix(1 + payloads.count / 2))))
    }

    // MARK: Simulation steps

    /// Completes the member's oldest persist request.
    mutating func persist(_ slot: Int) {
        guard members[slot].isUp, !members[slot].pendingWrites.isEmpty else { return }
        let write = members[slot].pendingWrites.removeFirst()
        if let state = write.hardState { members[slot].hardState = state }
        if let first = write.truncateFrom {
            if first <= members[slot].applied.index {
                recordViolation("member \(members[slot].id) truncates applied entries")
            }
            members[slot].log.removeAll { $0.index >= first }
        }
        for entry in write.entries {
            if entry.index != members[slot].last.index.next {
                recordViolation("member \(members[slot].id): a gap at \(entry.index)")
            }
            members[slot].log.append(entry)
        }
        for message in write.sendAfter { send(message) }
        handle(slot, .persisted(write.ticket))
        if members[slot].pendingWrites.isEmpty, let snapshot = members[slot].installing { install(slot, snapshot) }
    }

    private mutating func install(_ slot: Int, _ snapshot: Snapshot) {
        members[slot].log = []
        members[slot].compacted = snapshot.position
        members[slot].applied = snapshot.position
        members[slot].history = snapshot.history
        members[slot].members = snapshot.members
        members[slot].hardState.term = max(members[slot].hardState.term, snapshot.position.term)
        members[slot].hardState.commit = snapshot.position.index
        members[slot].committed = max(members[slot].committed, snapshot.position.index)
        members[slot].installing = nil
        members[slot].hasLostProposals = true
        handle(slot, .snapshotInstalled(snapshot.position, members: snapshot.members))
    }

    mutating func apply(_ slot: Int) {
        guard members[slot].isUp, members[slot].installing == nil else { return }
        var requests: [UInt64] = []
        var changed = false
        let start = members[slot].applied
        while members[slot].applied.index < members[slot].committed,
            let entry = members[slot].entry(at: members[slot].applied.index.next)
        {
            if let known = committed[entry.index], known != entry {
                recordViolation("two entries are committed at \(entry.index)")
            }
            committed[entry.index] = entry
            members[slot].applied = entry.position
            let request = entry.payload.request
            if request != 0 {
                if members[slot].history.contains(request) { recordViolation("request \(request) is applied twice") }
                members[slot].history.append(request)
                requests.append(request)
            }
            guard let change = MembershipCodec.decode(entry.payload) else { continue }
            if let rejection = MembershipRules.rejection(of: change, in: members[slot].members) {
                members[slot].membershipErrors[request] = rejection
                if entry.payload.configurationChange != nil {
                    recordViolation("a rejected change has altered the Raft configuration: \(change)")
                }
            } else if !MembershipCodec.isVoid(entry.payload) {
                members[slot].members = MembershipRules.applying(change, to: members[slot].members)
                changed = true
            }
        }
        guard members[slot].applied != start else { return }
        handle(
            slot, .applied(members[slot].applied, requests: requests, members: changed ? members[slot].members : nil))
        handle(slot, .stateDurable(members[slot].applied.index))
    }

    mutating func deliver(_ number: Int) {
        let packet = network.remove(at: number)
        switch packet {
        case .message(let message):
            guard let slot = slot(of: message.to), !isPartitioned(message.from, message.to) else { return }
            handle(slot, .received(message))
        case .snapshot(let from, let to, let term, let snapshot):
            let isLost = isPartitioned(from, to) || slot(of: to) == nil || (isLossy && generator.next() % 3 == 0)
            if !isLost, let slot = slot(of: to), members[slot].installing == nil {
                members[slot].installing = snapshot
                handle(
                    slot,
                    .snapshotReceived(
                        from: from, term: term, snapshot.position, MembershipRules.configuration(of: snapshot.members)))
                if members[slot].pendingWrites.isEmpty, let snapshot = members[slot].installing {
                    install(slot, snapshot)
                }
            }
            if let sender = slot(of: from) { handle(sender, .snapshotSent(to, snapshot.position, succeeded: !isLost)) }
        }
    }

    /// Returns nil if the member's process is down.
    private func slot(of id: MemberID) -> Int? { members.firstIndex { $0.id == id && $0.isUp } }

    private func isPartitioned(_ from: MemberID, _ to: MemberID) -> Bool {
        isolated.contains(from) != isolated.contains(to)
    }

    mutating func recordViolation(_ text: String) { if violations.count < 10 { violations.append(text) } }

    // MARK: Time

    /// Performs one random step: delivers a message, completes a write or applies entries. Time passes when idle, and
    /// occasionally at random.
    mutating func step() {
        let busy = members.indices.filter { members[$0].isUp && !members[$0].pendingWrites.isEmpty }
        let lagging = members.indices.filter {
            members[$0].isUp && members[$0].applied.index < min(members[$0].committed, members[$0].last.index)
        }
        let choices = network.count + busy.count + lagging.count
        guard choices > 0 else { return passTime() }
        if generator.next() % 64 == 0 { return passTime() }
        let choice = Int(generator.next() % UInt64(choices))
        if choice < network.count {
            // Mostly in order.
            let number = isLossy ? min(choice, Int(generator.next() % 4)) : 0
            if isLossy, generator.next() % 12 == 0, case .message = network[number] {
                network.remove(at: number)
            } else {
                if isLossy, generator.next() % 12 == 0, case .message = network[number] {
                    network.append(network[number])
                }
                deliver(number)
            }
        } else if choice < network.count + busy.count {
            persist(busy[choice - network.count])
        } else {
            apply(lagging[choice - network.count - busy.count])
        }
    }

    mutating func passTime() {
        now += 1 + generator.next() % 20
        for slot in members.indices where members[slot].isUp {
            if let due = members[slot].machine.wakeUp, due <= now { handle(slot, .tick) }
        }
    }

    @discardableResult
    mutating func run(steps: Int = 50_000, until isDone: (Cluster) -> Bool) -> Bool {
        for number in 0..<steps {
            if number % 20 == 0, isDone(self) { return true }
            step()
        }
        return isDone(self)
    }

    var leader: Int? {
        members.indices.filter { members[$0].isUp && members[$0].machine.core.role == .leader }
            .max { members[$0].machine.core.term < members[$1].machine.core.term }
    }

    func isApplied(_ requests: some Sequence<UInt64>, on slots: [Int]? = nil) -> Bool {
        let requests = Array(requests)
        return (slots ?? members.indices.filter { members[$0].isUp }).allSatisfy { slot in
            let history = Set(members[slot].history)
            return requests.allSatisfy { history.contains($0) }
        }
    }

    /// Runs until there is a leader that all members know and whose no-op entry they have applied.
    mutating func elect() -> Int {
        let isElected = run { cluster in
            guard let leader = cluster.leader else { return false }
            let core = cluster.members[leader].machine.core
            guard let noOpIndex = cluster.members[leader].machine.noOpIndex else { return false }
            return cluster.members.allSatisfy {
                !$0.isUp || !core.configuration.contains($0.id)
                    || ($0.machine.core.leader == core.id && $0.applied.index >= noOpIndex)
            }
        }
        #expect(isElected, "no leader was elected")
        return leader ?? 0
    }
}
