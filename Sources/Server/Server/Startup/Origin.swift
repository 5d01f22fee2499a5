/// The contents of the data directory, as far as the names of its files tell.
enum DirectoryState: Sendable {
    /// It is missing, or has no Raft log. Other remains of a member stop the start later.
    case empty
    /// It has a Raft log. That may turn out to be half created, or to need healing.
    case member
    case proxy
    /// It has etcd's files, or the record of their import, which an imported member keeps for good.
    case etcd
}

/// The source of a member's identity and data. This file has the whole choice; `ServerStartup` carries it out.
///
/// A wrong choice can split a cluster. So the directory comes first: once it holds a member, the flags that create one
/// are ignored, and may stay in a unit file for good.
enum Origin: Equatable {
    /// The member continues with its own files.
    case restart
    /// The process is no member, and forwards v2 requests.
    case proxy
    /// The member keeps its identity from etcd, and converts the data unless that is done.
    case importFromEtcd
    case newMember(NewMember)

    /// The way in which a member without a Raft log gets one.
    enum NewMember: Equatable {
        /// It creates a cluster together with these members, once a majority of them runs.
        case bootstrap(MemberList)
        /// `--initial-cluster-state existing`: the operator has run `member add`, and these members tell it its ID.
        case joinAsAdded(MemberList)
        /// `-peers`: it adds itself to the cluster of those members, as in etcd 0.4. It still registers for discovery.
        case joinThroughPeers(MemberList)
        /// `--auto-join`: the answers of the other members decide (`JoiningMember.decide`). It joins their cluster if
        /// they have one. If all are empty, the first by name bootstraps a cluster with this data.
        case autoJoin(InitialData)

        init(_ flags: Flags) {
            self =
                if flags.joinsAutomatically {
                    .autoJoin(flags.initialData)
                } else if flags.hasPeers {
                    .joinThroughPeers(flags.memberList)
                } else if flags.isClusterExisting {
                    .joinAsAdded(flags.memberList)
                } else {
                    .bootstrap(flags.memberList)
                }
        }

        var memberList: MemberList {
            switch self {
            case .bootstrap(let list), .joinAsAdded(let list), .joinThroughPeers(let list): list
            case .autoJoin: .initialCluster
            }
        }
    }

    /// The source of the initial members' names and peer URLs.
    enum MemberList: Equatable {
        case initialCluster
        /// `--discovery-srv`.
        case srvRecords
        /// `--discovery` or `--discovery-token`. If the cluster is full, the process may become a proxy instead.
        case discoveryService
    }

    /// The keys with which `--auto-join` bootstraps a cluster.
    enum InitialData: Equatable {
        case none
        /// `--initial-restore` names a backup, a snapshot of etcd or a local archive.
        case file
        /// It names `--archive-remote`.
        case remoteArchive
    }

    /// The flags on which the choice depends.
    struct Flags {
        var isProxy = false
        var joinsAutomatically = false
        var hasPeers = false
        var isClusterExisting = false
        var memberList = MemberList.initialCluster
        var initialData = InitialData.none
    }

    static func choose(_ directory: DirectoryState, _ flags: Flags) -> Origin {
        switch directory {
        case .member: .restart
        case .proxy: .proxy
        case .etcd: .importFromEtcd
        case .empty: flags.isProxy ? .proxy : .newMember(NewMember(flags))
        }
    }
}

extension Origin.Flags {
    init(_ configuration: ServerConfiguration) {
        isProxy = configuration.isProxy
        joinsAutomatically = configuration.joinsAutomatically
        hasPeers = !configuration.joinPeers.isEmpty
        isClusterExisting = configuration.initialClusterState != .new
        if configuration.discovery.token != nil { memberList = .discoveryService }
        if !configuration.discovery.domain.isEmpty { memberList = .srvRecords }
        if !configuration.initialRestore.isEmpty { initialData = .file }
        if configuration.history.restoresAutomatically { initialData = .remoteArchive }
    }
}
