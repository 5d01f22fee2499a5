import GoCompat
import History
import HistoryStore
import Kubernetes
import MVCC
import Presentation
import Recovery

/// One page of a list in the tree that has deleted keys too: a search, or a level of the view by namespace and kind.
///
/// A row stands for the keys that begin with its name. It is marked as deleted if the window removed one of them up to
/// the moment, and none exists at the moment.
struct TreeListing {
    private static let limit = PageLimit(items: 200, bytes: 1 << 20)
    /// A page ends after this many existing keys, even if it is empty.
    private static let maxScannedKeys = 500_000

    private let start: [UInt8]
    /// In ascending order, each with one of its keys.
    private var rows: [(name: [UInt8], key: [UInt8], state: KeyState?)] = []
    private var bytes = 0
    private var next: [UInt8]?

    /// The keys that contain `text`.
    static func search(_ text: [UInt8], in scope: UIScope, from start: [UInt8]?) throws(HistoryError) -> JSONValue {
        let listing = try TreeListing(KeySelection(scope.space, prefix: []), in: scope, from: start) { key in
            (key.contains(text) && !scope.hides(key) ? key : nil, .next)
        }
        return listing.page { key, state in scope.item(key, isDirectory: state?.isDirectory == true) }
    }

    /// The namespaces, the kinds in a namespace, or the objects of a kind.
    static func objects(in scope: UIScope, _ layout: ObjectLayout, from start: [UInt8]?) throws(HistoryError)
        -> JSONValue
    {
        if let namespace = scope.namespace {
            let listing = try TreeListing(layout.allKeys, in: scope, from: start) {
                kind(of: $0, in: namespace, layout)
            }
            return listing.page { key, _ in
                let label = layout.object(key)?.qualifiedResource ?? ""
                return UIScope.item(Array(ObjectLayout.directory(of: key)), isPrefix: true, label: label)
            }
        }
        let isTop = scope.name.isEmpty
        let listing = try TreeListing(isTop ? layout.namespaceKeys : scope.keys, in: scope, from: start) { key in
            (layout.object(key) == nil ? nil : key, .next)
        }
        let cluster = UIScope.item(layout.selector(ofNamespace: ""), isPrefix: true, label: "(no namespace)")
        return listing.page(after: isTop && start == nil ? [cluster] : []) { key, _ in
            let name = layout.object(key)?.name ?? ""
            return UIScope.item(isTop ? layout.selector(ofNamespace: name) : key, isPrefix: isTop, label: name)
        }
    }

    /// Skips so that a scan reads at most two keys of each resource.
    private static func kind(of key: [UInt8], in namespace: String, _ layout: ObjectLayout) -> ([UInt8]?, ScanStep) {
        guard let object = layout.object(key) else { return (nil, .next) }
        let resource = layout.bytes(ObjectKey(group: object.group, resource: object.resource, name: ""))
        guard key.starts(with: resource) else { return (nil, .next) }
        let wanted = namespace.isEmpty ? resource : resource + Array(namespace.utf8) + [UIScope.slash]
        let target = key.compareBytes(to: wanted) < 0 ? wanted : Array(resource.dropLast()) + [UIScope.slash + 1]
        return (object.namespace == namespace ? wanted : nil, .skip(to: target))
    }

    /// - Parameter classify: Returns the name of a key's row, if it has one, and how a scan continues after that key.
    private init(
        _ keys: KeySelection, in scope: UIScope, from start: [UInt8]?, classify: ([UInt8]) -> ([UInt8]?, ScanStep)
    )
        throws(HistoryError)
    {
        self.start = start ?? []
        var keys = keys.resuming(at: start ?? [])
        var scanned = 0
        try scope.view.scan(keys, at: scope.index, withValues: false) { key, state in
            let (name, step) = classify(key)
            scanned += 1
            if scanned > Self.maxScannedKeys { next = name ?? key } else if let name { add(name, key: key, state) }
            return next == nil ? step : .stop
        }
        if let next { keys.range.end = .before(next) }
        try scope.view.visitRemovedKeys(of: keys, after: scope.window.lowerBound, upTo: scope.index) { key in
            if let name = classify(key).0 { add(name, key: key, nil) }
        }
    }

    /// Keeps the first names, in whatever order they arrive.
    private mutating func add(_ name: [UInt8], key: [UInt8], _ state: KeyState?) {
        guard name.compareBytes(to: start) >= 0, next.map({ name.compareBytes(to: $0) < 0 }) ?? true else { return }
        let position = rows.firstIndex { $0.name.compareBytes(to: name) >= 0 } ?? rows.count
        guard position == rows.count || rows[position].name != name else { return }
        rows.insert((name, key, state), at: position)
        bytes += key.count
        while rows.count > Self.limit.items || rows.count > 1 && bytes > Self.limit.bytes {
            let last = rows.removeLast()
            bytes = bytes - last.key.count
            next = last.name
        }
    }

    private func page(after first: [JSONValue] = [], _ item: ([UInt8], KeyState?) -> JSONValue) -> JSONValue {
        let items = rows.map { item($0.key, $0.state).adding(["status": $0.state == nil ? "deleted" : nil]) }
        return UIScope.page(first + items, next: next.map(UIQuery.encode))
    }
}
