import Storage

/// Full verification of a data directory.
package enum Check {
    /// Runs every check and collects the findings. Throws only if `path` is not a readable data directory.
    package static func run(_ path: String, progress: ProgressReport? = nil) throws(RecoveryError) -> FullVerification {
        FullVerification(try ReadOnlyOpen.directory(path), progress: progress)
    }
}
