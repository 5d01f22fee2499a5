import NIOCore
import Synchronization

/// Joins the `MemoryBudget`s of several event loops into one limit. Each budget keeps its own accounts and waiters, and reports
/// its totals here.
///
/// Reservations and waiters are reported at once. Other charges change with every request, so a budget reports them only when
/// they have moved by `maxUnreportedBytes`.
package final class MemoryPool: Sendable {
    struct Usage: Sendable {
        var bufferedBytes = 0
        var stateBytes = 0
        /// Indexed by the raw value of the purpose.
        var grantedBytes = MemoryReservation.Purpose.allCases.map { _ in 0 }
        /// When the first waiter for each purpose arrived; `distantFuture` if there is none.
        var waitingSince = MemoryReservation.Purpose.allCases.map { _ in NIODeadline.distantFuture }

        var usedBytes: Int { bufferedBytes + stateBytes + grantedBytes.reduce(0, +) }
    }

    /// One budget's handle. Confined to its event loop.
    struct Membership {
        private let pool: MemoryPool
        private let index: Int
        private var reportedUsedBytes = 0
        private var reportedChargedBytes = 0

        /// - Parameter wake: Asks the budget to look at its waiters and at the pressure. Called on any thread.
        init(of pool: MemoryPool, wake: @escaping @Sendable () -> Void) {
            self.pool = pool
            index = pool.members.withLock {
                $0.append((Usage(), wake))
                return $0.count - 1
            }
        }

        /// Takes no lock.
        var othersUsedBytes: Int { pool.usedBytes.load(ordering: .relaxed) - reportedUsedBytes }

        var others: [Usage] { pool.members.withLock { all in all.indices.filter { $0 != index }.map { all[$0].usage } } }

        /// - Parameter chargedBytes: The buffered bytes and the state.
        func isReportDue(chargedBytes: Int) -> Bool { abs(chargedBytes - reportedChargedBytes) > MemoryPool.maxUnreportedBytes }

        mutating func report(_ usage: Usage) {
            pool.members.withLock { [index] in $0[index].usage = usage }
            pool.usedBytes.add(usage.usedBytes - reportedUsedBytes, ordering: .relaxed)
            (reportedUsedBytes, reportedChargedBytes) = (usage.usedBytes, usage.bufferedBytes + usage.stateBytes)
        }

        func wakeOthers(where isAffected: (Usage) -> Bool = { _ in true }) {
            for (position, member) in pool.members.withLock({ $0 }).enumerated() where position != index {
                if isAffected(member.usage) { member.wake() }
            }
        }

        /// Makes the check and the grant of a reservation one step for the other loops.
        func admitting(_ body: () -> Void) { pool.admission.withLock { _ in body() } }
    }

    static let maxUnreportedBytes = 128 << 10

    private let members = Mutex<[(usage: Usage, wake: @Sendable () -> Void)]>([])
    private let usedBytes = Atomic(0)
    /// Taken before `members`.
    private let admission = Mutex(())

    package init() {}
}
