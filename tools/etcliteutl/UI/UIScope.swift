import FoundationEssentials
import GoCompat
import History
import MVCC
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
            parameters[String(decoding: name, as: UTF8.self)] = Self.decode(pair.dropFirst(name.count + 1))
        }
    }

    subscript(name: String) -> [UInt8]? { parameters[name] }

    func text(_ name: String) -> String? { parameters[name].map { String(decoding: $0, as: UTF8.self) } }

    /// The form in which the page passes a key back.
    static func encode(_ key: [UInt8]) -> JSONValue {
        JSONValue(GoText.percentEncoded(key) { (0x61...0x7a).contains($0 | 0x20) || "0123456789/-_.:".utf8.contains($0) })
    }

    private static func decode(_ text: ArraySlice<UInt8>) -> [UInt8] {
        var (rest, bytes) = (text, [UInt8]())
        while let byte = rest.popFirst() {
            let escaped = byte == UInt8(ascii: "%") ? Hex.decoded(rest.prefix(2))?.first : nil
            bytes.append(escaped ?? byte)
            if escaped != nil { rest.removeFirst(2) }
        }
        return bytes
    }
}

/// The store, the key or prefix, and the moment that a request from the page is about.
struct UIScope {
    static let slash = UInt8(ascii: "/")

    let view: StoreView
    let space: KeySpace
    /// A key, or a prefix. The prefix of a v2 directory ends with a slash, except for the root.
    let name: [UInt8]
    let isPrefix: Bool
    /// An index of `changes`.
    let index: UInt64
    /// The retained window that contains `index`.
    let window: ClosedRange<UInt64>

    /// The moment is an index in `at`, a WHEN in `when`, or else the latest one.
    init(_ view: StoreView, _ query: UIQuery) throws {
        let space: KeySpace = query.text("api") == "v2" ? .v2 : .v3
        let now = Int64(Date().timeIntervalSince1970 * 1000) * 1_000_000
        let moment = try query.text("when").map { try Moment(parsing: $0, now: now) }
        let index = try query.text("at").flatMap { UInt64($0) } ?? view.index(at: moment, in: space)
        let (windows, last) = (view.changes.windows, view.lastIndex)
        if index > last { throw HistoryError.notYet(try view.current()) }
        guard let window = windows.first(where: { $0.contains(index) }) else { throw HistoryError.notRetained(windows) }
        (self.view, self.space, self.index, self.window) = (view, space, index, window.start.index...min(window.end.index, last))
        (name, isPrefix) = (query["key"] ?? query["prefix"] ?? [], query["key"] == nil)
    }

    var changes: any ChangeSource { view.changes }

    var keys: KeySelection {
        guard isPrefix else { return KeySelection(space, KeyRange(name)) }
        return space == .v3
            ? KeySelection(.v3, prefix: name) : KeySelection(subtree: name.last == Self.slash ? name.dropLast() : name)
    }

    /// Names an index and its revision.
    func describe(index: UInt64, revision: Int64) -> String { "index \(index) · @\(revision)" }

    /// The fields of a key or prefix that the page can select.
    ///
    /// - Parameter start: The number of leading bytes that the label omits.
    static func item(_ name: [UInt8], isPrefix: Bool, labelledFrom start: Int = 0) -> [JSONField] {
        let label = start < name.count ? KeyFormat.format(Array(name[start...])) : "(this name)"
        return [
            ("id", UIQuery.encode(name)), ("label", JSONValue(SafeText.shortened(label, to: 500))), ("isPrefix", .bool(isPrefix)),
        ]
    }

    static func page(_ items: [JSONValue], next: JSONValue?) -> JSONValue {
        JSONValue(fields: [("items", .array(items)), ("next", next)])
    }
}
