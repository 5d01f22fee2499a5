import History
import MVCC
import StateStore
import StorageFiles

/// How a scan of keys continues.
package enum ScanStep: Sendable {
    case next
    /// Continues with the first key that is not less than this one.
    case skip(to: [UInt8])
    case stop
}

/// Reads the keys at any index of a history, without copying a store.
///
/// The state at an index is a complete state in the same window, the anchor, overlaid with the differences between the
/// two. Confined to one thread.
package final class PastStates {
    /// A complete state.
    final class Anchor {
        let index: UInt64
        /// A base snapshot must be verified in full before it is read, so any other anchor is cheaper.
        let isBase: Bool
        /// Nil for the empty state.
        private let open: (() throws(StorageError) -> StateReader)?
        private var reader: StateReader?

        init(index: UInt64, isBase: Bool = false, open: (() throws(StorageError) -> StateReader)?) {
            self.index = index
            self.isBase = isBase
            self.open = open
        }

        var isEmpty: Bool { open == nil }

        func keys(of selection: KeySelection, withValues: Bool, limit: PageLimit) throws(StorageError) -> KeyPage {
            if reader == nil { reader = try open?() }
            return try reader?.keys(of: selection, withValues: withValues, limit: limit) ?? KeyPage()
        }
    }

    private let changes: RecordedHistory
    /// The errors of the anchors that turned out to be unreadable and are no longer used.
    package private(set) var failures: [StorageError] = []
    private var anchors: [Anchor]

    init(_ changes: RecordedHistory, anchors: [Anchor]) {
        self.changes = changes
        self.anchors = anchors
    }

    /// Visits the selected keys that exist at `index`, in byte order. No lock of a segment is held while `body` runs.
    ///
    /// - Parameter withValues: If false, all values are empty.
    package func scan(_ keys: KeySelection, at index: UInt64, withValues: Bool, _ body: ([UInt8], KeyState) -> ScanStep)
        throws(HistoryError)
    {
        try changes.windows.require(after: index, upTo: index)
        var from = keys.range.start
        while let anchor = anchor(for: index) {
            guard let failure = try scan(keys, from: &from, at: index, over: anchor, withValues: withValues, body)
            else { return }
            failures.append(failure)
            anchors.removeAll { $0 === anchor }
        }
        throw .unreadable(
            failures.last?.description
                ?? "the changes around index \(index) are recorded, but no base snapshot from that part of the history is; "
                + "etcliteutl history and etcliteutl diff still show the changed keys and their values")
    }

    private func anchor(for index: UInt64) -> Anchor? {
        guard let window = changes.windows.first(where: { $0.contains(index) }) else { return nil }
        let candidates = anchors.filter { window.contains($0.index) }
        return candidates.first { !$0.isBase && !$0.isEmpty }
            ?? candidates.min {
                max($0.index, index) - min($0.index, index) < max($1.index, index) - min($1.index, index)
            }
    }

    /// Returns the anchor's error if it failed. Another anchor can then continue at `from`.
    private func scan(
        _ keys: KeySelection, from: inout [UInt8], at index: UInt64, over anchor: Anchor, withValues: Bool,
        _ body: ([UInt8], KeyState) -> ScanStep
    ) throws(HistoryError) -> StorageError? {
        var stored = PagedKeys<StorageError>(keys, maxItems: 1024) { (keys, limit) throws(StorageError) in
            try anchor.keys(of: keys, withValues: withValues, limit: limit)
        }
        // Large pages, because each one scans the segments that have no key index yet.
        var changed = PagedKeys<HistoryError>(keys, maxItems: 1 << 16) { [changes] (keys, limit) throws(HistoryError) in
            if anchor.index == index { return KeyPage() }
            let page = try changes.differences(
                of: keys, after: min(index, anchor.index), upTo: max(index, anchor.index), limit: limit)
            return KeyPage(
                keys: page.differences.map { ($0.key, index < anchor.index ? $0.before : $0.after) }, next: page.next)
        }
        while true {
            var next: (key: [UInt8], state: KeyState?)?
            do { next = try stored.first(from: from) } catch { return error }
            if let change = try changed.first(from: from),
                next.map({ change.key.compareBytes(to: $0.key) <= 0 }) ?? true
            {
                next = change
            }
            guard let next else { return nil }
            // Appending a zero byte gives the smallest key that is greater.
            from = next.key + [0]
            guard var state = next.state else { continue }
            if !withValues { state.value = [] }
            switch body(next.key, state) {
            case .next: break
            case .skip(let key): if key.compareBytes(to: from) > 0 { from = key }
            case .stop: return nil
            }
        }
    }
}

/// A forward-only cursor over pages of keys. The pages grow while they are read to their end, so a short scan reads
/// little.
private struct PagedKeys<Failure: Error> {
    private let selection: KeySelection
    private let maxItems: Int
    private let fetch: (KeySelection, PageLimit) throws(Failure) -> KeyPage
    private var page: ArraySlice<(key: [UInt8], state: KeyState?)> = []
    private var next: [UInt8]?
    private var items = 4

    init(
        _ selection: KeySelection, maxItems: Int, fetch: @escaping (KeySelection, PageLimit) throws(Failure) -> KeyPage
    ) {
        self.selection = selection
        self.maxItems = maxItems
        self.fetch = fetch
        next = selection.range.start
    }

    /// The first key that is not less than `start`.
    mutating func first(from start: [UInt8]) throws(Failure) -> (key: [UInt8], state: KeyState?)? {
        while true {
            while let first = page.first, first.key.compareBytes(to: start) < 0 { page.removeFirst() }
            guard page.isEmpty, let resume = next else { return page.first }
            let isSkipping = start.compareBytes(to: resume) > 0
            if !isSkipping { items = min(items * 4, maxItems) }
            let limit = PageLimit(items: items, bytes: 32 << 20)
            let fetched = try fetch(selection.resuming(at: isSkipping ? start : resume), limit)
            page = fetched.keys[...]
            next = fetched.next
        }
    }
}
