import Background
import ReplicaCore
import Synchronization

/// The state of the client API that must be one for the whole member, however many event loops serve clients.
/// docs/architecture/threads.md lists what each loop has for itself.
package final class SharedClientState: Sendable {
    package let grantedClaims = GrantedClaims()
    /// Password hashing never uses more than one core.
    package let passwords = FairSemaphore(limit: 1)
    package let tokens: FairSemaphore
    /// The parsing of large JSON requests, which needs many times their size.
    package let parsers: FairSemaphore
    /// Queries of the history and of `du`.
    package let queries = FairSemaphore(limit: 2, reserve: 2)
    package let hashes = FairSemaphore(limit: 4, reserve: 4)
    /// Those that run together share one pass over the file.
    package let defragmentations = FairSemaphore(limit: 8, reserve: 8)
    /// Writes with `ignore_value`.
    package let valueCopies = FairSemaphore(limit: 16)
    package let traffic = TrafficMonitor()
    /// etcd's gateway sends all JSON calls over one gRPC connection, so `--max-concurrent-streams` covers them
    /// together.
    package let jsonCalls: FairSemaphore?
    let slowRequestLines = Mutex(LogLineBudget())

    package init(loopCount: Int = 1, maxJSONCalls: Int? = nil) {
        tokens = FairSemaphore(limit: 2 * loopCount)
        parsers = FairSemaphore(limit: min(loopCount, 2))
        jsonCalls = maxJSONCalls.map { FairSemaphore(limit: $0) }
    }
}
