import Codec
import ReplicaCore
import StateStore
import StorageFiles
import Synchronization

/// Runs an `ErasurePass` between flushes, for defragmentations and for the `Forgetter`.
///
/// `@unchecked Sendable`: confined to the flush thread, except for `requests` and `onForgetting`.
package final class StateEraser: @unchecked Sendable {
    private struct Request {
        /// A client gets an error if the pass is held up. The `Forgetter` waits, also for the transfers of earlier
        /// states.
        let isClient: Bool
        let done: @Sendable (Unavailable?) -> Void
        /// Whether the request is older than the current pass.
        var isCovered = false
        /// Whether it is left to wait for transfers.
        var isErased = false
    }

    /// Called with the state's latest `Forgetting`, whether an entry, a snapshot or the start has brought it.
    package let onForgetting = Hook<Forgetting>()
    private let host: any WorkerHost
    private var reported = Forgetting()
    private let requests = Mutex<[Request]>([])
    /// The compaction whose rows must be deleted before the current pass; nil if no pass is wanted.
    private var compacted: Int64?
    private var pass: ErasurePass?
    private var lastProgress = MonotonicTime.zero
    private var notBefore = MonotonicTime.min

    private static let retryNanoseconds: Int64 = 250_000_000
    private static let clientTimeoutNanoseconds: Int64 = 30_000_000_000

    init(host: any WorkerHost) { self.host = host }

    var isPending: Bool { requests.withLock { !$0.isEmpty } }
    var isRunning: Bool { pass != nil && host.monotonic >= notBefore }

    /// If so, the flush thread retries a compaction that a full disk has ended. The next flush may never come.
    func awaitsCompaction(of store: StateWriter) -> Bool { !store.isCompacted(upTo: compacted ?? .min) }

    /// Callable from any thread, which must then wake the flush thread.
    func add(isClient: Bool, done: @escaping @Sendable (Unavailable?) -> Void) {
        requests.withLock { $0.append(Request(isClient: isClient, done: done)) }
    }

    /// Callable from any thread.
    func failClients(_ reason: Unavailable) { complete(reason, where: \.isClient) }

    private func complete(_ reason: Unavailable?, where isDue: (Request) -> Bool) {
        let due = requests.withLock { requests in
            defer { requests.removeAll(where: isDue) }
            return requests.filter(isDue)
        }
        for request in due { request.done(reason) }
    }

    func step(_ store: StateWriter, pins: RevisionPins, isCompacting: Bool, isVacuuming: Bool) throws(StorageError) {
        if store.state.forgetting != reported {
            reported = store.state.forgetting
            onForgetting.call(reported)
        }
        defer { complete(nil) { $0.isErased && ($0.isClient || !store.isFrozen) } }
        // A snapshot may have replaced the file.
        if pass?.store !== store { pass = nil }
        guard requests.withLock({ $0.contains { !$0.isErased } }) else {
            compacted = nil
            pass = nil
            return
        }
        let now = host.monotonic
        if compacted == nil {
            compacted = store.state.revisions.compacted
            lastProgress = now
            // No client may hold up an erasure. Its watch ends as compacted, and its read starts again.
            pins.recordRemoval(before: store.state.revisions.compacted)
            requests.withLock { for offset in $0.indices { $0[offset].isCovered = true } }
        }
        if awaitsCompaction(of: store) {
            if isCompacting { lastProgress = now }
        } else if isVacuuming, !store.isFrozen {
            // The pages that the vacuum returns need no zeros.
            lastProgress = now
        } else if now >= notBefore {
            if try advance(store) { lastProgress = now } else { notBefore = host.monotonic + Self.retryNanoseconds }
        }
        guard now - lastProgress > Self.clientTimeoutNanoseconds else { return }
        failClients(
            .failed(
                "a long read or a full disk keeps deleted values in tree.db; remove the cause, and defragment again"))
    }

    /// Returns false if the pass is held up.
    private func advance(_ store: StateWriter) throws(StorageError) -> Bool {
        do throws(StorageError) {
            if pass == nil { pass = try ErasurePass(store) }
            let progress = try pass?.step()
            if progress == .complete {
                compacted = nil
                pass = nil
                requests.withLock { for offset in $0.indices { $0[offset].isErased = $0[offset].isCovered } }
            }
            return progress != .blocked
        } catch .rejected(let reason) {
            complete(.failed(reason)) { _ in true }
        } catch let error where error.isNewerFormat {
            complete(.failed(error.description)) { _ in true }
        } catch {
            guard let stall = error.writeStall else { throw error }
            if stall == .diskFull { failClients(.diskFull) }
        }
        return false
    }
}
