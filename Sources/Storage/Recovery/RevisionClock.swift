import HistoryStore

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
}
