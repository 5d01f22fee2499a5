import MVCC

/// Generates random MVCC commands over few keys, leases and revisions, so that they often conflict. All pass the API's
/// validation.
package struct RandomCommands {
    private let keys: [[UInt8]]
    private let values: [[UInt8]]

    /// - Parameter valueBytes: The length of the longest value.
    package init(keys: Int = 12, valueBytes: Int = 3) {
        let names = ["a", "b", "a/", "a/b", "a/b/c", "a/c", "\0", "a\0", "b/a", "b/b", "c/", "zz"]
        self.keys = (0..<max(1, keys)).map {
            Array(names[$0 % names.count].utf8) + ($0 < names.count ? [] : Array("\($0)".utf8))
        }
        values =
            [0, 1, 2, valueBytes / 2, valueBytes].map { Array(repeating: UInt8(ascii: "v"), count: $0) } + [[0xff]]
    }

    package func next(_ random: inout SeededGenerator, current: Int64, compacted: Int64) -> MVCCCommand {
        switch random.below(40) {
        case 0, 1: return .grant(lease: lease(&random), seconds: Int64(random.below(100)))
        case 2: return .revoke(leases: (0...random.below(3)).map { _ in lease(&random) }, isExpiry: random.chance(50))
        case 3:
            return .compact(
                revision: Int64.random(in: compacted...max(compacted, min(current + 1, compacted + 60)), using: &random)
            )
        case 4..<26: return .operation(.put(put(&random, key(&random))))
        case 26..<32: return .operation(.delete(delete(&random)))
        case 32: return .operation(.range(range(&random, current: current, compacted: compacted)))
        default:
            var written: [KeyRange] = []
            return .operation(txn(&random, depth: 2, current: current, compacted: compacted, &written))
        }
    }

    package func key(_ random: inout SeededGenerator) -> [UInt8] { random.pick(keys) }

    private func lease(_ random: inout SeededGenerator) -> Int64 { Int64(1 + random.below(4)) }

    private func put(_ random: inout SeededGenerator, _ key: [UInt8]) -> PutRequest {
        var request = PutRequest(key: key, value: random.pick(values))
        request.wantsPrevious = random.chance(20)
        request.keepsValue = random.chance(10)
        request.keepsLease = random.chance(10)
        if request.keepsValue { request.value = [] }
        // Avoid requests with two possible errors: which one is reported depends on whether the put is in a
        // transaction.
        if !request.keepsValue, !request.keepsLease, random.chance(25) { request.lease = lease(&random) }
        return request
    }

    package func keyRange(_ random: inout SeededGenerator) -> KeyRange {
        switch random.below(4) {
        case 0: return KeyRange(key(&random), .open)
        case 1: return KeyRange(key(&random), .before(key(&random)))
        case 2:
            let start = key(&random)
            return KeyRange(start, .before(start + [0xff]))
        default: return KeyRange(key(&random))
        }
    }

    private func delete(_ random: inout SeededGenerator) -> DeleteRequest {
        var request = DeleteRequest(random.chance(70) ? KeyRange(key(&random)) : keyRange(&random))
        request.wantsPrevious = random.chance(30)
        return request
    }

    package func range(_ random: inout SeededGenerator, current: Int64, compacted: Int64) -> RangeRequest {
        func revision() -> Int64 {
            Int64.random(in: max(0, compacted - 1)...(current + (random.chance(10) ? 1 : 0)), using: &random)
        }
        var request = RangeRequest(keyRange(&random))
        if random.chance(50) { request.revision = revision() }
        if random.chance(40) { request.limit = Int64(random.below(6)) }
        if random.chance(40) { request.order = random.pick([.none, .ascending, .descending]) }
        if random.chance(40) { request.target = random.pick([.key, .version, .created, .modified, .value]) }
        request.isKeysOnly = random.chance(30)
        request.isCountOnly = random.chance(15)
        if random.chance(10) { request.minModified = revision() }
        if random.chance(10) { request.maxModified = revision() }
        if random.chance(10) { request.minCreated = revision() }
        if random.chance(10) { request.maxCreated = revision() }
        return request
    }

    private func compare(_ random: inout SeededGenerator, current: Int64) -> Compare {
        let revision = Int64.random(in: 0...current, using: &random)
        let subject: Compare.Subject = random.pick([
            .version(Int64(random.below(4))), .created(revision), .modified(revision), .lease(Int64(random.below(4))),
            .value(random.pick(values)),
        ])
        return Compare(
            random.chance(70) ? KeyRange(key(&random)) : keyRange(&random),
            random.pick([.equal, .greater, .less, .notEqual]),
            subject)
    }

    /// - Parameter written: The ranges written by other operations that may also execute. No key is written twice,
    ///   except by an open-ended delete.
    private func txn(
        _ random: inout SeededGenerator, depth: Int, current: Int64, compacted: Int64, _ written: inout [KeyRange]
    ) -> Operation {
        var branches: [[Operation]] = []
        let outside = written
        for _ in 0..<2 {
            var inside = outside
            var operations: [Operation] = []
            for _ in 0..<random.below(5) {
                switch random.below(10) {
                case 0..<4:
                    let key = key(&random)
                    if inside.contains(where: { $0.contains(key) }) { continue }
                    inside.append(KeyRange(key))
                    operations.append(.put(put(&random, key)))
                case 4..<6:
                    let request = delete(&random)
                    if request.range.end != .open {
                        if keys.contains(where: { key in
                            request.range.contains(key) && inside.contains { $0.contains(key) }
                        }) {
                            continue
                        }
                        inside.append(request.range)
                    }
                    operations.append(.delete(request))
                case 6 where depth > 0:
                    operations.append(txn(&random, depth: depth - 1, current: current, compacted: compacted, &inside))
                default: operations.append(.range(range(&random, current: current, compacted: compacted)))
                }
            }
            branches.append(operations)
            written += inside
        }
        return .txn(
            Txn(
                compares: (0..<random.below(3)).map { _ in compare(&random, current: current) }, success: branches[0],
                failure: branches[1]))
    }
}
