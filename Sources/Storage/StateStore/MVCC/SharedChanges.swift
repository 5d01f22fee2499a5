import Synchronization

/// The changes of one write buffer, as any thread may read them. The apply thread adds them, and the first thread that
/// needs them sorts them, so that writes which no read follows cost no sorting.
final class SharedChanges: Sendable {
    /// Has its own lock, so that adding never waits for a sort.
    private let unsorted = Mutex<[SortedChanges.Element]>([])
    private let sorted = Mutex(SortedChanges())

    private static let fewChanges: Int = 128

    /// - Parameter first: The number of the first change, which is above all earlier ones.
    func append(_ changes: ArraySlice<MVCCChange>, from first: Int64) {
        unsorted.withLock { unsorted in
            for index in changes.indices {
                let number = first + Int64(index - changes.startIndex)
                unsorted.append(SortedChanges.Element(number: number, change: changes[index]))
            }
        }
    }

    /// All changes so far.
    func sort() -> SortedChanges { sorted.withLock { sort(&$0) } }

    /// Nil if more than a few changes are unsorted, or another thread, perhaps of low priority, is sorting.
    func sortWithoutWaiting() -> SortedChanges? {
        guard unsorted.withLock({ $0.count <= Self.fewChanges }) else { return nil }
        return sorted.withLockIfAvailable { sort(&$0) }
    }

    private func sort(_ sorted: inout SortedChanges) -> SortedChanges {
        var added: [SortedChanges.Element] = []
        unsorted.withLock { swap(&$0, &added) }
        for element in added { sorted.insert(element) }
        return sorted
    }
}
