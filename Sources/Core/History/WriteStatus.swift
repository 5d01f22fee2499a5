/// What `revert` or `load` does, or has done, with one key.
package enum WriteStatus: String, Sendable, CaseIterable {
    /// To be written, if the key still is as the preview saw it.
    case planned
    case written
    /// The key already has the wanted contents, for example after an interrupted run.
    case unchanged
    /// Another change is in the way.
    case conflict
    /// The key was meant to vanish with its lease or TTL.
    case expired
    /// The guarded write exceeds the server's request size.
    case tooLarge
    /// The key belongs to a lock or an election, or may do so.
    case lock
}
