import SQLite
import StorageFiles

/// One pass over the state database that zeroes the remains of deleted rows and empties the WAL. Flushes may run
/// between its steps.
///
/// SQLite moves whole pages, unused bytes included, when it balances a B-tree or vacuums. Each step therefore also
/// cleans the pages that were written since the previous one. See "Erasing" in docs/architecture/storage.md.
package final class ErasurePass {
    package enum Progress: Sendable {
        case advanced, complete
        /// A reader keeps the WAL in use, or its checkpoint does not fit on the disk.
        case blocked
    }

    package let store: StateWriter
    /// The pages that the pass has not reached yet, and those to clean in the next step.
    private var remaining: Range<Int>
    private var pending: Set<Int> = []

    /// Throws `rejected` for a file that lacks page checksums or a pointer map, or has lost pages.
    package init(_ store: StateWriter) throws(StorageError) {
        let connection = store.connection
        guard !Leftovers.hasPages(connection.path) else {
            throw .rejected("\(connection.path) has unused pages that cannot be erased; \(Leftovers.remedy)")
        }
        let pageBytes = try connection.pageBytes()
        let vacuumMode = try connection.integer("PRAGMA auto_vacuum")
        self.store = store
        remaining = try 1..<connection.pageCount() + 1
        let isObserved = connection.observeChanges { [weak self] bytes in
            if bytes.count == pageBytes { self?.pending.insert(bytes.lowerBound / pageBytes + 1) }
        }
        guard isObserved, vacuumMode != 0, connection.hasPageChecksums else {
            throw .rejected("\(connection.path) was rewritten by another program; rebuild it with: etcliteutl compact")
        }
    }

    package func step(maxNewPages: Int = 2048) throws(StorageError) -> Progress {
        guard try emptyWAL() else { return .blocked }
        pending.formUnion(remaining.prefix(maxNewPages))
        remaining = remaining.dropFirst(maxNewPages)
        let pages = try CleanPages(store.connection)
        let batchPages = max(1, min(1024, store.budget.walBytes / pages.pageBytes / 2))
        var numbers = pending.sorted()[...]
        while !numbers.isEmpty {
            let batch = numbers.prefix(batchPages)
            guard try clean(batch, of: pages) else { return .blocked }
            pending.subtract(batch)
            numbers = numbers.dropFirst(batchPages)
        }
        guard remaining.isEmpty else { return .advanced }
        try FileOperations.synchronize(store.connection.path + "-wal")
        return .complete
    }

    /// Returns false if the cleaned pages have not reached the main file.
    private func clean(_ batch: ArraySlice<Int>, of pages: CleanPages) throws(StorageError) -> Bool {
        var numbers = [UInt32]()
        var contents = [UInt8]()
        for number in batch where number <= pages.pageCount {
            guard let page = try pages.replacement(for: number) else { continue }
            numbers.append(UInt32(number))
            contents += page
        }
        if numbers.isEmpty { return true }
        try store.connection.commitPages(numbers, contents: contents)
        Failpoint.hit("tree.erase.after-commit")
        return try emptyWAL()
    }

    private func emptyWAL() throws(StorageError) -> Bool {
        try store.reclaimSpace() && FileOperations.size(store.connection.path + "-wal") == 0
            && !store.connection.needsSeal
    }
}
