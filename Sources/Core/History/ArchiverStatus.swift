/// The state of a member's history and archive, for `/metrics`. Times are in nanoseconds since 1970 UTC; counts are
/// since the process started.
package struct ArchiverStatus: Equatable, Sendable {
    /// The archive directory, the archive command or the remote.
    package struct Destination: Equatable, Sendable {
        /// `dir`, `command` or `remote`.
        package var name: String
        /// The newest entry that has arrived; 0 if none has.
        package var index: UInt64 = 0
        package var time: Int64 = 0
        /// The newest base snapshot that has arrived; 0 if none has.
        package var baseIndex: UInt64 = 0
        /// The nanoseconds for which the oldest entry or base snapshot that has not arrived has waited; 0 if there is
        /// none.
        package var lag: Int64 = 0
        /// Whether it has a base snapshot, or the first entry, and all entries from there to `index`, and whether the
        /// history still has the later ones.
        package var isRestorable = false
        /// Nil until it is known, and for the command, which cannot be listed.
        package var outlook: RestoreOutlook?
        /// Whether the remote has the `timeline` record of the present timeline.
        package var hasTimelineRecord = false
        package var failures: UInt64 = 0
        /// When `failures` last grew.
        package var failureTime: Int64?
        package var gaps: UInt64 = 0

        package init(name: String) { self.name = name }
    }

    /// The newest part of the local history that has no gap; nil until the files are listed, or if the history is off.
    package var window: RetainedWindow?
    package var bytes = 0
    package var allowedBytes = 0
    /// Whether changes that are still within the retention were removed for lack of space.
    package var isLimitedBySize = false
    /// The number of times that recording was interrupted.
    package var gaps: UInt64 = 0
    /// The number of files that could not be read, closed or removed, and of base snapshots that could not be made.
    package var failures: UInt64 = 0
    /// The newest base snapshot in the data directory.
    package var baseIndex: UInt64?
    package var baseTime: Int64?
    /// The size that the history must be allowed for a base snapshot that is due to fit; otherwise 0.
    package var bytesNeededForBase = 0
    /// When this member last made and verified a backup or a base snapshot.
    package var backupTime: Int64?
    /// `--archive-interval`, in nanoseconds.
    package var archiveInterval: Int64 = 0
    package var destinations: [Destination] = []
    /// Whether `--initial-restore` names the remote; nil without one.
    package var isReturnEnabled: Bool?
    /// Nil unless `isReturnEnabled`, and while a member whose flags may decide is down.
    package var flagsOutlook: FlagsOutlook?
    /// The reason why a `forget` cannot remove the history yet, for an operator.
    package var forgettingObstacle: String?

    package init() {}

    package var remote: Destination? { destinations.first { $0.name == "remote" } }
}
