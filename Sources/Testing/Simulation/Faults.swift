import Raft

/// The state of fault injection, and the repairs that the simulated operator has to make.
struct Faults {
    let settings: SimulationSettings
    var random: SimulatedRandom
    private(set) var counts: [FaultKind: Int] = [:]

    // The operator's queues, oldest first.
    /// Permanently lost members, each to be removed and replaced by a new one.
    var toReplace: [MemberID] = []
    var toRemove: [MemberID] = []
    var toAdd: [MemberID] = []
    /// Members that are removed while they are down, and then restarted.
    var toReturn: [MemberID] = []
    var interruptsSnapshots = false
    /// The disk rollback in progress; at most one at a time.
    var oldDisk: OldDisk?

    init(_ settings: SimulationSettings, _ random: SimulatedRandom) {
        self.settings = settings
        self.random = random
    }

    mutating func count(_ kind: FaultKind) { counts[kind, default: 0] += 1 }

    var total: Int { counts.values.reduce(0, +) }

    var isOperatorIdle: Bool { toReplace.isEmpty && toRemove.isEmpty && toAdd.isEmpty }
}
