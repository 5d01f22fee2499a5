import StorageFiles

/// The sum of all `etclitectl forget` commands so far. It is part of the replicated state, so a snapshot carries it too.
package struct Forgetting: Equatable, Sendable {
    /// The log index of the last command; 0 if there was none.
    package var entry: UInt64
    /// The last entry that no member may keep.
    package var upTo: UInt64

    package init(entry: UInt64 = 0, upTo: UInt64 = 0) { (self.entry, self.upTo) = (entry, upTo) }
}

extension StateReader {
    /// The v2 index of the oldest retained event that is about a key; 0 if there is none.
    package func oldestKeyEvent() throws(StorageError) -> UInt64 {
        UInt64(clamping: try integers("SELECT ifnull(min(\"index\"), 0) FROM events WHERE action <> 8", columns: 1).first ?? 0)
    }
}
