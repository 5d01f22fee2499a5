import Background
import Dispatch
import Glibc
import Platform
import Synchronization

/// Writes lines to a file descriptor on a dedicated thread, so that callers never block, whatever the reader does.
///
/// Lines keep their order. When the buffer is full they are dropped, and a line with their count is written in their
/// place once there is space again. Lines that fail to be written (a full disk, a broken pipe) are counted the same
/// way.
package final class LineWriter: Sendable {
    private struct Item {
        /// Empty when the item only reports `dropped`.
        var line: [UInt8]
        /// Lines that were dropped just before this one.
        var dropped: Int
    }

    private struct LineQueue {
        var items: [Item] = []
        /// The size of all unwritten lines, including those that the thread has dequeued.
        var bytes = 0
        /// Lines dropped after the last item.
        var dropped = 0
        /// Once set, lines are dropped until the buffer is half empty. This avoids alternating between lines and drop
        /// reports.
        var isFull = false
        /// The number of lines enqueued. `done` counts those that have been written or have failed.
        var accepted: UInt64 = 0
        /// The final line has been enqueued.
        var isClosed = false
        var done: UInt64 = 0
        /// The callers of `flush`, each with the value of `done` that it waits for.
        var flushes: [(target: UInt64, finished: DispatchSemaphore)] = []
    }

    /// Formats the line that reports how many lines were dropped.
    package typealias DropReporter = @Sendable (_ missing: Int) -> [UInt8]

    private let descriptor: Int32
    private let maxBytes: Int
    private let dropReport: DropReporter
    private let willWrite: (@Sendable (Int) -> Void)?
    private let queue = Mutex(LineQueue())
    private let wake = DispatchSemaphore(value: 0)

    /// Starts the writer thread, which lives as long as the process.
    ///
    /// - Parameters:
    ///   - maxBytes: The limit on the total size of queued lines.
    ///   - willWrite: Called on the writer thread with the size of the next line.
    package init(
        descriptor: Int32, maxBytes: Int = 1 << 20, willWrite: (@Sendable (Int) -> Void)? = nil,
        dropReport: @escaping DropReporter
    ) {
        self.willWrite = willWrite
        self.descriptor = descriptor
        self.maxBytes = maxBytes
        self.dropReport = dropReport
        WorkerThread(name: "log-lines") { [self] in run() }.detach()
    }

    /// Enqueues a line. Never blocks.
    ///
    /// - Parameters:
    ///   - line: The line, including its newline.
    ///   - isLast: The line reports a fatal error. It is enqueued even if the buffer is full, and later lines are
    ///     discarded.
    package func write(_ line: [UInt8], isLast: Bool = false) {
        let needsWake = queue.withLock { queue in
            // Other threads may still log after the fatal line.
            if queue.isClosed { return false }
            queue.isClosed = isLast
            if queue.isFull, queue.bytes <= maxBytes / 2 { queue.isFull = false }
            if !isLast, queue.isFull || queue.bytes + line.count > maxBytes {
                queue.isFull = true
                queue.dropped += 1
                return false
            }
            queue.items.append(Item(line: line, dropped: queue.dropped))
            queue.dropped = 0
            queue.bytes += line.count
            queue.accepted += 1
            return queue.items.count == 1
        }
        if needsWake { wake.signal() }
    }

    /// Waits until all lines enqueued so far are written, or the timeout expires.
    ///
    /// - Returns: False on timeout.
    @discardableResult
    package func flush(milliseconds: Int) -> Bool {
        let finished = DispatchSemaphore(value: 0)
        queue.withLock { queue in
            if queue.done == queue.accepted {
                finished.signal()
            } else {
                queue.flushes.append((queue.accepted, finished))
            }
        }
        defer { queue.withLock { $0.flushes.removeAll { $0.finished === finished } } }
        return finished.wait(timeout: .now() + .milliseconds(milliseconds)) == .success
    }

    // MARK: Writer thread

    private func run() {
        var output = Output(descriptor: descriptor, dropReport: dropReport)
        while true {
            wake.wait()
            while let items = dequeueAll() {
                for item in items {
                    willWrite?(item.line.count)
                    output.put(item.line, dropped: item.dropped)
                    queue.withLock { queue in
                        queue.bytes -= item.line.count
                        if !item.line.isEmpty { queue.done += 1 }
                        for flush in queue.flushes where flush.target == queue.done { flush.finished.signal() }
                    }
                }
            }
        }
    }

    private func dequeueAll() -> [Item]? {
        queue.withLock { queue in
            if queue.items.isEmpty {
                guard queue.dropped > 0 else { return nil }
                defer { queue.dropped = 0 }
                return [Item(line: [], dropped: queue.dropped)]
            }
            return exchange(&queue.items, with: [])
        }
    }

    /// The state of the file descriptor, owned by the writer thread.
    private struct Output {
        let descriptor: Int32
        let dropReport: DropReporter
        /// Dropped lines that have not been reported yet.
        var dropped = 0
        /// The last line was only partly written.
        var isMidLine = false

        mutating func put(_ line: [UInt8], dropped more: Int) {
            dropped += more
            if dropped > 0, write(dropReport(dropped)) { dropped = 0 }
            if !line.isEmpty, !write(line) { dropped += 1 }
        }

        /// Errors are not reported, because the log itself is failing. Each line takes one `write`, so that lines of
        /// several processes do not interleave.
        private mutating func write(_ line: [UInt8]) -> Bool {
            var rest = (isMidLine ? [UInt8(ascii: "\n")] + line : line)[...]
            let count = rest.count
            while !rest.isEmpty {
                let written = rest.withUnsafeBytes { Glibc.write(descriptor, $0.baseAddress, $0.count) }
                if written < 0, errno == EINTR { continue }
                if written < 0, errno == EAGAIN {
                    // Another process that shares the pipe or terminal has made it non-blocking.
                    var ready = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
                    _ = poll(&ready, 1, -1)
                    continue
                }
                guard written > 0 else {
                    if rest.count < count { isMidLine = true }
                    return false
                }
                rest = rest.dropFirst(written)
            }
            isMidLine = false
            return true
        }
    }
}
