import Raft
import TestSupport

/// A simulated disk: the log after the compaction point, and the state machine's durable applied index.
struct TestDisk {
    var hardState = HardState()
    var compacted = LogPosition.origin
    var compactedConfiguration = Configuration(voters: [])
    var entries: [EntryHeader] = []
    var applied: Index = 0

    var last: LogPosition { entries.last?.position ?? compacted }

    func entry(_ index: Index) -> EntryHeader? {
        guard index > compacted.index, index <= last.index else { return nil }
        return entries[Int(index.value - compacted.index.value) - 1]
    }

    func configuration(at index: Index) -> Configuration {
        entries.prefix { $0.position.index <= index }.reduce(compactedConfiguration) {
            $1.change.map($0.applying) ?? $0
        }
    }

    var termRuns: TermRuns {
        var termRuns = TermRuns(compacted: compacted)
        for entry in entries { termRuns.append(count: 1, term: entry.position.term) }
        return termRuns
    }

    mutating func truncate(from index: Index) {
        while let entry = entries.last, entry.position.index >= index { entries.removeLast() }
    }

    mutating func compact(to index: Index) {
        guard let entry = entry(index) else { return }
        compactedConfiguration = configuration(at: index)
        entries.removeFirst(Int(index.value - compacted.index.value))
        compacted = entry.position
    }
}

final class TestMember {
    let id: MemberID
    var core: RaftCore?
    var isUp = false
    /// The core's `wakeUp` after its last step.
    var wakeUp: UInt64?
    var disk = TestDisk()
    /// Batches issued but not yet written, oldest first.
    var writes: [PersistBatch] = []
    /// Batches written but not yet reported to the core.
    var written: [PersistBatch] = []
    /// Incremented at every start, so that events from an earlier incarnation can be recognized.
    var incarnation = 0
    /// The applied index in this incarnation.
    var applied: Index = 0
    var pausedUntil: UInt64 = 0
    var isStopped = false
    /// The disk accepts no writes.
    var isFull = false

    init(id: MemberID) { self.id = id }
}

/// A deterministic simulation of cores, disks and a network, in one thread and virtual time. Failed checks are recorded
/// in `violations` with their time.
final class SmallCluster {
    enum Event {
        case message(Message)
        case write(MemberID, incarnation: Int)
        case report(MemberID, incarnation: Int)
        case snapshotOfferArrives(from: MemberID, incarnation: Int, term: Term, to: MemberID)
        case install(MemberID, incarnation: Int, LogPosition, Configuration)
        case input(MemberID, incarnation: Int, CoreInput)
    }

    struct Faults {
        var lossOneIn = 0
        var duplicationOneIn = 0
        var maxDelay: UInt64 = 3
        var longDelayOneIn = 0
        var maxDiskDelay: UInt64 = 5
        var snapshotFailsOneIn = 0
    }

    var generator: SeededGenerator
    var settings: CoreSettings
    var faults = Faults()
    private(set) var now: UInt64 = 1000
    var members: [TestMember] = []
    var violations: [String] = []
    /// The committed log, as seen by the first member to commit each entry. Later commits must match it.
    var history: [EntryHeader] = []
    /// For each entry of `history`, the term of the member that committed it first.
    var committedIn: [Term] = []
    var leaders: [Term: MemberID] = [:]
    /// `[from, to]` pairs whose messages are dropped.
    var blockedLinks: Set<[MemberID]> = []
    var checksSafety = true
    private(set) var steps = 0

    private var queue = EventQueue<Event>()
    private var nextContext: UInt64 = 0
    /// Pending reads, with the length of the committed log at the time of the request.
    var openReads: [UInt64: (member: MemberID, life: Int, floor: Int)] = [:]
    private(set) var readsReleased = 0
    private(set) var readsFailed = 0
    private(set) var snapshotsInstalled = 0
    var offered: [MemberID: Configuration] = [:]

