import FoundationEssentials
import GoCompat
import History
import HistoryStore
import InspectCtl
import Kubernetes
import MVCC
import OperatorText
import Presentation
import Recovery

/// The path and the parameters of a request from the page. Values are percent-encoded bytes.
struct UIQuery {
    let path: String
    private var parameters: [String: [UInt8]] = [:]

    init(_ target: ArraySlice<UInt8>) {
        let path = target.prefix { $0 != UInt8(ascii: "?") }
        self.path = String(decoding: path, as: UTF8.self)
        for pair in target.dropFirst(path.count + 1).split(separator: UInt8(ascii: "&")) {
            let name = pair.prefix { $0 != UInt8(ascii: "=") }
            parameters[String(decoding: name, as: UTF8.self)] = GoText.percentDecoded(pair.dropFirst(name.count + 1))
        }
    }

    subscript(name: String) -> [UInt8]? { parameters[name] }

    func text(_ name: String) -> String? { parameters[name].map { String(decoding: $0, as: UTF8.self) } }

    func number(_ name: String) -> UInt64? { text(name).flatMap { UInt64($0) } }

    /// The form in which the page passes a key back.
    static func encode(_ key: [UInt8]) -> JSONValue {
        JSONValue(
            GoText.percentEncoded(key) { (0x61...0x7a).contains($0 | 0x20) || "0123456789/-_.:".utf8.contains($0) })
    }
}

/// The arguments of `etcliteutl ui`.
struct UISource {
    let files: FileSource
    let layout: ObjectLayout
}

/// The store, the key or prefix, and the moment that a request from the page is about.
struct UIScope {
    static let slash = UInt8(ascii: "/")

    let view: StoreView
    let source: UISource
    let space: KeySpace
    /// Nil unless the page shows the v3 keys as Kubernetes objects.
    let layout: ObjectLayout?
    let options: KubernetesObject.Options
    /// A key, or a prefix. The prefix of a v2 directory ends with a slash, except for the root.
    let name: [UInt8]
    let isPrefix: Bool
    /// An index of `changes`.
    let index: UInt64
    /// The retained window that contains `index`.
    let window: ClosedRange<UInt64>
    /// The prefixes of heartbeats and events, while the page folds them away.
    private let hiddenPrefixes: [[UInt8]]

    /// The moment is an index in `at`, a WHEN in `when`, or else the latest one.
    init(_ view: StoreView, of source: UISource, _ query: UIQuery) throws {
        let space: KeySpace = query.text("api") == "v2" ? .v2 : .v3
        let now = Int64(Date().timeIntervalSince1970 * 1000) * 1_000_000
        let moment = try query.text("when").map { try Moment(parsing: $0, now: now) }
        let index = try query.number("at") ?? view.index(at: moment, in: space)
        let windows = view.changes.windows
        let last = view.lastIndex
        if index > last { throw HistoryError.notYet(try view.current()) }
        guard let window = windows.first(where: { $0.contains(index) }) else { throw HistoryError.notRetained(windows) }
        self.view = view
        self.space = space
        self.index = index
        self.window = window.start.index...min(window.end.index, last)
        let name = query["key"] ?? query["prefix"] ?? []
        self.name = name
        isPrefix = query["key"] == nil
        self.source = source
        let layout = query.text("api") == "kubernetes" ? source.layout : nil
        self.layout = layout
        options = KubernetesObject.Options(showsSecrets: query.text("secrets") == "shown")
        let noisy = query.text("heartbeats") == "shown" ? [] : layout?.noisyPrefixes ?? []
        hiddenPrefixes = noisy.filter { !name.starts(with: $0) }
    }

    var changes: RecordedHistory { view.changes }

    var keys: KeySelection {
        if let layout, namespace != nil { return layout.allKeys }
        guard isPrefix else { return KeySelection(space, KeyRange(name)) }
        return space == .v3
            ? KeySelection(.v3, prefix: name) : KeySelection(subtree: name.last == Self.slash ? name.dropLast() : name)
    }

    /// The selected namespace; empty for the objects that have none.
    var namespace: String? { isPrefix ? layout?.namespace(ofSelector: name) : nil }

    /// The selected object, which may be a namespace.
    var object: ObjectKey? {
        guard isPrefix else { return layout?.object(name) }
        return namespace.flatMap { $0.isEmpty ? nil : ObjectLayout.key(ofNamespace: $0) }
    }

    /// The rows above the selected object or kind in the view by namespace, outermost first.
    var parents: [[UInt8]] {
        // A kind has the namespace of any object in it.
        guard let layout, namespace == nil, let object = layout.object(isPrefix ? name + Array("any".utf8) : name)
        else {
            return []
        }
        return [layout.selector(ofNamespace: object.namespace)]
            + (isPrefix ? [] : [Array(ObjectLayout.directory(of: name))])
    }

    func hides(_ key: [UInt8]) -> Bool { hiddenPrefixes.contains { key.starts(with: $0) } }

    func folds(_ difference: KeyDifference) -> Bool {
        !hiddenPrefixes.isEmpty && layout?.isNodeHeartbeat(difference) == true
    }

    /// Runs a query of changes without those of other namespaces and of hidden keys, whose values are then never read.
    /// `body` must not read states, which are derived from the changes.
    func narrowingChanges(_ body: (UIScope) throws -> JSONValue) rethrows -> JSONValue {
        let isMember = namespace.flatMap { layout?.membership(inNamespace: $0) }
        if layout != nil { view.changes.isVisible = { !hides($0) && (isMember?($0) ?? true) } }
        defer { view.changes.isVisible = nil }
        return try body(self)
    }

    /// Nil if the window has no change of the key up to `end`.
    func lastChange(of key: [UInt8], upTo end: UInt64) throws(HistoryError) -> KeyChange? {
        try changes.differences(
            of: KeySelection(space, KeyRange(key)), after: window.lowerBound, upTo: end, limit: PageLimit()
        )
        .differences.first?.last
    }

    /// Names an index and its revision.
    func describe(index: UInt64, revision: Int64) -> String { "index \(index) · @\(revision)" }

    /// The fields of a key or prefix that the page can select.
    ///
    /// - Parameter start: The number of leading bytes that the label omits.
    static func item(_ name: [UInt8], isPrefix: Bool, labelledFrom start: Int = 0) -> JSONValue {
        let label = start < name.count ? KeyFormat.format(Array(name[start...])) : "(this name)"
        return item(name, isPrefix: isPrefix, label: label)
    }

    static func item(_ name: [UInt8], isPrefix: Bool, label: String) -> JSONValue {
        let shown = SafeText.escaped(SafeText.shortened(label, to: 500).utf8)
        return ["id": UIQuery.encode(name), "label": shown, "isPrefix": isPrefix]
    }

    /// The same for a key that is listed outside its place in the tree.
    func item(_ key: [UInt8], isDirectory: Bool) -> JSONValue {
        guard let object = layout?.object(key) else {
            return Self.item(key + (isDirectory ? [Self.slash] : []), isPrefix: isDirectory)
        }
        return Self.item(key, isPrefix: false, label: "\(object.qualifiedResource) \(object.qualifiedName)")
    }

    static func page(_ items: [JSONValue], next: JSONValue?) -> JSONValue {
        ["items": items, "next": next]
    }
}
