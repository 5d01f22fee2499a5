import Members
import Raft
import StorageFiles

extension DataDirectory {
    /// Durably creates the Raft log of a new member, and with it the member's identity.
    ///
    /// - Parameter initialMembers: All members of the cluster that it bootstraps; nil if it joins a running one.
    package func createLog(of member: MemberID, in cluster: ClusterID, initialMembers: [Member]?) throws(StorageError) {
        try requireNoRemains()
        try prepareNewLog()
        let origin = initialMembers == nil ? Identity.joinedOrigin : Identity.bootstrapOrigin
        let identity = Identity(member: member, cluster: cluster, origin: origin)
        if let initialMembers {
            try LogStore.bootstrap(log, identity: identity, members: initialMembers)
        } else {
            try LogStore.join(log, identity: identity)
        }
        try FileOperations.synchronize(logDirectory)
    }
}
