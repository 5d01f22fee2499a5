import Foundation
import Synchronization
import Testing

@testable import Storage

@Suite("Closures that threads share")
struct HookTests {
    @Test("The stack is no deeper at a later call than at the first; one that is taken away is not called")
    func depth() {
        let depths = Mutex<[Int]>([])
        let abandonment = Abandonment()
        abandonment.pace { depths.withLock { $0.append(Thread.callStackReturnAddresses.count) } }
        for _ in 0..<10 { _ = abandonment.isAbandonedAfterPause() }
        abandonment.pace(by: nil)
        _ = abandonment.isAbandonedAfterPause()
        let found = depths.withLock { $0 }
        #expect(found.count == 10 && Set(found).count == 1, "\(found)")
    }
}
