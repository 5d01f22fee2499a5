import Ctl
import History
import MVCC
import Presentation

/// The keys of a cluster at one position of its history: pages of later states, with the changes since then undone.
final class RewoundListing: KeyListing {
    typealias Read = (_ start: [UInt8]) async throws -> (page: ListingPage, position: HistoryPosition)

    let keys: KeySelection
    var estimatedCount: UInt64?
    /// For v2.
    var nodes: V2Nodes?
    var isOfPresent: Bool = false
    private let past: HistoryPosition
    private let history: HistoryClient
    private let read: Read
    /// What is left of the last page of a later state, because its changes have taken several pages.
    private var unfinished: (found: ArraySlice<ListedKey>, end: [UInt8]?, position: HistoryPosition)?
    private var next: [UInt8]?

    var revision: Int64 { past.revision(of: keys.space) }

    init(_ keys: KeySelection, at position: HistoryPosition, in history: HistoryClient, read: @escaping Read) {
        self.keys = keys
        past = position
        self.history = history
        self.read = read
        next = keys.range.start
    }

    func omits(_ key: [UInt8]) async throws -> Bool { try await nodes?.hides(key) ?? false }

    func requireUnfiltered() async throws {
        guard !history.omitsHidden else { throw PermissionCheck.hiddenKeysError }
        try await nodes?.requirePermission(forSubtree: keys.range.start)
    }

    func ancestor(_ path: [UInt8]) async throws -> KeyState? {
        var node: KeySelection = KeySelection(subtree: path)
        // As a range, because the request for a single key fails without permission.
        node.range.end = .before(path + [0])
        guard let later = try await nodes?.page(of: node, limit: 1) else { return nil }
        // A dump of the present must also work without a history.
        var state: KeyState? = isOfPresent ? later.page.found.first?.state : nil
        if state == nil {
            state = try await RewoundListing(node, at: past, in: history) { _ in later }.nextPage()?.found.first?.state
        }
        guard nodes?.permissionCheck.omitsExpiry != true, !history.permissionCheck.omitsExpiry else {
            throw CommandError(
                v3:
                    "the directory \(KeyFormat.format(path)) has a TTL that you may not read, so a load would make these keys permanent; use a user who may read it"
            )
        }
        return state
    }

    func nextPage() async throws -> ListingPage? {
        guard let start = next else { return nil }
        if unfinished == nil {
            let (page, position): (ListingPage, HistoryPosition) = try await read(start)
            unfinished = (page.found[...], page.next, position)
        }
        guard case (var rest, let end, let later)? = unfinished.take() else { return nil }
        var changed: DifferencePage = DifferencePage()
        if later.revision(of: keys.space) != revision {
            guard later.index > past.index else { throw HistoryError.notYet(later) }
            if history.now.index < later.index { try await history.refresh() }
            var range: KeySelection = keys.resuming(at: start)
            if let end { range.range.end = .before(end) }
            changed = try await history.differences(of: range, after: past.index, upTo: later.index)
        }
        var found: [ListedKey] = []
        func keep(before end: [UInt8]?) {
            while let first = rest.first, end.map({ first.key.compareBytes(to: $0) < 0 }) ?? true {
                found.append(rest.removeFirst())
            }
        }
        for difference in changed.differences {
            keep(before: difference.key)
            if rest.first?.key == difference.key { rest.removeFirst() }
            if let state = difference.before { found.append((difference.key, state)) }
        }
        keep(before: changed.next)
        if changed.next != nil { unfinished = (rest, end, later) }
        next = changed.next ?? end
        return (found, next)
    }
}
