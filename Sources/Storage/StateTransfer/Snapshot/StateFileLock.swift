import StorageFiles
import Synchronization

/// Excludes copying the state database while it is being swapped. A copy opened between the removal of the old WAL and the rename
/// could read, or leave behind, data that belongs to neither file. A copy holds the lock only while it reads pages.
package final class StateFileLock: Sendable {
    private let lock = Mutex<Void>(())

    package init() {}

    package func withLock<Value: ~Copyable>(_ body: () throws(StorageError) -> Value) throws(StorageError) -> Value {
        try lock.withLock { _ throws(StorageError) in try body() }
    }
}
