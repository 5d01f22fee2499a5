import Ctl
import History
import InspectProto
import MVCC
import ProcessSupport
import Recovery

/// The cluster at `--endpoints`. It may be etcd, which has only the present and the revisions that are not compacted.
package final class ClusterSource: Source {
    package let traits: SourceTraits = SourceTraits()
    private let invocation: V3.Invocation
    private var connections: [KeySpace: InspectClient] = [:]
    /// So that a password is asked for only once.
    private var login: (client: V3.Client, user: V3.Credentials?)?

    package init(_ invocation: V3.Invocation) { self.invocation = invocation }

    package var namedSpace: KeySpace? { invocation.namedSpace }

    package func connection(to space: KeySpace) async throws -> InspectClient {
        if let connection = connections[space] { return connection }
        let (client, user) =
            if let login { login } else { (try await invocation.unauthenticatedClient(), try invocation.credentials()) }
        login = (client, user)
        let connection: InspectClient = try await InspectClient(
            invocation, client.authenticated(as: space == .v3 ? user : nil), basicUser: space == .v3 ? nil : user,
            usesToken: space == .v3)
        connections[space] = connection
        return connection
    }

    package func target() async throws -> TargetCluster { try await TargetCluster(connection(to: .v3)) }

    package func note(_ text: String) { invocation.console.errorLine("note: " + text) }

    /// A user of one API may be unknown to the other. Keys that are out of its reach count as a match.
    package func matches(_ keys: KeySelection, in scope: StoreView.Scope) async throws -> Bool? {
        guard keys.space == .v2 else { return try? await !target().names(of: keys, limit: 1).found.isEmpty }
        // Otherwise a wrong address would take two timeouts.
        try await target().requireReachable()
        let nodes: V2Nodes = try await V2Nodes(connection(to: .v2), console: invocation.console)
        do {
            if try await nodes.hasAny(keys) { return true }
            try await nodes.requirePermission(forSubtree: keys.range.start)
        } catch { return error as? CommandError == V2Client.notServed ? nil : await hasV2Keys(nodes, despite: error) }
        switch scope {
        case .keys(at: nil), .keys(at: .latest): return false
        case .keys(let start), .changes(let start, _): return try? await hasV2Change(of: keys, since: start)
        case .everything: return try? await hasV2Change(of: keys, since: nil)
        }
    }

    /// Whether there is any v2 key at all. etcd does not say, so a v2 API that refuses or fails counts as in use.
    private func hasV2Keys(_ nodes: V2Nodes, despite failure: any Error) async -> Bool? {
        if case UnexpectedResponse.etcdError(V2Nodes.unauthorized, _, _, _) = failure { return true }
        let status: (Inspect.Status, V3.Endpoint)? = try? await connection(to: .v3).callAnyIfSupported(
            Inspect.Query.status.path(in: .v3), Inspect.Request())
        if let status { return status.0.hasV2Keys }
        do { _ = try await nodes.api.get(Array("/_".utf8)) } catch {
            if error.isV2Unanswered || error as? CommandError == V2Client.notServed { return nil }
        }
        return true
    }

    /// - Parameter start: A revision in it is one of v3.
    private func hasV2Change(of keys: KeySelection, since start: Moment?) async throws -> Bool {
        let changes: any HistorySource = try await history(in: .v2, from: nil, to: nil, leadingTo: nil)
        guard let start else { return try await changes.hasRetainedChange(of: keys) }
        let index: UInt64 = try await history(in: .v3, from: nil, to: nil, leadingTo: nil).index(since: start)
        return try await changes.hasChange(of: keys, after: min(index, changes.now.index), upTo: changes.now.index)
    }

    package func history(in space: KeySpace, from start: Moment?, to end: Moment?, leadingTo cluster: ClusterSource?)
        async throws
        -> any HistorySource
    {
        try await HistoryClient(connection(to: space), space: space, console: invocation.console)
    }

    package func listing(of keys: KeySelection, at moment: Moment?) async throws -> any KeyListing {
        let moment: Moment = moment ?? .latest
        if keys.space == .v2 { return try await v2Listing(of: keys, at: moment) }
        let cluster: TargetCluster = try await target()
        try await cluster.requireReachable()
        if moment == .latest { return try await cluster.listing(of: keys) }
        // etcd has no history, but can answer this.
        if case .revision(let revision) = moment {
            if let listing = try await cluster.listing(of: keys, unlessCompacted: revision) { return listing }
            let status: (Inspect.Status, V3.Endpoint)? = try await cluster.connection.callAnyIfSupported(
                Inspect.Query.status.path(in: .v3), Inspect.Request())
            guard status != nil else {
                throw CommandError(v3: "revision \(revision) is compacted, and this server has no history")
            }
        }
        let (history, position): (HistoryClient, HistoryPosition) = try await resolve(moment, in: .v3)
        return try await history.listing(of: keys, at: position.index)
    }

    private func v2Listing(of keys: KeySelection, at moment: Moment) async throws -> any KeyListing {
        let nodes: V2Nodes = try await V2Nodes(connection(to: .v2), console: invocation.console)
        guard let first = try await nodes.pageIfSupported(of: keys) else {
            guard moment == .latest else {
                throw CommandError(v3: "this server has only the present v2 keys; omit --at")
            }
            return try await nodes.listingThroughAPI(of: keys)
        }
        let (history, past): (HistoryClient, HistoryPosition) = try await resolve(moment, in: .v2)
        var unused: (page: ListingPage, position: HistoryPosition)? = moment == .latest ? first : nil
        let listing: RewoundListing = RewoundListing(keys, at: unused?.position ?? past, in: history) { start in
            if let page = unused.take() { return page }
            return try await nodes.page(of: keys.resuming(at: start))
        }
        listing.nodes = nodes
        listing.isOfPresent = moment == .latest
        return listing
    }

    private func resolve(_ moment: Moment, in space: KeySpace) async throws -> (HistoryClient, HistoryPosition) {
        let history: HistoryClient = try await HistoryClient(
            connection(to: space), space: space, console: invocation.console)
        try history.requirePast(moment, flag: "at")
        return (history, moment == .latest ? history.now : try await history.position(at: moment))
    }

    package func usage(of keys: KeySelection, at moment: Moment?, _ usage: PrefixUsage) async throws -> UsageReport {
        guard moment == nil else {
            throw CommandError(usage: "a cluster counts only its present keys; for --at, add --source")
        }
        let client: InspectClient = try await connection(to: keys.space)
        var request: Inspect.Request = Inspect.Request(keys)
        request.depth = usage.depth
        var usage: PrefixUsage = usage
        var permissionCheck: PermissionCheck = PermissionCheck()
        var cursors: Set<[UInt8]> = []
        repeat {
            let (part, endpoint): (Inspect.Usage, _) = try await client.callAny(
                Inspect.Query.usage.path(in: keys.space), request)
            if let next = part.next, !cursors.insert(Array(next)).inserted { throw endpoint.noProgress }
            part.add(to: &usage)
            ProgressPrinter.report("counting keys", UInt64(clamping: usage.report.total.keys))
            request.cursor = part.next
            try permissionCheck.notePage(of: keys, part.permissions)
        } while request.cursor != nil
        if permissionCheck.isFiltered { invocation.console.errorLine(PermissionCheck.filterNote) }
        return usage.report
    }
}
