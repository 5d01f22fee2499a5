import Background
import Glibc
import NIOConcurrencyHelpers
import NIOCore
import Synchronization

/// Sends one chunk each to many sockets. Most of the cost of a watch event is the kernel's work per packet, so for a large
/// fan-out a second thread shares the writes. The event loop does its part and then blocks until that thread has finished.
/// Measured: one event reaches 5,000 streams in 53 ms instead of 76.
enum FanOutSender {
    struct SocketWrite: Sendable {
        var descriptor: CInt
        var bytes: ByteBuffer
    }

    /// The fan-out from which waking a second thread pays off.
    private static let minWritesForHelperThread = 256
    /// The number of writes that a thread claims at a time.
    private static let batchSize = 16

    /// Returns the bytes that each socket accepted, without blocking on any. An error counts as zero; the channel will report it.
    static func send(_ writes: [SocketWrite]) -> [Int] {
        guard writes.count >= Self.minWritesForHelperThread else { return writes.map(Self.send) }
        let work = Work(writes)
        let isDone = ConditionLock(value: false)
        let withdraw = BackgroundPool.requests.submit {
            work.run()
            isDone.lock()
            isDone.unlock(withValue: true)
        }
        work.run()
        if withdraw() { return work.sent }
        isDone.lock(whenValue: true)
        isDone.unlock()
        return work.sent
    }

    static func send(_ write: SocketWrite) -> Int {
        write.bytes.withUnsafeReadableBytes { bytes in
            max(0, Glibc.send(write.descriptor, bytes.baseAddress, bytes.count, CInt(MSG_DONTWAIT | MSG_NOSIGNAL)))
        }
    }

    /// `@unchecked Sendable`: each element of `results` is written by the one thread that claimed it, and read after both have
    /// finished.
    private final class Work: @unchecked Sendable {
        private let writes: [SocketWrite]
        private let next = Atomic<Int>(0)
        private let results: UnsafeMutableBufferPointer<Int>

        init(_ writes: [SocketWrite]) {
            self.writes = writes
            results = .allocate(capacity: writes.count)
            results.initialize(repeating: 0)
        }

        deinit { results.deallocate() }

        var sent: [Int] { Array(results) }

        func run() {
            while true {
                let first = next.wrappingAdd(FanOutSender.batchSize, ordering: .relaxed).oldValue
                guard first < writes.count else { return }
                for index in first..<min(first + FanOutSender.batchSize, writes.count) {
                    results[index] = FanOutSender.send(writes[index])
                }
            }
        }
    }
}
