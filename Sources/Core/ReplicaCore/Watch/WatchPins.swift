import Codec

/// Keeps the history for watchers that have just become unsynced. etcd would have buffered their events, so a
/// compaction that follows at once must not cancel them.
struct WatchPins {
    /// Shared by the watchers that fell behind at about the same time.
    final class Pin {
        /// The compaction revision that applies to its watchers; nil once the pin has expired.
        fileprivate(set) var revision: Int64?
        fileprivate let createdAt: MonotonicTime
        var usedAt: MonotonicTime

        fileprivate init(_ revision: Int64, at now: MonotonicTime) {
            self.revision = revision
            createdAt = now
            usedAt = now
        }
    }

    private var pins: [Pin] = []

    private static let sharingNanoseconds: Int64 = 500_000_000
    /// A client that does not read delays the removal of compacted rows by this time, and a slow one by the lifetime.
    private static let idleNanoseconds: Int64 = 3_000_000_000
    private static let lifetimeNanoseconds: Int64 = 60_000_000_000

    mutating func pin(_ revision: Int64, in state: any StateQueue, at now: MonotonicTime) -> Pin {
        if let last = pins.last, last.revision ?? .max <= revision, now - last.createdAt < Self.sharingNanoseconds {
            return last
        }
        state.holdRevision(revision)
        let pin = Pin(revision, at: now)
        pins.append(pin)
        return pin
    }

    /// Releases the pins that have expired or that no watcher refers to.
    ///
    /// - Parameter isServerBusy: Whether watchers may be waiting for the server, so that none counts as idle.
    mutating func releaseUnused(in state: any StateQueue, isServerBusy: Bool, at now: MonotonicTime) {
        for index in pins.indices.reversed() {
            if isServerBusy { pins[index].usedAt = now }
            let hasExpired =
                now - pins[index].usedAt > Self.idleNanoseconds
                || now - pins[index].createdAt > Self.lifetimeNanoseconds
            guard hasExpired || isKnownUniquelyReferenced(&pins[index]) else { continue }
            if let revision = pins.remove(at: index).revision.take() { state.releaseRevision(revision) }
        }
    }
}
