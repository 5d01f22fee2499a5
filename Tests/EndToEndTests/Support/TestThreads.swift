import Foundation
import Testing

/// Dedicated threads for tests that block on processes and sockets, so that they do not starve Swift's cooperative
/// pool, which runs the tests of other targets. With two threads, one test can work while another waits, and timing
/// stays meaningful.
///
/// `@unchecked Sendable`: `condition` guards `jobs`.
final class TestThreads: TaskExecutor, @unchecked Sendable {
    static let shared = TestThreads(count: 2)

    private let condition = NSCondition()
    private var jobs: [UnownedJob] = []

    private init(count: Int) {
        for _ in 0..<count { Thread.detachNewThread { self.work() } }
    }

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        condition.withLock {
            jobs.append(job)
            condition.signal()
        }
    }

    private func work() {
        while true {
            let job = condition.withLock {
                while jobs.isEmpty { condition.wait() }
                return jobs.removeFirst()
            }
            job.runSynchronously(on: asUnownedTaskExecutor())
        }
    }
}

/// Runs the tests of a suite on `TestThreads`.
struct BlockingTrait: SuiteTrait, TestTrait, TestScoping {
    var isRecursive: Bool { true }

    func provideScope(
        for test: Test, testCase: Test.Case?, performing function: @Sendable () async throws -> Void
    ) async throws {
        try await withTaskExecutorPreference(TestThreads.shared) { try await function() }
    }
}

extension Trait where Self == BlockingTrait {
    /// Marks tests that block their thread.
    static var blocking: Self { BlockingTrait() }
}
