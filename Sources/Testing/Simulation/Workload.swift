import Codec
import Raft
import ReplicaCore
import V2Store

/// The clients' operations and results: one history per key, which must be linearizable.
struct Workload {
    /// An operation that a client is waiting for.
    struct Pending {
        var number: Int
        var action: KeyOperation.Action
        var key: String
        var called: UInt64
        var process: MemberProcess
        /// Nil until the member has accepted the request.
        var token: RequestToken?

        /// The request ID of a write; otherwise 0.
        var request: UInt64 { if case .proposal(let request) = token { request } else { 0 } }
    }

    struct Client {
        var pending: Pending?
        var random: SimulatedRandom
        var isStopped = false
    }

    var clients: [Client]
    private(set) var histories: [String: [(operation: KeyOperation, request: UInt64)]] = [:]
    /// The time at which each write was first applied on any member, and its outcome. It took effect no later than
    /// that.
    private var effects: [UInt64: (time: UInt64, outcome: KeyOperation.Outcome)] = [:]
    private(set) var lastOperation = 0
    private(set) var lastValue = 0
    private(set) var succeeded = 0
    private(set) var unknown = 0
    private let settings: SimulationSettings
    /// A key is retired after this many operations, so that its history can be checked quickly even with unknown
    /// outcomes.
    private static let operationsPerKey = 40
    private var keys: [(name: String, operations: Int)]
    private var lastKey = 0
    /// Recently written values by key, used only to make some comparisons succeed.
    private var guesses: [String: [String]] = [:]

    init(_ settings: SimulationSettings, _ random: SimulatedRandom) {
        self.settings = settings
        var random = random
        clients = (0..<settings.clients).map { _ in Client(random: random.fork()) }
        keys = []
        for _ in 0..<settings.keys { keys.append(("k\(keys.count)", 0)) }
        lastKey = keys.count
    }

    mutating func draw(_ client: Int) -> (key: String, action: KeyOperation.Action) {
        let slot = clients[client].random.below(keys.count)
        keys[slot].operations += 1
        if keys[slot].operations > Workload.operationsPerKey {
            keys[slot] = ("k\(lastKey)", 1)
            lastKey += 1
        }
        let key = keys[slot].name
        lastValue += 1
        let padding = clients[client].random.below(settings.maxValueBytes)
        let value = "\(lastValue)-\(padding)"
        let known = guesses[key] ?? []
        switch clients[client].random.below(10) {
        case 0...3: return (key, .read)
        case 9: return (key, .delete)
        case let number:
            guesses[key] = known.suffix(3) + [value]
            guard number > 5, !known.isEmpty else { return (key, .set(value)) }
            return (key, .compareAndSwap(previous: clients[client].random.pick(known), value: value))
        }
    }

    /// Expands a value's name into its bytes. A name such as "17-3" consists of a number and the amount of padding.
    static func bytes(of name: String) -> [UInt8] {
        let parts = name.split(separator: "-")
        return Array(name.utf8)
            + [UInt8](repeating: UInt8(ascii: "x"), count: parts.count == 2 ? Int(parts[1]) ?? 0 : 0)
    }

    /// Returns the name of a value. Truncated or altered bytes get a name that matches no written value.
    static func name(of bytes: [UInt8]) -> String {
        let name = String(decoding: bytes.prefix { $0 != UInt8(ascii: "x") }, as: UTF8.self)
        return bytes == Workload.bytes(of: name) ? name : "\(name) and \(bytes.count) bytes that no client wrote"
    }

    mutating func begin(
        _ client: Int, _ key: String, _ action: KeyOperation.Action, on process: MemberProcess, at now: UInt64
    ) {
        lastOperation += 1
        clients[client].pending = Pending(
            number: lastOperation, action: action, key: key, called: now, process: process)
    }

    /// Ends the client's operation, with or without a response.
    mutating func end(_ client: Int, _ outcome: KeyOperation.Outcome, at now: UInt64) {
        guard let pending = clients[client].pending else { return }
        clients[client].pending = nil
        if outcome == .unknown { unknown += 1 } else { succeeded += 1 }
        histories[pending.key, default: []].append(
            (
                KeyOperation(client: client, pending.action, outcome, called: pending.called, returned: now),
                pending.request
            ))
    }

    mutating func tookEffect(_ request: UInt64, _ outcome: KeyOperation.Outcome, at now: UInt64) {
        if request != 0, effects[request] == nil { effects[request] = (now, outcome) }
    }

    func currentKey(_ random: inout SimulatedRandom) -> String { random.pick(keys).name }

    /// The histories in key order.
    ///
    /// A write without a response that was applied took effect before it was first applied; one that was never applied
    /// had no effect. No outcome remains unknown, which keeps the search short.
    var allHistories: [(key: String, history: [KeyOperation])] {
        histories.keys.sorted().map { key in
            (
                key,
                (histories[key] ?? []).compactMap { entry in
                    guard entry.operation.outcome == .unknown else { return entry.operation }
                    guard let effect = effects[entry.request] else { return nil }
                    var operation = entry.operation
                    operation.outcome = effect.outcome
                    operation.returned = effect.time
                    return operation
                }
            )
        }
    }
}