    /// The `voters` start with the same log, as in a new cluster. The `spares` start empty and wait to be added.
    init(seed: UInt64, voters: Int, spares: Int = 0, settings: CoreSettings = CoreSettings()) {
        generator = SeededGenerator(seed: seed)
        self.settings = settings
        let ids = (1...voters).map { MemberID(UInt64($0)) }
        for number in 1...(voters + spares) {
            let member = TestMember(id: MemberID(UInt64(number)))
            if number <= voters {
                for (slot, id) in ids.enumerated() {
                    member.disk.entries.append(
                        EntryHeader(position: at(UInt64(slot + 1), in: 1), change: .addVoter(id)))
                }
                member.disk.hardState = HardState(term: 1, vote: .none, commit: Index(UInt64(voters)))
                history = member.disk.entries
                committedIn = history.map(\.position.term)
            }
            members.append(member)
        }
        for member in members { start(member.id) }
    }

    func slot(_ id: MemberID) -> Int { Int(id.value) - 1 }
    subscript(id: MemberID) -> TestMember { members[slot(id)] }

    func recordViolation(_ message: String) { if violations.count < 5 { violations.append("\(now): \(message)") } }

    // MARK: Starting and crashing

    func start(_ id: MemberID) {
        let slot = slot(id)
        guard !members[slot].isUp, !members[slot].isStopped else { return }
        let disk = members[slot].disk
        members[slot].incarnation += 1
        members[slot].applied = disk.applied
        let isFromCompactionPoint = generator.once(in: 2)
        members[slot].core = RaftCore(
            id: id, settings: settings, hardState: disk.hardState, log: disk.termRuns,
            configuration: isFromCompactionPoint ? disk.compactedConfiguration : disk.configuration(at: disk.applied),
            changes: disk.entries.compactMap { entry in entry.change.map { (entry.position.index, $0) } },
            applied: disk.applied,
            now: now, seed: generator.next())
        members[slot].isUp = true
        members[slot].wakeUp = members[slot].core?.wakeUp
        let isSingleVoter = disk.configuration(at: disk.last.index).voters == [id]
        if isSingleVoter { deliver(.campaign, to: id) }
    }

    /// Kills the process. A random prefix of its pending writes reaches the disk.
    func crash(_ id: MemberID) {
        let slot = slot(id)
        guard members[slot].isUp else { return }
        let kept = members[slot].isFull ? 0 : Int.random(in: 0...members[slot].writes.count, using: &generator)
        for _ in 0..<kept { writeOldest(slot) }
        members[slot].writes.removeAll()
        members[slot].written.removeAll()
        members[slot].core = nil
        members[slot].isUp = false
        members[slot].wakeUp = nil
        openReads = openReads.filter { $0.value.member != id }
    }

    // MARK: Inputs

    func deliver(_ input: CoreInput, to id: MemberID) {
        let slot = slot(id)
        guard members[slot].isUp else { return }
        steps += 1
        var output = CoreOutput()
        members[slot].core?.step(input, at: now, into: &output)
        members[slot].wakeUp = members[slot].core?.wakeUp
        processOutput(output, slot)
    }

    func read(at id: MemberID) {
        guard self[id].isUp else { return }
        nextContext += 1
        openReads[nextContext] = (id, self[id].incarnation, history.count)
        deliver(.readRequested(context: nextContext), to: id)
    }

    /// The member that leads in the highest term.
    var leader: MemberID? {
        var best: TestMember?
        for member in members where member.core?.role == .leader {
            if let term = best?.core?.term, term >= member.core?.term ?? 0 { continue }
            best = member
        }
        return best?.id
    }

    private func processOutput(_ output: CoreOutput, _ slot: Int) {
        let id = members[slot].id
        let incarnation = members[slot].incarnation
        if let batch = output.persist {
            members[slot].writes.append(batch)
            queue.add(.write(id, incarnation: incarnation), at: now + delay(faults.maxDiskDelay))
        }
        for message in output.send { post(message) }
        if let index = output.committed { commit(upTo: index, slot) }
        for (context, index) in output.readsReleased { release(context, index, slot) }
        for context in output.readsFailed {
            if openReads.removeValue(forKey: context) == nil {
                recordViolation("\(id) failed the unknown read \(context)")
            }
            readsFailed += 1
        }
        for member in output.needSnapshot {
            let term = members[slot].core?.term ?? 0
            queue.add(
                .snapshotOfferArrives(from: id, incarnation: incarnation, term: term, to: member),
                at: now + 20 + delay(200))
        }
        if let position = output.installSnapshot, let configuration = offered[id] {
            queue.add(.install(id, incarnation: incarnation, position, configuration), at: now + delay(300))
        }
        for case .becameLeader(let term) in output.logEvents { checkLeader(id, term) }
    }

