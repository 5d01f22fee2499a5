import HTTPTransport
import History
import InspectProto
import ReplicaCore
import V2Store
import V3API

/// The endpoint that a clean path maps to, with its allowed methods and access rule.
enum Route {
    case keys(TreePath)
    case machines
    /// Carries the rest of the path after `/v2/members`, without leading and trailing slashes.
    case members([UInt8])
    case statsSelf, statsLeader, statsStore
    case authEnable
    case authUsers, authRoles
    /// Carries the user or role name.
    case authUser([UInt8])
    case authRole([UInt8])
    /// A path with extra segments after a user or role name.
    case authInvalid
    /// The peer URL of the leader, as in etcd 0.4.
    case leader
    case version, health, metrics, debugVariables, localLog
    case backup
    /// A query of the history or the usage of one key store.
    case inspect(Inspect.Query, KeySpace)
    case traffic, forget, upgrade
    /// `/livez` or `/readyz`: all their checks, or a single one.
    case checks(ReadinessHandler.Probe)
    /// Carries the rest of the path after `/v3/`, `/v3beta/` or `/v3alpha/`.
    case v3(ArraySlice<UInt8>)

    /// - Parameter path: Decoded and clean.
    init?(_ path: [UInt8], isV2Enabled: Bool, isJSONEnabled: Bool) {
        guard let row = RouteTable.rows.first(where: { $0.matches(path) }) else { return nil }
        switch row.api {
        case .v2: guard isV2Enabled else { return nil }
        case .v3JSON: guard isJSONEnabled else { return nil }
        case nil: break
        }
        self = row.route(path[row.path.count...])
    }

    /// The callers that this route accepts. There is no `default`, so a new route does not compile until it states its
    /// rule.
    func accessRule(for verb: HTTPVerb) -> AccessRule {
        switch self {
        case .version, .health, .checks, .metrics, .authInvalid: .anyone
        // Each method has its own rule in `V3Services`.
        case .v3: .anyone
        case .keys: .keys(.v2)
        case .machines, .leader, .statsSelf, .statsLeader, .statsStore: .clusterInfo(.v2)
        // The replica confirms a membership change with a ReadIndex round of its own.
        case .members: verb == .get ? .clusterInfo(.v2) : .root(.local)
        case .authEnable: verb == .get ? .anyone : .rootOf(.v2, .linearizable)
        case .authUsers, .authRoles, .authUser, .authRole: .rootOf(.v2, verb == .get ? .local : .linearizable)
        // Open as in etcd, but without the command line.
        case .debugVariables: .anyone
        case .localLog, .backup, .traffic, .upgrade: .root(.local)
        case .forget: .rootOf(.v3, .linearizable)
        // `InspectEndpoint` authenticates the caller, and leaves out the keys that they may not read.
        case .inspect(_, let space): .keys(space == .v2 ? .v2 : .v3)
        }
    }

    /// Whether applications use this route, as opposed to probes and operators.
    var isForApplications: Bool {
        switch self {
        case .keys: true
        case .v3(let path): !QuarantinePolicy.paths.contains { $0.utf8.elementsEqual(path) }
        default: false
        }
    }

    /// The value of the `Allow` header.
    var allowed: StaticString {
        switch self {
        case .keys: "HEAD,GET,PUT,POST,DELETE"
        case .members: "GET,POST,DELETE,PUT"
        case .machines: "GET,HEAD"
        case .authEnable, .authUser, .authRole, .authInvalid: "GET,PUT,DELETE"
        case .localLog: "PUT"
        case .metrics: "GET,HEAD"
        case .v3, .inspect, .traffic, .forget, .upgrade: "POST"
        case .statsSelf, .statsLeader, .statsStore, .authUsers, .authRoles, .leader, .version, .health, .checks,
            .debugVariables,
            .backup:
            "GET"
        }
    }

    func accepts(_ verb: HTTPVerb) -> Bool {
        switch self {
        // As in the Prometheus client library, any method is accepted.
        case .metrics: true
        // The invalid path is reported before the method.
        case .authInvalid: true
        // A WebSocket handshake uses GET.
        case .v3: true
        case .keys: verb != .options && verb != .other
        case .members: [.get, .post, .delete, .put].contains(verb)
        case .machines: [.get, .head].contains(verb)
        case .authEnable, .authUser, .authRole: [.get, .put, .delete].contains(verb)
        case .localLog: verb == .put
        case .inspect, .traffic, .forget, .upgrade: verb == .post
        default: verb == .get
        }
    }
}

extension QuarantinePolicy {
    static func allows(_ route: Route) -> Bool {
        switch route {
        case .version, .health, .checks, .metrics, .debugVariables, .localLog, .statsSelf, .statsLeader, .leader,
            .machines:
            true
        // Rejected later, in the error format of their API.
        case .keys, .v3, .members: true
        default: false
        }
    }
}
