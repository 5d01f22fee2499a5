import History
import InspectProto
import V2Store

/// Every HTTP path of the client port. The fuzz target `routes` is generated from it, so it cannot miss a new one.
package enum RouteTable {
    /// An API that a flag can turn off.
    enum API { case v2, v3JSON }

    package struct Row: Sendable {
        package let path: [UInt8]
        /// Whether the row also matches the paths below its own.
        private let hasChildren: Bool
        let api: API?
        /// Receives the rest of the request's path.
        let route: @Sendable (ArraySlice<UInt8>) -> Route

        fileprivate init(_ path: String, _ route: Route, in api: API? = nil) {
            self.path = Array(path.utf8)
            hasChildren = false
            self.api = api
            self.route = { _ in route }
        }

        fileprivate init(below path: String, in api: API, _ route: @escaping @Sendable (ArraySlice<UInt8>) -> Route) {
            self.path = Array(path.utf8)
            hasChildren = true
            self.api = api
            self.route = route
        }

        package var methods: [Substring] { route([]).allowed.description.split(separator: ",") }

        func matches(_ other: [UInt8]) -> Bool {
            guard other.starts(with: path) else { return false }
            return other.count == path.count || hasChildren && (path.last == slash || other[path.count] == slash)
        }
    }

    /// Searched in order, so the busiest come first.
    package static let rows = keys + cluster + operations + probes + queries

    private static let slash = UInt8(ascii: "/")

    private static let keys: [Row] = [
        Row(below: "/v2/keys", in: .v2) { .keys(TreePath(trimming: $0)) },
        Row(below: "/v3/", in: .v3JSON) { .v3($0) },
        Row(below: "/v3beta/", in: .v3JSON) { .v3($0) },
        Row(below: "/v3alpha/", in: .v3JSON) { .v3($0) },
    ]

    private static let cluster: [Row] = [
        Row(below: "/v2/members", in: .v2) { .members(name(in: $0)) },
        Row("/v2/machines", .machines, in: .v2),
        Row("/v2/peers", .machines, in: .v2),
        Row("/v2/leader", .leader, in: .v2),
        Row("/v2/stats/self", .statsSelf, in: .v2),
        Row("/v2/stats/leader", .statsLeader, in: .v2),
        Row("/v2/stats/store", .statsStore, in: .v2),
        Row("/v2/auth/enable", .authEnable, in: .v2),
        Row(below: "/v2/auth/users", in: .v2) { account(name(in: $0), all: .authUsers, one: Route.authUser) },
        Row(below: "/v2/auth/roles", in: .v2) { account(name(in: $0), all: .authRoles, one: Route.authRole) },
    ]

    private static let operations: [Row] = [
        Row("/version", .version),
        Row("/health", .health),
        Row("/metrics", .metrics),
        Row("/debug/vars", .debugVariables),
        Row("/config/local/log", .localLog),
        Row("/etclite/backup", .backup),
        Row(Inspect.trafficPath, .traffic),
        Row(Inspect.forgetPath, .forget),
        Row(Inspect.upgradePath, .upgrade),
    ]

    private static let probes: [Row] = ReadinessHandler.Probe.all.map { Row($0.path, .checks($0)) }

    private static let queries: [Row] = KeySpace.allCases.flatMap { space in
        Inspect.Query.all(in: space).map { Row($0.path(in: space), .inspect($0, space), in: space == .v2 ? .v2 : nil) }
    }

    private static func name(in rest: ArraySlice<UInt8>) -> [UInt8] {
        Array(TreePath(trimming: rest).bytes.dropFirst())
    }

    private static func account(_ name: [UInt8], all: Route, one: ([UInt8]) -> Route) -> Route {
        name.isEmpty ? all : name.contains(slash) ? .authInvalid : one(name)
    }
}