    private func release(_ context: UInt64, _ index: Index, _ slot: Int) {
        guard let read = openReads.removeValue(forKey: context) else {
            return recordViolation("unknown read \(context) released")
        }
        readsReleased += 1
        // The caller waits until `index` is applied and then reads the applied state.
        if checksSafety, max(index, members[slot].applied).value < UInt64(read.floor) {
            recordViolation("\(read.member) reads at \(index), but \(read.floor) was committed before the request")
        }
    }

    // MARK: Disk

    private func writeOldest(_ slot: Int) {
        let batch = members[slot].writes.removeFirst()
        let member = members[slot]
        if let state = batch.hardState {
            if state.term < member.disk.hardState.term {
                recordViolation("\(member.id) goes back to term \(state.term)")
            }
            member.disk.hardState = state
        }
        if let index = batch.truncateFrom { member.disk.truncate(from: index) }
        for entry in batch.entries {
            if entry.position.index != member.disk.last.index.next {
                recordViolation("\(member.id) leaves a gap at \(entry.position)")
            }
            member.disk.entries.append(entry)
        }
        member.written.append(batch)
    }

    private func commit(upTo index: Index, _ slot: Int) {
        let last = members[slot].disk.last.index
        checkCommitted(upTo: index, slot)
        if last < index { recordViolation("\(members[slot].id) commits \(index), which its disk does not have") }
        members[slot].applied = max(members[slot].applied, min(index, last))
        if generator.once(in: 4) { members[slot].disk.applied = max(members[slot].disk.applied, members[slot].applied) }
        if members[slot].isUp { deliver(.applied(members[slot].applied), to: members[slot].id) }
    }

    /// Makes the applied state durable and compacts the log, keeping the last `kept` applied entries.
    func compactLog(of id: MemberID, leaving kept: UInt64) {
        let slot = slot(id)
        guard members[slot].isUp, members[slot].writes.isEmpty, members[slot].applied.value > kept else { return }
        members[slot].disk.applied = members[slot].applied
        members[slot].disk.compact(to: Index(members[slot].applied.value - kept))
        deliver(.logCompacted(members[slot].disk.compacted), to: id)
    }

    // MARK: Network

    private func delay(_ limit: UInt64) -> UInt64 { UInt64.random(in: 0...limit, using: &generator) }

    func post(_ message: Message) {
        if faults.lossOneIn > 0, generator.once(in: faults.lossOneIn) { return }
        let isSlow = faults.longDelayOneIn > 0 && generator.once(in: faults.longDelayOneIn)
        queue.add(.message(message), at: now + 1 + delay(isSlow ? 1500 : faults.maxDelay))
        if faults.duplicationOneIn > 0, generator.once(in: faults.duplicationOneIn) {
            queue.add(.message(message), at: now + 1 + delay(500))
        }
    }

    func deliverLater(_ input: CoreInput, to id: MemberID, within milliseconds: UInt64) {
        queue.add(.input(id, incarnation: self[id].incarnation, input), at: now + 1 + delay(milliseconds))
    }

    private func isBlocked(_ from: MemberID, _ to: MemberID) -> Bool { blockedLinks.contains([from, to]) }

    /// Runs all events that are due within the given time.
    func run(milliseconds: UInt64) {
        let end = now + milliseconds
        while true {
            var time = queue.nextTime ?? .max
            var woken: MemberID?
            for member in members {
                guard let wakeUp = member.wakeUp else { continue }
                let due = max(wakeUp, member.pausedUntil, now)
                if due < time {
                    time = due
                    woken = member.id
                }
            }
            guard time <= end else { break }
            now = max(now, time)
            if let woken { deliver(.tick, to: woken) } else if let event = queue.removeFirst() { handle(event) }
        }
        now = end
    }

    private func isCurrent(_ id: MemberID, _ incarnation: Int) -> Bool {
        self[id].isUp && self[id].incarnation == incarnation
    }

