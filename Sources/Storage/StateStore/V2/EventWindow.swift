import DequeModule
import StorageFiles
import V2Store

/// The window of v2 events that are retained for watches with a `waitIndex`. It is limited by count and by size, but
/// the size limit never evicts the newest event.
///
/// The window depends only on the events, not on flushes or restarts, so members with the same limits give a watch the
/// same response.
package struct EventWindow: Sendable {
    /// Set by `--v2-max-events`.
    package let maxEvents: Int
    package let maxBytes: Int
    /// The index of the oldest retained event, or of the next event if there is none.
    package private(set) var oldest: UInt64
    /// The size of each event, starting with event `oldest`.
    private var sizes: Deque<Int> = []
    private var bytes = 0

    /// An event holds a value and the previous one, so few events with large values fit.
    package static let defaultMaxBytes = 128 << 20

    /// The size limit under a quota, where 0 means no quota. Events keep the values of deleted keys, and only newer
    /// events evict them. A history that could fill the quota would leave a store that rejects writes with no way to
    /// free space.
    package static func byteLimit(quota: UInt64) -> Int {
        quota == 0 ? defaultMaxBytes : min(defaultMaxBytes, Int(clamping: quota / 4))
    }

    /// - Parameter next: The index of the next event.
    init(maxEvents: Int, maxBytes: Int = defaultMaxBytes, next: UInt64) {
        self.maxEvents = max(0, maxEvents)
        self.maxBytes = maxBytes
        oldest = next
    }

    package var count: Int { sizes.count }

    mutating func removeAll() {
        oldest += UInt64(count)
        sizes = []
        bytes = 0
    }

    /// - Parameter size: The event's `windowBytes`.
    mutating func append(_ size: Int) {
        sizes.append(size)
        bytes += size
        while count > maxEvents || count > 1 && bytes > maxBytes {
            bytes -= sizes.removeFirst()
            oldest += 1
        }
    }
}

extension Event {
    /// The event's size in the window. Based on the stored columns, so that `StateReader.eventWindow` can compute it
    /// without decoding a row.
    var windowBytes: Int {
        path.bytes.count + node.value.count + (previous?.value.count ?? 0) + Event.windowOverheadBytes
    }

    static let windowOverheadBytes = 100
}

extension StateReader {
    /// The window over the stored events, for a v2 store at `keysIndex`.
    package func eventWindow(maxEvents: Int, maxBytes: Int = EventWindow.defaultMaxBytes, keysIndex: UInt64)
        throws(StorageError)
        -> EventWindow
    {
        var sizes: [Int] = []
        var bytes = 0
        // Read from the newest event backwards, to skip those that will not be retained.
        try eventSizes { size in
            sizes.append(size)
            bytes += size
            return sizes.count < maxEvents && bytes <= maxBytes
        }
        var window = EventWindow(
            maxEvents: maxEvents, maxBytes: maxBytes, next: keysIndex + 1 - min(UInt64(sizes.count), keysIndex))
        for size in sizes.reversed() { window.append(size) }
        return window
    }
}
