import V2Store

package enum ProposalResult: Sendable {
    case applied(Event)
    /// Rejected by the store, with the v2 index at that time.
    case rejected(V2StoreError, index: UInt64)
    /// The caller had lost the permission by the time the entry was applied.
    case denied
    case unavailable(Unavailable)
}

/// A read result that the event loop can serve from its cache.
package enum CachedRead: Sendable {
    case file(TreeNode)
    /// A complete response body, as passed to `cacheListing`.
    case listing(any EncodedBytes)
    case rejected(V2StoreError)
}

package struct ReadResult: Sendable {
    package enum Outcome: Sendable {
        case found(GetResult)
        /// A large listing, encoded.
        case listed(ListingFile)
        /// A listing from the cache, for a connection loop.
        case encoded(any EncodedBytes)
        case rejected(V2StoreError)
        case unavailable(Unavailable)
    }

    package var outcome: Outcome
    /// The v2 index at which the tree was read, or zero if it was not read.
    package var index: UInt64

    package init(_ outcome: Outcome, index: UInt64) {
        self.outcome = outcome
        self.index = index
    }
}

/// Identifies a registered watcher.
package struct WatchToken: Hashable, Sendable {
    package let number: UInt64

    package init(_ number: UInt64) { self.number = number }
}

/// The receiver of one v2 watcher's events. Called only on the replica's event loop.
///
/// A one-shot watch gets one `push` and is then removed. As in etcd, so is a stream whose first event was found in the
/// history.
package protocol WatchSink: AnyObject {
    /// The watch is registered, or its event was found in the history. `index` is the v2 index at that moment.
    func started(index: UInt64)
    /// The history no longer contains the `waitIndex`. This ends the watch.
    func cleared(oldest: UInt64, index: UInt64)
    /// Delivers one event. `twice` is set where etcd sends the event to a stream twice; one-shot watches ignore it.
    func push(_ event: SharedEvent, twice: Bool)
    /// The last `push` of a batch has been made, and the sink should flush.
    func flushEvents()
    /// The server is stopping. This ends the watch.
    func ended()
    /// The watch could not be started, for example because the history scan failed. This ends the watch.
    func unavailable(_ reason: Unavailable)
}

/// An event shared by any number of watchers, and encoded by the first that needs it. Confined to the replica's event
/// loop.
package final class SharedEvent {
    package let event: Event
    /// The client API's encoding of the event; opaque to this module.
    package var encoded: (any EncodedBytes)?

    package init(_ event: Event) { self.event = event }
}
