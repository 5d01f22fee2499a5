import StorageFiles

/// The server's flags for the history and the archive. Durations are in nanoseconds.
package struct HistorySettings: Equatable, Sendable {
    package static let second: Int64 = 1_000_000_000
    /// 100 years, so that adding a duration to the present time cannot overflow.
    package static let maxDuration = 876_000 * 3600 * second
    /// The longest time between two steps of the archiver.
    package static let stepInterval: Int64 = second / 4
    package static let off = HistorySettings(retention: 0)

    /// 0 keeps a file only until it is archived.
    package var retention: Int64
    /// Nil selects a share of the volume.
    package var maxBytes: Int?
    package var archiveDirectory: String?
    package var archiveCommand: String?
    /// Takes the place of `archiveCommand`.
    package var archiveRemote: String?
    /// Whether `--initial-restore` names `archiveRemote`.
    package var restoresAutomatically = false
    package var archiveInterval = 60 * second
    /// 0 keeps everything in `archiveDirectory`.
    package var archiveRetention: Int64 = 0

    package init(retention: Int64 = 24 * 3600 * second) { self.retention = retention }

    /// How often an idle cluster or recorder gives its archive an empty entry. That is half of the time for which
    /// `TimeSearch` takes an archive to be current.
    package static let idleEntryInterval: Int64 =
        Int64(Failpoint.limit("ETCLITE_IDLE_ENTRY_SECONDS", otherwise: 300)) * second

    package var isArchiving: Bool { archiveDirectory != nil || archiveCommand != nil || archiveRemote != nil }
    package var isRecording: Bool { retention > 0 || isArchiving }

    /// The longest time for which the flush of a small write buffer is put off. With the flush itself, it stays within
    /// 10 s.
    package var flushDelay: Int64 {
        min(Self.second / 2 * 19, retention > 0 ? retention / 24 : .max, isArchiving ? archiveInterval / 6 : .max)
    }

    /// The longest wait for another member to archive an entry: until its segment closes, and then for the copy and the
    /// receipt.
    package var maxPeerWait: Int64 { flushDelay + segmentSpan + max(archiveInterval / 10, 8 * Self.second) }

    /// The longest time between two base snapshots in the archive while there are writes. It bounds the log that a
    /// restore has to replay, and pruning can remove only what precedes a base.
    package var archiveBaseInterval: Int64 {
        min(24 * 3600 * Self.second, archiveRetention > 0 ? archiveRetention / 4 : .max)
    }

    /// The time after which a segment is closed.
    ///
    /// Retention removes whole segments, so an entry may outlive it by this span. For the archive, a write may wait for
    /// its flush, which is 1.5 s under load, and two steps for the archiver, and closing and copying get a tenth of the
    /// interval.
    package var segmentSpan: Int64 {
        let forRetention = retention > 0 ? max(retention / 24, Self.second) : .max
        let wait = max(flushDelay, Self.second / 2 * 3) + 2 * Self.stepInterval
        let forArchive = isArchiving ? max(archiveInterval / 10 * 9 - wait, archiveInterval / 4) : .max
        return min(forRetention, forArchive)
    }
}
