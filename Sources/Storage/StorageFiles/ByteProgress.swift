import Synchronization

/// Tells a command's progress bar how far the copy or the check of a file has come.
///
/// The bar asks for the amount, because a single call into SQLite may do all the work. A server has no bar.
package enum ByteProgress {
    package typealias Display = @Sendable (_ stage: String, _ total: Int, _ done: @escaping @Sendable () -> Int) -> Void

    private static let display: Mutex<Display?> = Mutex(nil)

    /// Sets the bar for all operations of this process.
    package static func send(to bar: @escaping Display) { display.withLock { $0 = bar } }

    package static func report(_ stage: String, _ done: Int, of total: Int) {
        display.withLock { $0 }?(stage, total) { done }
    }

    /// Shows a stage that makes a file of about the size of `source`. It lasts until the next stage begins.
    package static func begin(_ stage: String, writing path: String, like source: String) {
        display.withLock { $0 }?(stage, FileOperations.size(source) ?? 0) { FileOperations.size(path) ?? 0 }
    }

    /// Counts what a stage reads of a file, on any thread.
    package final class Reading: Sendable {
        private let stage: String
        private let path: String
        private let passes: Int
        private let bytes: Atomic<Int> = Atomic(0)

        /// - Parameter passes: How often the stage reads a typical file.
        package init(_ stage: String, of path: String, passes: Int = 1) {
            self.stage = stage
            self.path = path
            self.passes = passes
        }

        package func add(_ count: Int) { bytes.wrappingAdd(count, ordering: .relaxed) }

        /// Shows this stage until the next one begins.
        package func show() {
            ByteProgress.display.withLock { $0 }?(stage, FileOperations.size(path) ?? 0) { [self] in
                bytes.load(ordering: .relaxed) / passes
            }
        }
    }
}
