import Foundation
import Synchronization
import Testing

@testable import StorageFiles

@Suite("Hook")
struct HookTests {
    @Test("The stack depth does not grow with each call, and a cleared hook is not called")
    func stackDepthStaysConstantAndClearedHookIsNotCalled() {
        let depths = Mutex<[Int]>([])
        let cancellation = CancellationToken()
        cancellation.throttle { depths.withLock { $0.append(Thread.callStackReturnAddresses.count) } }
        for _ in 0..<10 { _ = cancellation.isCancelledAfterPause() }
        cancellation.throttle(by: nil)
        _ = cancellation.isCancelledAfterPause()
        let found = depths.withLock { $0 }
        #expect(found.count == 10 && Set(found).count == 1, "\(found)")
    }
}
