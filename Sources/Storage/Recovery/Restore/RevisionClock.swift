import HistoryStore
import StateTransfer

/// A clock whose readings are above the revisions that any earlier restore has led to.
package enum RevisionClock {
    /// 50,000 for each second since the start of 2026.
    ///
    /// Earlier clusters may have started from the same source, and their clients may still run. Nothing need tell their
    /// revisions, but hardly any cluster keeps up this rate. A faster clock would soon need 15 digits, and Lua, in which
    /// APISIX is written, keeps only 14.
    ///
    /// - Parameter time: Nanoseconds since 1970 UTC.
    /// - Returns: Nil for a clock that must be wrong. Revisions never go down, so they could not recover from it.
    package static func revision(at time: Int64) -> UInt64? {
        let startOf2026: Int64 = 1_767_225_600 * HistorySettings.second
        guard time >= startOf2026 else { return nil }
        let revision: UInt64 = UInt64((time - startOf2026) / (HistorySettings.second / 50_000))
        return revision <= 90_000_000_000_000 ? revision : nil
    }

    /// Stands for the writes that a source lacks, where the clock cannot. etcd's documentation recommends this bump.
    static let margin: UInt64 = 1_000_000_000

    /// The values from which a restore continues by default.
    ///
    /// Each counter goes to the reading itself. A common bump would leave the higher one ahead of the clock, where the
    /// next restore could repeat it.
    ///
    /// - Parameter highest: The highest revision or v2 index of the source, and of the known timelines.
    static func start(above highest: UInt64, at time: Int64) -> (counters: Counters, warning: String?) {
        let reading: UInt64? = revision(at: time)
        if let reading, reading > highest { return (Counters(revision: reading, keysIndex: reading), nil) }
        let cause: String =
            reading == nil
            ? "this host's clock is before 2026 or far in the future"
            : "revision \(highest) is ahead of the clock from which a restore takes its revisions"
        let value: UInt64 = UInt64(clamping: UInt128(highest) + UInt128(margin))
        return (
            Counters(revision: value, keysIndex: value),
            "\(cause), so this restore adds \(margin), and may repeat the revisions of another. Check the clock, and "
                + "restart the clients of any earlier restored cluster"
        )
    }
}
