import Logging
import ReplicaRuntime

extension ReplicaService {
    /// Warns if `--initial-cluster` lists several members although this one is alone. The flag is ignored once a member
    /// has data, so hosts that were each restored without it would all look healthy.
    ///
    /// With `--auto-join`, a member that is alone for now is ordinary: the listed ones join it.
    func warnIfAlone(_ configuration: ServerConfiguration) {
        let listed = (try? configuration.parseInitialCluster().members.count) ?? 0
        guard !configuration.joinsAutomatically, members.count == 1, listed > 1 else { return }
        Logger(label: "etcdserver").warning(
            """
            --initial-cluster lists \(listed) members, but this is the only member of its cluster. If the others were restored \
            in the same way, they are separate clusters: stop all, and restore each with --initial-cluster. Otherwise add them \
            with etcdctl member add, or remove them from the flag
            """)
    }
}
