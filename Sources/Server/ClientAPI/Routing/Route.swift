import HTTPTransport
import History
import InspectProto
import ReplicaCore
import V2Store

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
    case traffic
    /// `/livez` or `/readyz`: all their checks, or a single one.
    case checks(ReadinessHandler.Probe)
    /// Carries the rest of the path after `/v3/`, `/v3beta/` or `/v3alpha/`.
    case v3(ArraySlice<UInt8>)

    /// - Parameter path: Decoded and clean.
    init?(_ path: [UInt8], isV2Enabled: Bool, isJSONEnabled: Bool) {
        let span = path.span
        if span.starts(with: "/v2/") {
            guard isV2Enabled, let route = Route(v2: path) else { return nil }
            self = route
            return
        }
        let prefixBytes =
            span.starts(with: "/v3/") ? 4 : span.starts(with: "/v3beta/") ? 8 : span.starts(with: "/v3alpha/") ? 9 : 0
        if prefixBytes > 0 {
            guard isJSONEnabled else { return nil }
            self = .v3(path[prefixBytes...])
        } else if let probe = ReadinessHandler.Probe.byPath[path] {
            self = .checks(probe)
        } else if span.equals("/version") {
            self = .version
        } else if span.equals("/health") {
            self = .health
        } else if span.equals("/metrics") {
            self = .metrics
        } else if span.equals("/debug/vars") {
            self = .debugVariables
        } else if span.equals("/config/local/log") {
            self = .localLog
        } else if span.equals("/etclite/backup") {
            self = .backup
        } else if path.elementsEqual(Inspect.trafficPath.utf8) {
            self = .traffic
        } else if let route = Route(inspect: path, spaces: isV2Enabled ? [.v2, .v3] : [.v3]) {
            self = route
        } else {
            return nil
        }
    }

    private init?(v2 path: [UInt8]) {
        let span = path.span
        if let rest = Self.rest(of: path, after: "/v2/keys") {
            self = .keys(TreePath(trimming: rest))
        } else if let rest = Self.rest(of: path, after: "/v2/members") {
            self = .members(TreePath(trimming: rest).bytes.dropFirst().map { $0 })
        } else if span.equals("/v2/machines") || span.equals("/v2/peers") {
            self = .machines
        } else if span.equals("/v2/stats/self") {
            self = .statsSelf
        } else if span.equals("/v2/stats/leader") {
            self = .statsLeader
        } else if span.equals("/v2/stats/store") {
            self = .statsStore
        } else if span.equals("/v2/leader") {
            self = .leader
        } else if span.equals("/v2/auth/enable") {
            self = .authEnable
        } else if let rest = Self.rest(of: path, after: "/v2/auth/users") {
            self = Self.entry(rest, all: .authUsers) { .authUser($0) }
        } else if let rest = Self.rest(of: path, after: "/v2/auth/roles") {
            self = Self.entry(rest, all: .authRoles) { .authRole($0) }
        } else {
            return nil
        }
    }

    private init?(inspect path: [UInt8], spaces: [KeySpace]) {
        guard path.starts(with: Inspect.pathPrefix.utf8) else { return nil }
        for space in spaces {
            if let query = Inspect.Query.allCases.first(where: { path.elementsEqual($0.path(in: space).utf8) }) {
                self = .inspect(query, space)
                return
            }
        }
        return nil
    }

    private static func entry(_ rest: ArraySlice<UInt8>, all: Route, _ one: ([UInt8]) -> Route) -> Route {
        let name = Array(TreePath(trimming: rest).bytes.dropFirst())
        if name.isEmpty { return all }
        return name.contains(UInt8(ascii: "/")) ? .authInvalid : one(name)
    }

    /// Returns the rest of the path if `prefix` is the whole path or is followed by a slash.
    private static func rest(of path: [UInt8], after prefix: StaticString) -> ArraySlice<UInt8>? {
        let length = prefix.utf8CodeUnitCount
        guard path.span.starts(with: prefix), path.count == length || path[length] == UInt8(ascii: "/") else {
            return nil
        }
        return path[length...]
    }

    /// The callers that this route accepts. There is no `default`, so a new route does not compile until it states its rule.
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
        case .localLog, .backup, .traffic: .root(.local)
        // `InspectEndpoint` authenticates the caller, and leaves out the keys that they may not read.
        case .inspect(_, let space): .keys(space == .v2 ? .v2 : .v3)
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
        case .v3, .inspect, .traffic: "POST"
        case .statsSelf, .statsLeader, .statsStore, .authUsers, .authRoles, .leader, .version, .health, .checks, .debugVariables,
            .backup:
            "GET"
        }
    }

    func accepts(_ verb: HTTPVerb) -> Bool {
        // As in the Prometheus client library, any method is accepted.
        if case .metrics = self { return true }
        // The invalid path is reported before the method.
        if case .authInvalid = self { return true }
        // A WebSocket handshake uses GET.
        if case .v3 = self { return true }
        if case .inspect = self { return verb == .post }
        if case .traffic = self { return verb == .post }
        switch verb {
        case .options, .other: return false
        case .get: if case .localLog = self { return false } else { return true }
        case .head:
            switch self {
            case .keys, .machines: return true
            default: return false
            }
        case .post:
            switch self {
            case .keys, .members: return true
            default: return false
            }
        case .put:
            switch self {
            case .keys, .members, .authEnable, .authUser, .authRole, .localLog: return true
            default: return false
            }
        case .delete:
            switch self {
            case .keys, .members, .authEnable, .authUser, .authRole: return true
            default: return false
            }
        }
    }
}
