/// The size limit of the state database: the quota or, without one, what fits on its disk, if that is known.
struct StoreLimit: Sendable {
    /// 0 if there is none.
    let quotaBytes: UInt64
    let survey: DirectorySurvey

    var freeDiskBytes: UInt64? { survey.latest.freeBytes.map(UInt64.init(clamping:)) }

    /// - Parameter bytes: The current size.
    func maxBytes(now bytes: UInt64) -> UInt64 {
        quotaBytes > 0 ? quotaBytes : freeDiskBytes.map { bytes + $0 } ?? UInt64(Int64.max)
    }
}
