import TestSupport

/// A temporary fault that is injected while ordinary clients use the cluster. The fault is over when `run` returns.
struct FaultScenario: Sendable {
    enum Kind: Sendable {
        /// Only clients misbehave, and every member must keep serving the other clients. May run concurrently with any
        /// scenario.
        case clients
        /// Members, their disks or the network fail. Only one such scenario runs at a time.
        case members
    }

    let name: String
    let kind: Kind
    /// Whether the scenario is too slow for the normal run.
    let isSoakOnly: Bool
    let run: @Sendable (FaultHarness, inout SeededGenerator) throws -> Void

    init(
        _ name: String, _ kind: Kind, isSoakOnly: Bool = false,
        _ run: @escaping @Sendable (FaultHarness, inout SeededGenerator) throws -> Void
    ) {
        self.name = name
        self.kind = kind
        self.isSoakOnly = isSoakOnly
        self.run = run
    }

    static let all: [FaultScenario] = readerFaults + senderFaults + manyKeysFaults + diskFaults + memberFaults
    static let clientScenarios = all.filter { $0.kind == .clients }
    static let memberScenarios = all.filter { $0.kind == .members }
}
