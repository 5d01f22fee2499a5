import TestSupport

/// The number of entries that a member retains when it compacts its log. Tests of compaction lower it, so that they
/// need fewer writes. Under soak it has its real value.
enum LogRetention {
    static let entries = Soak.count(200, soak: 5000)
    static let environment = ["ETCLITE_RETAINED_ENTRIES": "\(entries)"]
}
