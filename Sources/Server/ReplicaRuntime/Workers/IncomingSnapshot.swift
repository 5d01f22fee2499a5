import Raft
import StateTransfer

/// A received and verified snapshot. Installing it passes through the threads in this order:
///
///     log thread     stages the file, and records the pending swap in one transaction of log.db
///     apply thread   closes the old state database
///     flush thread   closes it too, swaps the files and opens the new one
///     apply thread   continues with the new state database
///     log thread     clears the record of the pending swap
struct IncomingSnapshot: Sendable {
    /// The received file.
    let path: String
    let manifest: CopyManifest
}
