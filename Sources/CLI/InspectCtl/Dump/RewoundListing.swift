import Ctl
import History
import InspectProto
import MVCC

/// The keys of a cluster at one position of its history: pages of later states, with the changes since then undone.
final class RewoundListing: KeyListing {
    typealias Read = (_ start: [UInt8]) async throws -> (page: ListingPage, position: HistoryPosition)

    let keys: KeySelection
    let estimatedCount: UInt64?
    private let position: HistoryPosition
    private let history: HistoryClient
    private let read: Read
    /// For v2.
    var nodes: V2Nodes?
    var isOfPresent: Bool = false

    var revision: Int64 { position.revision(of: keys.space) }

    init(
        _ keys: KeySelection, at position: HistoryPosition, in history: HistoryClient, estimatedCount: UInt64?,
        read: @escaping Read
    ) {
        self.keys = keys
        self.position = position
        self.history = history
        self.estimatedCount = estimatedCount
        self.read = read
    }

    func omits(_ key: [UInt8]) async throws -> Bool { try await nodes?.hides(key) ?? false }

    func ancestor(_ path: [UInt8]) async throws -> KeyState? {
        var node: KeySelection = KeySelection(subtree: path)
        // As a range, because the request for a single key fails without permission.
        node.range.end = .before(path + [0])
        guard let later = try await nodes?.furtherPage(of: node, limit: 1) else { return nil }
        // A dump of the present must also work without a history.
        if isOfPresent, let state = later.page.found.first?.state { return state }
        let read: Read = { _ in later }
        return try await RewoundListing(node, at: position, in: history, estimatedCount: nil, read: read)
            .page(from: path).found.first?.state
    }

    func page(from start: [UInt8]) async throws -> ListingPage {
        let (page, later): (ListingPage, HistoryPosition) = try await read(start)
        guard later.revision(of: keys.space) != revision else { return page }
        guard later.index > position.index else { throw HistoryError.notYet(later) }
        if history.now.index < later.index { try await history.refresh() }
        var range: KeySelection = keys.resuming(at: start)
        if let next = page.next { range.range.end = .before(next) }
        let changed: DifferencePage = try await history.differences(of: range, after: position.index, upTo: later.index)
        var rest: ArraySlice<(key: [UInt8], state: KeyState)> = page.found[...]
        var result: ListingPage = ([], changed.next ?? page.next)
        func keep(before end: [UInt8]?) {
            while let first = rest.first, end.map({ first.key.compareBytes(to: $0) < 0 }) ?? true {
                result.found.append(rest.removeFirst())
            }
        }
        for difference in changed.differences {
            keep(before: difference.key)
            if rest.first?.key == difference.key { rest.removeFirst() }
            if let state = difference.before { result.found.append((difference.key, state)) }
        }
        keep(before: result.next)
        return result
    }
}

extension V3.Invocation {
    /// Lists the keys of the cluster at `--endpoints`.
    ///
    /// - Parameter moment: Nil for the present.
    func listing(of keys: KeySelection, at moment: Moment?) async throws -> any KeyListing {
        let connection: InspectClient = try await InspectClient(self, usesToken: keys.space == .v3)
        let moment: Moment = moment ?? .latest
        if keys.space == .v2 { return try await v2Listing(of: keys, at: moment, on: connection) }
        try await TargetCluster(connection).requireReachable()
        if moment == .latest { return try await RangeListing(keys, at: 0, on: connection) }
        // etcd has no history, but can answer this.
        if case .revision(let revision) = moment {
            if let listing = try await uncompacted(keys, at: revision, on: connection) { return listing }
            let status: (Inspect.Status, V3.Endpoint)? = try await connection.callAnyIfSupported(
                Inspect.Query.status.path(in: .v3), Inspect.Request())
            guard status != nil else {
                throw CommandError(v3: "revision \(revision) is compacted, and this server has no history")
            }
        }
        let (history, position): (HistoryClient, HistoryPosition) = try await resolve(moment, in: .v3, on: connection)
        if let listing = try await uncompacted(keys, at: position.revision, on: connection) { return listing }
        let now: HistoryPosition = history.now
        try await history.require(after: position.index, upTo: now.index)
        let present: RangeListing = try await RangeListing(keys, at: now.revision, on: connection)
        return RewoundListing(keys, at: position, in: history, estimatedCount: present.estimatedCount) {
            (try await present.page(from: $0), now)
        }
    }

    private func uncompacted(_ keys: KeySelection, at revision: Int64, on connection: InspectClient) async throws
        -> RangeListing?
    {
        // The API takes 0 for the present.
        do { return try await RangeListing(keys, at: max(revision, 1), on: connection) } catch V3.CallError.rejected(
            _, TargetCluster.compactedMessage)
        { return nil }
    }

    private func v2Listing(of keys: KeySelection, at moment: Moment, on connection: InspectClient) async throws
        -> any KeyListing
    {
        let nodes: V2Nodes = try V2Nodes(connection, console: console)
        guard let first = try await nodes.page(of: keys) else {
            guard moment == .latest else {
                throw CommandError(v3: "this server has only the present v2 keys; omit --at")
            }
            return try await nodes.listingThroughAPI(of: keys)
        }
        let (history, past): (HistoryClient, HistoryPosition) = try await resolve(moment, in: .v2, on: connection)
        var unused: (page: ListingPage, position: HistoryPosition)? = moment == .latest ? first : nil
        let listing: RewoundListing = RewoundListing(
            keys, at: unused?.position ?? past, in: history, estimatedCount: nil
        ) { start in
            if let page = unused.take() { return page }
            return try await nodes.furtherPage(of: keys.resuming(at: start))
        }
        listing.nodes = nodes
        listing.isOfPresent = moment == .latest
        return listing
    }

    private func resolve(_ moment: Moment, in space: KeySpace, on connection: InspectClient) async throws -> (
        HistoryClient, HistoryPosition
    ) {
        let history: HistoryClient = try await HistoryClient(connection, space: space, console: console)
        guard !history.isInFuture(moment) else {
            throw CommandError(v3: "--at is in the future; check its date and time zone")
        }
        return (history, moment == .latest ? history.now : try await history.position(at: moment))
    }
}
