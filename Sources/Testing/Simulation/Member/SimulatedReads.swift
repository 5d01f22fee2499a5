import MVCC
import ReplicaCore
import StateStore
import StorageFiles

/// A connection loop's part of v3 reads: the real `V3Reads`, whose steps run in the simulated pool and are compared
/// with the model.
final class SimulatedReads: V3ReadHost {
    private(set) lazy var pending = V3Reads(host: self, timers: loop)
    private let replica: Replica
    private let loop: SimulatedLoop
    private let pool: SimulatedReadPool

    private var world: World { loop.world }

    init(_ replica: Replica, _ loop: SimulatedLoop, _ pool: SimulatedReadPool) {
        self.replica = replica
        self.loop = loop
        self.pool = pool
    }

    var readView: ReadView { replica.reads.view }

    func waitForReadIndex(completion: @escaping (Unavailable?) -> Void) -> RequestToken {
        replica.reads.waitForReadIndex(completion: completion)
    }

    func withdraw(_ token: RequestToken) {
        if case .v3Read(let number) = token { pending.withdraw(number) } else { replica.withdraw(token) }
    }

    func withdrawStep(_ number: UInt64) {}

    func startStep(of cursor: ReadCursor, number: UInt64, isFirst: Bool) {
        guard let revisions = cursor.revisions else { preconditionFailure("a cursor begins before its first step") }
        if isFirst {
            let expected = world.checks.revisions.result(
                of: cursor.operation, at: (revisions.current, revisions.compacted))
            cursor.pin = ReadCheck(expected: expected)
            if expected != nil { world.count("reads compared with the model") }
        }
        cursor.pageLimit = RangeLimit(keys: 1 + loop.random.below(6))
        var check = cursor.pin as? ReadCheck
        pool.run { [world, loop, pool] (file) throws(StorageError) in
            let early =
                isFirst && number % 3 == 0 ? try pool.stepOnLoop(cursor, file, maxPages: Int32(number % 4)) : nil
            let (page, counts) = if let early { early } else { try file.step(cursor) }
            pool.deliver(counts)
            if let wrong = check?.findWrongResult(after: page) {
                world.checks.report(
                    "reads at a revision", "\(loop.id) read \(wrong) for \(cursor.operation) at \(revisions.current)")
            }
            cursor.pin = check
            if !cursor.hasBegun { world.count("reads overtaken by a compaction") }
            loop.run(after: loop.random.below(UInt64(50))) {
                $0.reads.pending.complete(number, MVCCResult(page, revision: revisions.current))
            }
        }
    }
}

/// Compares the pages of a read with the model. It travels as the cursor's pin; without a real one, compactions
/// overtake reads.
private struct ReadCheck {
    /// Nil if the model was at another revision.
    let expected: Result<OperationResult, MVCCError>?
    var assembler = ResultAssembler()

    mutating func findWrongResult(after page: Result<ReadPage, MVCCError>) -> Result<OperationResult, MVCCError>? {
        let result: Result<OperationResult, MVCCError>? =
            switch page {
            case .success(let page): assembler.add(page).map { .success($0) }
            case .failure(let error): .failure(error)
            }
        return expected == nil || result == expected ? nil : result
    }
}
