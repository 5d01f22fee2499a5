import History
import MVCC
import StateStore
import StorageFiles

/// Adds the sizes of old v3 revisions to a usage in step with a scan of the keys, because `PrefixUsage` needs key order.
struct OldRevisions {
    private let keys: KeySelection
    /// Nil after the last page.
    private var reader: StateReader?
    private var cursor: [UInt8]?
    private var page: ArraySlice<KeySize> = []
    private(set) var failure: StorageError?

    init(of keys: KeySelection, in reader: StateReader?) {
        self.keys = keys
        self.reader = keys.space == .v3 ? reader : nil
    }

    /// - Parameter last: Nil adds all that remain.
    mutating func add(upTo last: [UInt8]?, to usage: inout PrefixUsage) {
        while true {
            while page.isEmpty, let reader { readPage(from: reader) }
            guard let size = page.first, last.map({ size.key.compareBytes(to: $0) <= 0 }) ?? true else { return }
            page.removeFirst()
            if size.oldBytes > 0 { usage.add(key: size.key, valueBytes: nil, oldBytes: size.oldBytes) }
        }
    }

    private mutating func readPage(from source: StateReader) {
        do {
            let (sizes, next): ([KeySize], [UInt8]?) = try source.keySizes(of: keys, after: cursor)
            page = sizes[...]
            cursor = next
        } catch { failure = error }
        if cursor == nil || failure != nil { reader = nil }
    }
}
