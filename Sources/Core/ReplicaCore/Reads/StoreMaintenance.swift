/// The operator's requests to reclaim the space of this member's store.
package final class StoreMaintenance: ReplicaComponent {
    let context: ReplicaContext

    init(_ context: ReplicaContext) { self.context = context }

    /// Space is normally reclaimed when the member is idle. This reclaims it now, concurrently with other requests.
    ///
    /// - Parameter awaitsCompaction: True for a physical compaction; false for a defragmentation, which also erases
    ///   deleted rows.
    package func reclaimSpace(awaitsCompaction: Bool, completion: @escaping (Unavailable?) -> Void) {
        guard !disk.isStopping else { return completion(.stopped) }
        stateQueue.vacuum(awaitsCompaction: awaitsCompaction, completion: completion)
    }
}
