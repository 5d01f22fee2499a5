import GoCompat
import History
import Kubernetes
import OperatorText
import Presentation
import Recovery

/// The page's queries about the keys that exist at one moment.
struct KeyQueries {
    private static let limit = PageLimit(items: 200, bytes: 1 << 20)

    let scope: UIScope

    /// Tells for each of the page's three views whether it has anything to show.
    func stores() throws(HistoryError) -> JSONValue {
        [
            "kubernetes": try scope.view.hasKeys(scope.source.layout.namespaceKeys, at: scope.index),
            "v3": try scope.view.hasKeys(KeySelection(.v3, prefix: []), at: scope.index),
            "v2": try scope.view.hasKeys(KeySelection(.v2, prefix: []), at: scope.index),
        ]
    }

    /// One level of the tree. The keys below a child are skipped, not read.
    func children(from start: [UInt8]?) throws(HistoryError) -> JSONValue {
        if let layout = scope.layout { return try TreeListing.objects(in: scope, layout, from: start) }
        var items: [JSONValue] = []
        var bytes = 0
        var next: [UInt8]?
        /// Returns false if the page is full, so that `name` starts the next one. `state` is nil for a prefix.
        func add(_ name: [UInt8], _ state: KeyState?) -> Bool {
            guard items.count < Self.limit.items, bytes < Self.limit.bytes else {
                next = name
                return false
            }
            let shown = state?.isDirectory == true ? name + [UIScope.slash] : name
            items.append(UIScope.item(shown, isPrefix: state?.isDirectory ?? true, labelledFrom: scope.name.count))
            bytes += name.count
            return true
        }
        let keys = KeySelection(scope.space, prefix: scope.name).resuming(at: start ?? [])
        try scope.view.scan(keys, at: scope.index, withValues: false) { key, state in
            // As in `du`, a slash directly after the prefix ends no component.
            guard let slash = key.dropFirst(scope.name.count + 1).firstIndex(of: UIScope.slash) else {
                return add(key, state) ? .next : .stop
            }
            // A v2 directory has been listed under its own key.
            if scope.space == .v3, !add(Array(key[...slash]), nil) { return .stop }
            return .skip(to: key[..<slash] + [UIScope.slash + 1])
        }
        return UIScope.page(items, next: next.map(UIQuery.encode))
    }

    /// The value at the moment, or the last one of a key that was deleted before.
    func value() throws(HistoryError) -> JSONValue {
        let present = try scope.view.state(of: scope.name, in: scope.space, at: scope.index)
        let removal = present == nil ? try scope.lastChange(of: scope.name, upTo: scope.index) : nil
        guard let state = present ?? removal?.before else {
            return ["facts": "The key does not exist at this point in time."]
        }
        let display = ValueDisplay(state.value, of: scope.name, modRevision: state.modified, options: scope.options)
        let warning = removal.map {
            "Deleted at \(TimeText.seconds($0.time)) by \($0.author). This was its last value."
        }
        let facts: [String?] = [
            state.isDirectory ? "directory" : display.object?.summary ?? display.format.rawValue,
            GoFormat.size(Int64(state.value.count)), "created @\(state.created)", "modified @\(state.modified)",
            scope.space == .v3 ? "version \(state.version)" : nil,
            state.lease == 0 ? nil : "lease " + GoFormat.lease(state.lease),
            state.expirationTime.map { "expires " + TimeText.seconds($0) },
        ]
        return ["facts": facts.compactMap { $0 }.joined(separator: " · "), "text": display.text, "warning": warning]
    }

    func usage() throws(HistoryError) -> JSONValue {
        let report = try scope.view.usage(
            of: scope.keys, at: scope.index, PrefixUsage(prefix: scope.name, maxGroups: Self.limit.items),
            withOldRevisions: scope.index == scope.view.lastIndex)
        func row(_ item: JSONValue, _ amount: UsageReport.Amount) -> JSONValue {
            let old = amount.oldBytes > 0 ? ", and \(GoFormat.size(amount.oldBytes)) in old revisions" : ""
            return item.adding([
                "keys": amount.keys, "bytes": Int64(clamping: amount.allBytes),
                "size": GoFormat.size(amount.bytes) + old,
            ])
        }
        var groups = report.groups.map {
            row(
                UIScope.item($0.prefix, isPrefix: $0.prefix.last == UIScope.slash && $0.prefix != scope.name), $0.amount
            )
        }
        if report.other.keys > 0 { groups.append(row(["label": "(other)"], report.other)) }
        let total =
            "Keys at this point in time: \(report.total.keys). With their values they take \(GoFormat.size(report.total.bytes))."
        return ["groups": groups, "total": total]
    }
}
