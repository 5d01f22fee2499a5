import Auth
import History
import InspectProto
import MVCC
import Synchronization

/// Counts key requests by prefix and by client while `etclitectl top` runs. All loops share it, and take a lock only
/// while there is a sample.
package final class TrafficMonitor: Sendable {
    /// Counters by name, in bounded memory. When there are too many names, the least busy ones are summed under no
    /// name.
    package struct Table {
        private var counts: [Inspect.Traffic.Name: Inspect.Traffic.Counts] = [:]

        private static let maxNames = 1024
        private static let maxRows = 256

        package mutating func add(_ added: Inspect.Traffic.Counts, to name: Inspect.Traffic.Name) {
            counts[name, default: .init()].add(added)
            if counts.count > Self.maxNames {
                counts = Dictionary(rows.map { ($0.name, $0.counts) }) { first, _ in first }
            }
        }

        package var rows: [Inspect.Traffic.Row] {
            Inspect.Traffic.busiest(Self.maxRows, of: counts.map { .init($0.key, $0.value) })
        }
    }

    package final class Sample: Sendable {
        fileprivate let depth: Int
        fileprivate let tables = Mutex((prefixes: Table(), clients: Table()))

        fileprivate init(depth: Int) { self.depth = depth }

        package var prefixes: Table { tables.withLock { $0.prefixes } }
        package var clients: Table { tables.withLock { $0.clients } }
    }

    private typealias Access = (key: [UInt8], isWrite: Bool, bytes: Int)

    private static let maxSamples = 8
    private static let maxNameBytes = 256

    private let samples = Mutex<[Sample]>([])
    private let hasSamples = Atomic(false)

    package var isSampling: Bool { hasSamples.load(ordering: .relaxed) }

    /// Returns nil if too many samples are running.
    package func startSample(depth: Int) -> Sample? {
        samples.withLock { samples in
            guard samples.count < Self.maxSamples else { return nil }
            samples.append(Sample(depth: max(1, depth)))
            hasSamples.store(true, ordering: .relaxed)
            return samples.last
        }
    }

    package func end(_ sample: Sample) {
        samples.withLock { samples in
            samples.removeAll { $0 === sample }
            hasSamples.store(!samples.isEmpty, ordering: .relaxed)
        }
    }

    /// - Parameter written: The size of the value; nil for a read.
    package func count(v2 path: [UInt8], written: Int?, user: AuthName?, address: [UInt8]) {
        count([(path.isEmpty ? [UInt8(ascii: "/")] : path, written != nil, written ?? 0)], in: .v2, user, address)
    }

    /// A transaction counts once for each of its prefixes: as a write if either branch writes there.
    package func count(_ operation: @autoclosure () -> Operation, by caller: Caller) {
        if isSampling { count(Self.accesses(of: operation()), in: .v3, caller.identity?.user, caller.address) }
    }

    private static func accesses(of operation: Operation) -> [Access] {
        switch operation {
        case .range(let request): [(request.range.start, false, 0)]
        case .put(let request): [(request.key, true, request.value.count)]
        case .delete(let request): [(request.range.start, true, 0)]
        case .txn(let txn):
            txn.compares.map { ($0.range.start, false, 0) } + (txn.success + txn.failure).flatMap(accesses)
        }
    }

    private func count(_ accesses: [Access], in space: KeySpace, _ user: AuthName?, _ address: [UInt8]) {
        func counts(_ accesses: [Access]) -> Inspect.Traffic.Counts {
            .init(isWrite: accesses.contains(where: \.isWrite), bytes: accesses.reduce(0) { $0 + $1.bytes })
        }
        // Without the port, which differs for each connection.
        let host = Array(address[..<(address.lastIndex(of: UInt8(ascii: ":")) ?? address.endIndex)])
        let client = Requester(user: user.map { Array($0.prefix(Self.maxNameBytes)) }, address: host).client
        for sample in samples.withLock({ $0 }) {
            let groups = Dictionary(grouping: accesses) { Self.prefix(of: $0.key, depth: sample.depth) }.mapValues(
                counts)
            let total = counts(accesses)
            sample.tables.withLock { tables in
                for (prefix, group) in groups { tables.prefixes.add(group, to: .init(space, prefix)) }
                tables.clients.add(total, to: .init(space, client))
            }
        }
    }

    /// The key up to the slash that ends its first `depth` directories, or all of them if it has fewer. A key without a
    /// directory stands for itself.
    static func prefix(of key: [UInt8], depth: Int) -> [UInt8] {
        let head = key.prefix(maxNameBytes)
        let slashes = head.indices.dropFirst().filter { head[$0] == UInt8(ascii: "/") }
        return Array(slashes.prefix(depth).last.map { head[...$0] } ?? head)
    }
}
