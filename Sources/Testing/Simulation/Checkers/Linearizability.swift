/// One operation on one key, as its client saw it.
package struct KeyOperation: Sendable {
    package enum Action: Equatable, Sendable {
        case set(String)
        case compareAndSwap(previous: String, value: String)
        case delete
        case read
    }

    package enum Outcome: Equatable, Sendable {
        case done
        /// The value that was read, or nil if the key did not exist.
        case value(String?)
        /// The write was rejected: the comparison failed, or the key did not exist.
        case rejected
        /// The client got no response. The operation may have taken effect, may still do so, or may never.
        case unknown
    }

    package var client: Int
    package var action: Action
    package var outcome: Outcome
    package var called: UInt64
    /// Ignored if the outcome is unknown.
    package var returned: UInt64

    package init(client: Int, _ action: Action, _ outcome: Outcome, called: UInt64, returned: UInt64) {
        self.client = client
        self.action = action
        self.outcome = outcome
        self.called = called
        self.returned = returned
    }
}

/// Checks that the operations on one key can be ordered as on a single register, each taking effect at one moment
/// between its call and its return (Herlihy and Wing, 1990).
///
/// The search is Wing and Gong's, with Lowe's cache of visited configurations: the set of linearized operations and the
/// value.
package enum Linearizability {
    package enum Verdict: Equatable, Sendable {
        case legal
        case illegal
        /// The search exceeded its limit without a result.
        case undecided
    }

    private struct Configuration: Hashable {
        var done: [UInt64]
        var value: Value
    }

    /// A number for each distinct value in the history; 0 means absent.
    private typealias Value = Int

    private struct Values {
        private var numbers: [String: Value] = [:]

        mutating func number(_ value: String?) -> Value {
            guard let value else { return 0 }
            let number = numbers[value] ?? numbers.count + 1
            numbers[value] = number
            return number
        }
    }

    /// The precondition and the effect of an operation on the register.
    private struct Effect {
        /// Nil accepts any value.
        var requires: Value?
        var forbids: Value?
        /// Nil leaves the value unchanged.
        var sets: Value?
        /// Whether an unmet requirement makes the operation a no-op instead of impossible.
        var isOptional = false
        var isPossible = true

        func apply(to value: Value) -> Value? {
            guard isPossible, forbids != value else { return nil }
            if let requires, requires != value { return isOptional ? value : nil }
            return sets ?? value
        }
    }

    package static func check(_ history: [KeyOperation], maxConfigurations: Int = 2_000_000) -> Verdict {
        // A read without a response constrains nothing.
        let operations = history.filter { !($0.action == .read && $0.outcome == .unknown) }
        // Calls and returns in time order. At equal times a call comes first, which only permits more orders.
        var calls: [(time: UInt64, isReturn: Bool, operation: Int)] = []
        for (number, operation) in operations.enumerated() {
            calls.append((operation.called, false, number))
            if operation.outcome != .unknown { calls.append((operation.returned, true, number)) }
        }
        calls.sort { ($0.time, $0.isReturn ? 1 : 0, $0.operation) < ($1.time, $1.isReturn ? 1 : 0, $1.operation) }
        let certain = operations.count { $0.outcome != .unknown }
        var values = Values()
        let effects = operations.map { effect(of: $0, &values) }
        var search = Search(effects: effects, calls: calls, certain: certain, maxConfigurations: maxConfigurations)
        return search.run()
    }

    private struct Search {
        let effects: [Effect]
        /// A doubly linked list of the calls and returns; node 0 is its head.
        var next: [Int]
        var previous: [Int]
        let calls: [(time: UInt64, isReturn: Bool, operation: Int)]
        var returnNode: [Int]
        var certain: Int
        let maxConfigurations: Int

        init(
            effects: [Effect], calls: [(time: UInt64, isReturn: Bool, operation: Int)], certain: Int,
            maxConfigurations: Int
        ) {
            self.effects = effects
            self.calls = calls
            self.certain = certain
            self.maxConfigurations = maxConfigurations
            next = (0...calls.count).map { $0 + 1 }
            previous = (0...calls.count).map { $0 - 1 }
            returnNode = Array(repeating: 0, count: effects.count)
            for (node, call) in calls.enumerated() where call.isReturn { returnNode[call.operation] = node + 1 }
        }

        mutating func run() -> Verdict {
            let end = calls.count + 1
            var seen: Set<Configuration> = []
            var done = [UInt64](repeating: 0, count: (effects.count + 63) / 64)
            var value = 0
            var stack: [(index: Int, value: Value)] = []
            var node = next[0]
            while certain > 0 {
                // Backtrack at the return of an operation that is not linearized yet, or at the end: no later call can
                // precede it.
                if node == end || calls[node - 1].isReturn {
                    guard let last = stack.popLast() else { return .illegal }
                    unlift(at: last.index, &done)
                    value = last.value
                    node = next[last.index]
                    continue
                }
                let number = calls[node - 1].operation
                if let after = effects[number].apply(to: value) {
                    done[number / 64] |= 1 << UInt64(number % 64)
                    if seen.insert(Configuration(done: done, value: after)).inserted {
                        if seen.count > maxConfigurations { return .undecided }
                        stack.append((node, value))
                        value = after
                        lift(at: node)
                        node = next[0]
                        continue
                    }
                    done[number / 64] &= ~(1 << UInt64(number % 64))
                }
                node = next[node]
            }
            return .legal
        }

        private mutating func lift(at node: Int) {
            unlink(node)
            let returnIndex = returnNode[calls[node - 1].operation]
            if returnIndex > 0 {
                unlink(returnIndex)
                certain -= 1
            }
        }

        private mutating func unlift(at node: Int, _ done: inout [UInt64]) {
            let number = calls[node - 1].operation
            let returnIndex = returnNode[number]
            if returnIndex > 0 {
                link(returnIndex)
                certain += 1
            }
            link(node)
            done[number / 64] &= ~(1 << UInt64(number % 64))
        }

        private mutating func unlink(_ node: Int) {
            next[previous[node]] = next[node]
            if next[node] < previous.count { previous[next[node]] = previous[node] }
        }

        private mutating func link(_ node: Int) {
            next[previous[node]] = node
            if next[node] < previous.count { previous[next[node]] = node }
        }
    }

    private static func effect(of operation: KeyOperation, _ values: inout Values) -> Effect {
        switch (operation.action, operation.outcome) {
        case (.read, .value(let read)): Effect(requires: values.number(read))
        case (.set(let new), .done), (.set(let new), .unknown): Effect(sets: values.number(new))
        case (.compareAndSwap(let old, let new), .done): Effect(requires: values.number(old), sets: values.number(new))
        case (.compareAndSwap(let old, _), .rejected): Effect(forbids: values.number(old))
        case (.compareAndSwap(let old, let new), .unknown):
            Effect(requires: values.number(old), sets: values.number(new), isOptional: true)
        case (.delete, .done): Effect(forbids: 0, sets: 0)
        case (.delete, .rejected): Effect(requires: 0)
        case (.delete, .unknown): Effect(sets: 0)
        case (.read, _), (.set, _), (.compareAndSwap, .value), (.delete, .value): Effect(isPossible: false)
        }
    }
}