    private func handle(_ event: Event) {
        switch event {
        case .message(let message):
            let slot = slot(message.to)
            guard !isBlocked(message.from, message.to), members[slot].isUp else { return }
            if members[slot].pausedUntil > now { return queue.add(event, at: members[slot].pausedUntil) }
            deliver(.received(message), to: message.to)
        case .write(let id, let incarnation):
            guard isCurrent(id, incarnation), !self[id].writes.isEmpty else { return }
            // As in the real runtime, a write that fails for lack of space is retried, and later writes wait for it.
            if self[id].isFull {
                deliver(.disk(.full), to: id)
                return queue.add(event, at: max(now + 250, self[id].pausedUntil))
            }
            deliver(.disk(.free), to: id)
            writeOldest(slot(id))
            queue.add(.report(id, incarnation: incarnation), at: max(now + delay(1), self[id].pausedUntil))
        case .report(let id, let incarnation):
            guard isCurrent(id, incarnation), !self[id].written.isEmpty else { return }
            let batch = members[slot(id)].written.removeFirst()
            for message in batch.sendAfter { post(message) }
            deliver(.persisted(batch.ticket), to: id)
        case .snapshotOfferArrives(let from, let incarnation, let term, let to):
            offerSnapshot(from, incarnation, term, to)
        case .install(let id, let incarnation, let position, let configuration):
            install(id, incarnation, position, configuration)
        case .input(let id, let incarnation, let input): if isCurrent(id, incarnation) { deliver(input, to: id) }
        }
    }

    // MARK: Snapshots

    private func offerSnapshot(_ from: MemberID, _ incarnation: Int, _ term: Term, _ to: MemberID) {
        guard isCurrent(from, incarnation) else { return }
        let sender = self[from]
        let isLost = faults.snapshotFailsOneIn > 0 && generator.once(in: faults.snapshotFailsOneIn)
        let index = sender.applied
        guard !isLost, self[to].isUp, !isBlocked(from, to), index >= sender.disk.compacted.index else {
            return deliver(.snapshotSent(to, .origin, succeeded: false), to: from)
        }
        let position = sender.disk.entry(index)?.position ?? sender.disk.compacted
        let configuration = sender.disk.configuration(at: index)
        offered[to] = configuration
        deliver(.snapshotReceived(from: from, term: term, position, configuration), to: to)
        deliverLater(.snapshotSent(to, position, succeeded: true), to: from, within: 10)
    }

    /// Installs a snapshot after all earlier batches are written, as the log writer does.
    private func install(_ id: MemberID, _ incarnation: Int, _ position: LogPosition, _ configuration: Configuration) {
        guard isCurrent(id, incarnation) else { return }
        let slot = slot(id)
        if members[slot].isFull {
            return queue.add(.install(id, incarnation: incarnation, position, configuration), at: now + 250)
        }
        deliver(.disk(.free), to: id)
        while !members[slot].writes.isEmpty { writeOldest(slot) }
        members[slot].disk.compacted = position
        members[slot].disk.compactedConfiguration = configuration
        members[slot].disk.entries = []
        members[slot].disk.applied = position.index
        members[slot].applied = position.index
        snapshotsInstalled += 1
        deliver(.snapshotInstalled(position), to: id)
        for _ in members[slot].written { queue.add(.report(id, incarnation: incarnation), at: now + delay(2)) }
    }
}

/// A priority queue ordered by time, then by insertion order.
struct EventQueue<Event> {
    private var heap: [(time: UInt64, number: UInt64, event: Event)] = []
    private var count: UInt64 = 0

    var nextTime: UInt64? { heap.first?.time }

    mutating func add(_ event: Event, at time: UInt64) {
        count += 1
        heap.append((time, count, event))
        var slot = heap.count - 1
        while slot > 0, isBefore(slot, (slot - 1) / 2) {
            heap.swapAt(slot, (slot - 1) / 2)
            slot = (slot - 1) / 2
        }
    }

    mutating func removeFirst() -> Event? {
        guard let first = heap.first else { return nil }
        heap.swapAt(0, heap.count - 1)
        heap.removeLast()
        var slot = 0
        while true {
            var least = slot
            let child = 2 * slot + 1
            if child < heap.count, isBefore(child, least) { least = child }
            if child + 1 < heap.count, isBefore(child + 1, least) { least = child + 1 }
            if least == slot { return first.event }
            heap.swapAt(slot, least)
            slot = least
        }
    }

    private func isBefore(_ left: Int, _ right: Int) -> Bool {
        if heap[left].time != heap[right].time { return heap[left].time < heap[right].time }
        return heap[left].number < heap[right].number
    }
}
