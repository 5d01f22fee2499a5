import Members
import Raft
import StorageFiles

extension DataDirectory {
    /// Durably creates the Raft log of a new member, and with it the member's identity.
    ///
    /// - Parameters:
    ///   - initialMembers: All members of the cluster that it bootstraps; nil if it joins a running one.
    ///   - isNewCluster: Whether to create `MarkerFile.newCluster`.
    package func createLog(
        of member: MemberID, in cluster: ClusterID, initialMembers: [Member]?, isNewCluster: Bool = false
    ) throws(StorageError) {
        try requireNoRemains()
        try prepareNewLog()
        let origin = initialMembers == nil ? Identity.joinedOrigin : Identity.bootstrapOrigin
        let identity = Identity(member: member, cluster: cluster, origin: origin)
        // Before the log, which makes the directory a member. An interrupted bootstrap may have left the marker.
        try isNewCluster ? MarkerFile.newCluster.create(in: self) : MarkerFile.newCluster.remove(in: self)
        if let initialMembers {
            try LogStore.bootstrap(log, identity: identity, members: initialMembers)
        } else {
            try LogStore.join(log, identity: identity)
        }
        try FileOperations.synchronize(logDirectory)
    }
}
