import Ctl
import GoCompat
import HTTPTransport
import History
import InspectProto
import MVCC
import OperatorText
import Presentation

/// Reads the v2 nodes of a cluster: exactly from etclite, and otherwise as far as the v2 API shows them.
package final class V2Nodes {
    /// All nodes of one response.
    private final class Tree: KeyListing {
        let keys: KeySelection
        let revision: Int64
        let estimatedCount: UInt64?
        private var unread: ListingPage?
        private let source: V2Nodes

        init(_ keys: KeySelection, revision: Int64, nodes: [ListedKey], of source: V2Nodes) {
            self.source = source
            self.keys = keys
            self.revision = revision
            estimatedCount = UInt64(nodes.count)
            unread = (nodes.sorted { $0.key.compareBytes(to: $1.key) < 0 }, nil)
        }

        func nextPage() -> ListingPage? { unread.take() }

        func omits(_ key: [UInt8]) -> Bool { key.dropFirst(keys.range.start.count).contains("/_".utf8) }

        func ancestor(_ path: [UInt8]) async throws -> KeyState? {
            try await source.lookUp(path + "/".utf8).node.map(V2Nodes.state)
        }
    }

    static let unauthorized: Int = 110

    private let connection: InspectClient
    private let console: Console
    package let api: V2Client
    private var hasRoute: Bool = true
    private(set) var permissionCheck: PermissionCheck = PermissionCheck()
    /// Whether a page so far may have left out nodes that the user may not list.
    package var isFiltered: Bool { permissionCheck.isFiltered }

    package init(_ connection: InspectClient, console: Console) throws {
        self.connection = connection
        self.console = console
        api = try V2Client(connection, console: console)
    }

    /// Returns nil if the server lacks the route for this.
    package func pageIfSupported(of keys: KeySelection, limit: Int? = nil) async throws -> (
        page: ListingPage, position: HistoryPosition
    )? {
        guard hasRoute else { return nil }
        var request: Inspect.Request = Inspect.Request(keys)
        request.limit = limit
        guard
            let (response, endpoint): (Inspect.Keys, V3.Endpoint) = try await connection.callAnyIfSupported(
                Inspect.Query.keys.path(in: .v2), request)
        else {
            hasRoute = false
            return nil
        }
        guard let page = response.page else { throw endpoint.malformedPage }
        if let next = page.next, next.compareBytes(to: keys.range.start) <= 0 {
            throw endpoint.noProgress
        }
        try permissionCheck.notePage(of: keys, response.permissions)
        let found: [ListedKey] = page.differences.compactMap { node in
            node.after.map { (node.key, $0) }
        }
        return ((found, page.next), response.position)
    }

    /// For a listing that `pageIfSupported` has begun.
    package func page(of keys: KeySelection, limit: Int? = nil) async throws -> (
        page: ListingPage, position: HistoryPosition
    ) {
        if let page = try await pageIfSupported(of: keys, limit: limit) { return page }
        throw CommandError(v3: "another endpoint has answered, which cannot list v2 keys in pages; name only one")
    }

    func hasAny(_ keys: KeySelection) async throws -> Bool {
        if let page = try await pageIfSupported(of: keys, limit: 1)?.page {
            return !page.found.isEmpty || page.next != nil || permissionCheck.omitsHidden
        }
        let node: KeyNode? = try V2Client.result(
            of: await api.response(to: ClusterRequest("GET", key: keys.range.start, query: [:])))?.node
        return keys.range.start.isEmpty ? node?.nodes?.isEmpty == false : node != nil
    }

    /// Reads the whole tree with one request, which alone shows one index.
    package func listingThroughAPI(of keys: KeySelection) async throws -> any KeyListing {
        console.errorLine(
            "note: hidden keys, whose names begin with _, are left out, because this server does not list them")
        // Without the slash, etcd does not accept a permission for `/directory/*`.
        let path: [UInt8] = keys.range.start + [UInt8(ascii: "/")]
        let (node, response): (KeyNode?, HTTPClientResponse) = try await api.get(path, isRecursive: true)
        guard !Self.hasReplacedBytes(response.body) else {
            throw CommandError(
                v3:
                    "a v2 key or value is not UTF-8, and this server's v2 API replaces such bytes; stop the server, and read "
                    + "the directory that `etcliteutl restore` makes from its data directory")
        }
        var nodes: [ListedKey] = []
        var pending: [KeyNode] = node.map { [$0] } ?? []
        while let next = pending.popLast() {
            if next.key.utf8.count > 1 { nodes.append((Array(next.key.utf8), Self.state(of: next))) }
            pending += next.nodes ?? []
        }
        return Tree(keys, revision: V2Client.index(of: response), nodes: nodes, of: self)
    }

    /// Those of the nodes that exist.
    ///
    /// - Parameter paths: In byte order.
    package func states(of paths: [[UInt8]]) async throws -> [[UInt8]: KeyState] {
        var states: [[UInt8]: KeyState] = [:]
        let wanted: Set<[UInt8]> = Set(paths)
        var rest: ArraySlice<[UInt8]> = paths[...]
        while let first = rest.first, let last = rest.last {
            let span: KeySelection = KeySelection(.v2, KeyRange(first, .before(last + [0])))
            guard let page = try await pageIfSupported(of: span, limit: rest.count)?.page else { break }
            for (key, state) in page.found where wanted.contains(key) { states[key] = state }
            rest = page.next.map { next in rest.drop { $0.compareBytes(to: next) < 0 } } ?? []
        }
        for path in isFiltered ? paths.filter({ states[$0] == nil }) : Array(rest) {
            let (node, response): (KeyNode?, HTTPClientResponse) = try await api.get(path)
            states[path] = node.map(Self.state)
            // An inexact value must not pass for the one in the file.
            if Self.hasReplacedBytes(response.body), states[path]?.value.contains("\u{fffd}".utf8) == true {
                states[path]?.value.append(0xff)
            }
        }
        return states
    }

    /// Whether a node that the pages lack exists all the same. Throws if the user may not find out, so that a comparison
    /// does not pass for lack of permission.
    package func hides(_ path: [UInt8]) async throws -> Bool {
        guard isFiltered else { return false }
        let (node, isPermitted): (KeyNode?, Bool) = try await lookUp(path)
        guard isPermitted else { throw Self.denial(of: path) }
        return node != nil
    }

    /// Throws unless the user may read the node, if it is a file, or else all nodes below it.
    ///
    /// - Parameter pages: The check of the pages that have been read, unless they came from this object.
    package func requirePermission(forSubtree path: [UInt8], in pages: PermissionCheck? = nil) async throws {
        let pages: PermissionCheck = pages ?? permissionCheck
        guard pages.isFiltered else { return }
        guard !pages.omitsHidden else { throw PermissionCheck.hiddenKeysError }
        let descendants: KeyRange = KeySelection(.v2, prefix: path + "/".utf8).range
        // Only a pattern for the whole directory matches this name.
        if !pages.hasLacked(descendants), try await lookUp(path + "/*".utf8).isPermitted { return }
        let (node, isPermitted): (KeyNode?, Bool) = try await lookUp(path)
        guard isPermitted, !pages.hasLacked(KeyRange(path)), node?.isDirectory != true else {
            throw Self.denial(of: path + "/".utf8)
        }
    }

    private func lookUp(_ path: [UInt8]) async throws -> (node: KeyNode?, isPermitted: Bool) {
        do { return (try await api.get(path).node, true) } catch UnexpectedResponse.etcdError(
            Self.unauthorized, _, _, _)
        {
            return (nil, false)
        }
    }

    private static func denial(of path: [UInt8]) -> CommandError {
        CommandError(v3: "you may not read \(KeyFormat.format(path)); name a directory that you may read")
    }

    /// The present v2 index.
    ///
    /// - Parameter path: A node that the user may read. It need not exist.
    package func index(reading path: [UInt8]) async throws -> Int64 {
        V2Client.index(of: try await api.get(path).response)
    }

    private static func state(of node: KeyNode) -> KeyState {
        KeyState(
            value: Array(node.value.utf8), created: Int64(clamping: node.createdIndex),
            modified: Int64(clamping: node.modifiedIndex), isDirectory: node.isDirectory,
            expiration: node.expiration.map { RFC3339.nanoseconds(parsing: $0) ?? .max })
    }

    /// Go's encoder writes the escape `\ufffd` for an invalid byte, and a real U+FFFD as it is.
    private static func hasReplacedBytes(_ json: [UInt8]) -> Bool {
        var rest: ArraySlice<UInt8> = json[...]
        while let backslash = rest.firstIndex(of: UInt8(ascii: "\\")) {
            if rest[backslash...].starts(with: #"\ufffd"#.utf8) { return true }
            rest = rest[backslash...].dropFirst(2)
        }
        return false
    }
}
