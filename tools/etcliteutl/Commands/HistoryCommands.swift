import ArgumentParser
import History
import MVCC
import Presentation
import Recovery

private let storeChoice = "Without --v2 or --v3, reads the store that has matching keys, and v3 if both have."

struct HistoryCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "history", abstract: "Show who changed a key, when, and from which value to which.",
        discussion: "Prints the changes oldest first; with --json, one object per line. \(storeChoice)")

    @OptionGroup var target: KeySource
    @OptionGroup var common: CommonOptions

    @Argument(help: "The key, or with --prefix the start of the keys.")
    var key: String

    @Flag(help: "Show all keys that begin with the given one.")
    var prefix = false

    @Option(help: Moment.help("Show the changes after this moment, instead of all that are retained"), transform: Moment.option)
    var since: Moment?

    @Option(help: Moment.help("Show the changes up to this moment"), transform: Moment.option)
    var until: Moment?

    @Option(help: ArgumentHelp("Stop after this many changes; 0 shows all.", valueName: "count"))
    var limit: UInt = 0

    func run() throws {
        try target.read(common) { view in
            let keys = selection(target.space { view.mentions(selection($0)) })
            var remaining = limit == 0 ? UInt.max : limit
            for (start, end) in try ranges(in: view, keys.space) where remaining > 0 {
                try view.changes(in: keys.space).visitChanges(of: keys, after: start, upTo: end) { change in
                    let change = view.printable(change)
                    Output.print(common.json ? change.json.line : change.text)
                    remaining -= 1
                    return remaining > 0
                }
            }
        }
    }

    private func selection(_ space: KeySpace) -> KeySelection {
        prefix ? KeySelection(space, prefix: space.prefix(key)) : KeySelection(space, KeyRange(space.key(key)))
    }

    /// The one range that `--since` starts, or else every window. A note then says what is not retained.
    private func ranges(in view: StoreView, _ space: KeySpace) throws -> [(start: UInt64, end: UInt64)] {
        var end = view.lastIndex(in: space)
        if let until { end = try view.index(at: until, in: space) }
        if let since { return [try ordered(view.index(at: since, in: space), end, "--since", "--until")] }
        let windows = view.changes(in: space).windows.filter { $0.start.index <= end }
        if !view.hasLogIndexes, let start = windows.first?.start.index, start > (space == .v3 ? 1 : 0) {
            Output.standardError("note: this backup has only the changes after @\(start)")
        } else if view.hasLogIndexes, windows.count > 1 || windows.first?.start.index != 0 {
            Output.standardError("note: the retained history is only \(windows.text)")
        }
        return windows.map { ($0.start.index, min(end, $0.end.index)) }
    }
}

struct DiffCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "diff", abstract: "Show the keys that differ between two moments.",
        discussion: "Prints the keys in byte order; with --json, one object per line. \(storeChoice)")

    @OptionGroup var target: KeySource
    @OptionGroup var common: CommonOptions

    @Argument(help: "The start of the keys to compare (default: all keys).")
    var prefix: String?

    @Option(help: Moment.help("The earlier moment"), transform: Moment.option)
    var from: Moment

    @Option(help: Moment.help("The later moment, instead of the present"), transform: Moment.option)
    var to: Moment?

    /// Large, because each page scans the segments that have no key index yet.
    private static let pageLimit = PageLimit(items: 20_000, bytes: 32 << 20)

    func run() throws {
        try target.read(common) { view in
            func selection(_ space: KeySpace) -> KeySelection { KeySelection(space, prefix: space.prefix(prefix ?? "")) }
            let space = target.space { view.mentions(selection($0)) }
            let (start, end) = try ordered(view.index(at: from, in: space), view.index(at: to, in: space), "--from", "--to")
            var remaining: KeySelection? = selection(space)
            while let keys = remaining {
                let page = try view.changes(in: space).differences(of: keys, after: start, upTo: end, limit: Self.pageLimit)
                for var difference in page.differences where !difference.isUnchanged {
                    difference.last = view.printable(difference.last)
                    Output.print(common.json ? difference.json.line : difference.text)
                }
                remaining = page.next.map(keys.resuming)
            }
        }
    }
}

struct UsageCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "du", abstract: "Show the keys and bytes below a prefix, largest group first.",
        discussion: "Counts the bytes of the keys and their values, without earlier revisions. \(storeChoice)")

    @OptionGroup var target: KeySource
    @OptionGroup var common: CommonOptions

    @Argument(help: "The start of the keys to count (default: all keys).")
    var prefix: String?

    @Option(help: Moment.help("Count the keys as they were at this moment"), transform: Moment.option)
    var at: Moment?

    @Option(help: ArgumentHelp("The number of path components after the prefix that name a group.", valueName: "count"))
    var depth: UInt8 = 1

    func run() throws {
        try target.read(common) { view in
            let listing = KeyListing(view, at: at)
            let space = target.space { space in
                (try? listing.hasKeys(prefix: space.prefix(prefix ?? ""), in: space))
                    ?? view.mentions(KeySelection(space, prefix: space.prefix(prefix ?? "")))
            }
            let (start, progress) = (space.prefix(prefix ?? ""), common.progressReporter())
            var (usage, count) = (PrefixUsage(prefix: start, depth: Int(depth)), UInt64(0))
            try listing.scan(KeySelection(space, prefix: start)) { key, state in
                if !state.isDirectory { usage.add(key: key, valueBytes: state.value.count) }
                count += 1
                if count % 10_000 == 0 { progress("counting keys", count, nil) }
                return .next
            }
            Output.print(common.json ? usage.report.json.line : usage.report.text)
        }
    }
}

private func ordered(_ start: UInt64, _ end: UInt64, _ first: String, _ second: String) throws -> (start: UInt64, end: UInt64) {
    guard start <= end else { throw RecoveryError.rejected("\(first) is later than \(second); exchange them") }
    return (start, end)
}

extension StoreView {
    /// Whether a selected key exists or has a retained change. Errors are left for the query itself to report.
    fileprivate func mentions(_ keys: KeySelection) -> Bool {
        // The keys of an archive are in a base snapshot, which would have to be verified first.
        if kind != .archive, (try? hasKeys(keys, at: lastIndex(in: keys.space))) == true { return true }
        var isFound = false
        for window in changes(in: keys.space).windows where !isFound {
            try? changes(in: keys.space).visitChanges(of: keys, after: window.start.index, upTo: window.end.index) { _ in
                isFound = true
                return false
            }
        }
        return isFound
    }

    /// Removes the stand-in for a log index from the change of a backup.
    fileprivate func printable(_ change: KeyChange) -> KeyChange {
        var change = change
        if !hasLogIndexes { change.index = 0 }
        return change
    }
}
