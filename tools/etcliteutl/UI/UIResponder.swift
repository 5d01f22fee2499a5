import GoCompat
import HTTPTransport
import History
import HistoryStore
import InspectCtl
import Kubernetes
import NIOCore
import Presentation
import Recovery
import StorageFiles

/// Serves the page of `etcliteutl ui` and its queries. Every route needs the token and a loopback `Host`, and none
/// writes.
///
/// The queries run on the event loop, one at a time: the only client that gets that far is the operator's browser.
final class UIResponder: HTTPResponder {
    private static let files: [String: (type: String, bytes: [UInt8])] = [
        "": ("text/html", PackageResources.page_html), "page.css": ("text/css", PackageResources.page_css),
        "page.js": ("text/javascript", PackageResources.page_js),
    ]

    private static let securityFields: HTTPFieldList = [
        (
            "Content-Security-Policy",
            "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; base-uri 'none'; "
                + "form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'"
        ),
        ("Cache-Control", "no-store"), ("Referrer-Policy", "no-referrer"), ("X-Content-Type-Options", "nosniff"),
        ("Cross-Origin-Resource-Policy", "same-origin"), ("Cross-Origin-Opener-Policy", "same-origin"),
    ]

    private let source: UISource
    /// The start of every valid request target.
    private let root: [UInt8]
    /// Defeats DNS rebinding. Any port is accepted, so that an SSH tunnel works.
    private let policy = BrowserPolicy(origins: [], hosts: ["127.0.0.1", "localhost", "::1"])
    /// The view of a backup or an archive, which is costly to verify. A directory is opened for each request instead,
    /// because a read transaction would make the WAL of its server grow, and a server may start at any time.
    private var keptView: StoreView?
    /// The headers of a directory's closed segments, which each request would otherwise read again.
    private var catalog: SegmentCatalog?
    private lazy var search = AccidentSearch(prefix: source.layout.prefix)

    static func makeToken() -> String { Hex.encoded((0..<16).map { _ in UInt8.random(in: .min ... .max) }) }

    /// - Throws: If the source cannot be read.
    init(source: UISource, token: String) throws(StorageError) {
        self.source = source
        root = Array("/\(token)/".utf8)
        for notice in try openView().notices { Output.note(notice) }
    }

    func respond(to request: HTTPRequest, on exchange: HTTPExchange) {
        func reject(_ status: HTTPStatus, _ message: String) {
            exchange.respond(status, .text, body: ByteBuffer(string: message))
        }
        exchange.setCommonFields(Self.securityFields)
        let target = Array(request.target.utf8)
        guard policy.disallowedHost(in: request) == nil, hasToken(target) else {
            return reject(.forbidden, "forbidden; open the address that etcliteutl ui printed")
        }
        guard request.verb == .get || request.verb == .head else {
            return reject(.methodNotAllowed, "this view is read-only")
        }
        let query = UIQuery(target.dropFirst(root.count))
        if let file = Self.files[query.path] {
            let fields = [("Content-Type", "\(file.type); charset=utf-8")]
            return exchange.respond(.ok, nil, body: ByteBuffer(bytes: file.bytes), fields: fields)
        }
        do {
            guard let result = try result(of: query) else { return reject(.notFound, "not found") }
            exchange.respond(.ok, .json, body: ByteBuffer(string: result.line))
        } catch let error as HistoryError {
            reject(.conflict, StorageError(error).description)
        } catch {
            reject(error is StorageError ? .conflict : .badRequest, "\(error)")
        }
    }

    /// The comparison takes the same time wherever the first difference is.
    private func hasToken(_ target: [UInt8]) -> Bool {
        target.count >= root.count && zip(target, root).reduce(0) { $0 | ($1.0 ^ $1.1) } == 0
    }

    private func openView() throws(StorageError) -> StoreView {
        if let keptView { return keptView }
        let known = catalog.take() ?? SegmentCatalog(directory: DataDirectory(path: source.files.path).history)
        let view = try source.files.view(catalog: known)
        catalog = known
        if view.kind != .directory { keptView = view }
        return view
    }

    /// Nil for an unknown route.
    private func result(of query: UIQuery) throws -> JSONValue? {
        func scope() throws -> UIScope { try UIScope(openView(), of: source, query) }
        switch query.path {
        case "api/reopen":
            if keptView?.kind == .archive { keptView = nil }
            // The directory may have been replaced by one whose files have the same names.
            catalog = nil
            return .null
        case "api/stores": return try KeyQueries(scope: scope()).stores()
        case "api/accidents":
            let scope = try scope()
            let start = query.number("from")
            if start == nil, let progress = try search.advance(in: scope.view) {
                return ["progress": progress]
            }
            return AccidentQueries(scope: scope, search: search).list(from: start)
        case "api/accident":
            return try AccidentQueries(scope: scope(), search: search).objects(
                of: query.number("id"), from: query.number("from"))
        case "api/timeline": return try scope().narrowingChanges { try TimelineQueries(scope: $0).timeline() }
        case "api/moment":
            return try TimelineQueries(scope: scope()).moment(
                isDeletedOnly: query.text("tab") == "deleted", undoesNextEntry: query.text("undo") == "next")
        case "api/seek":
            return try scope().narrowingChanges {
                try TimelineQueries(scope: $0).seek(isEarlier: query.text("step") == "earlier")
            }
        case "api/resolve": return ["index": try scope().index]
        case "api/children": return try KeyQueries(scope: scope()).children(from: query["from"])
        case "api/search": return try TreeListing.search(query["text"] ?? [], in: scope(), from: query["from"])
        case "api/value": return try KeyQueries(scope: scope()).value()
        case "api/space": return try KeyQueries(scope: scope()).usage()
        case "api/history":
            return try scope().narrowingChanges { try ChangeQueries(scope: $0).history(from: query.text("from")) }
        case "api/since":
            return try scope().narrowingChanges { try ChangeQueries(scope: $0).differences(from: query["from"]) }
        case "api/deleted":
            return try scope().narrowingChanges { try ChangeQueries(scope: $0).deletedKeys(from: query["from"]) }
        default: return nil
        }
    }
}
