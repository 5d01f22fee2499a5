/// The result of searching the retained events for a watch.
package enum EventLookup: Sendable {
    /// The first matching event at or after the requested index.
    case event(Event)
    /// No retained event matches; the watcher must wait.
    case nothing
    case cleared(oldest: UInt64)
}
