import Glibc

/// Divides the process's file descriptors so that clients cannot use up those needed for peers and files.
struct FileDescriptorBudget: Equatable {
    /// Connections on the peer port, from members and HTTP clients.
    let peers: Int
    /// Connections on the metrics ports.
    let metrics: Int
    /// Connections on the client ports.
    let clients: Int

    /// - Parameter limit: The process's descriptor limit. The server does not start with 150 or fewer.
    init(limit: UInt64) {
        let limit = Int(clamping: limit)
        // Reserved for files, outgoing connections, one snapshot in each direction and a backup: about 30 in a cluster
        // of three, plus three for each further member. etcd reserves 150 for these and the peers together.
        let reserved = min(max(limit / 3, 60), 150)
        peers = min(max(limit / 8, 20), 1024)
        metrics = min(max(limit / 32, 5), 256)
        clients = max(limit - reserved - peers - metrics, 8)
    }

    /// The budget of a proxy, where each client may need a second connection to a member.
    static func forProxy(limit: UInt64) -> FileDescriptorBudget {
        let all = FileDescriptorBudget(limit: limit)
        return FileDescriptorBudget(peers: 0, metrics: all.metrics, clients: max(all.clients / 2, 4))
    }

    private init(peers: Int, metrics: Int, clients: Int) {
        self.peers = peers
        self.metrics = metrics
        self.clients = clients
    }

    /// The number of connections to members that a proxy may open in addition to its client connections.
    static func maxUpstreamConnections(limit: UInt64, clients: Int) -> Int {
        max(Int(clamping: limit) - clients - 100, 4)
    }

    /// Raises the soft limit to the hard limit. A failure is ignored.
    static func raiseLimit() {
        let resource = __rlimit_resource_t(RLIMIT_NOFILE.rawValue)
        var limit = rlimit()
        guard getrlimit(resource, &limit) == 0, limit.rlim_cur < limit.rlim_max else { return }
        limit.rlim_cur = limit.rlim_max
        setrlimit(resource, &limit)
    }
}
