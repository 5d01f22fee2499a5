import ArgumentParser
import History
import MVCC
import Presentation
import Recovery
import StateStore
import StorageFiles

private let storeChoice = "Without --v2 or --v3, reads the store that has matching keys, and v3 if both have."

struct HistoryCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "history", abstract: "Show who changed a key, when, and from which value to which.",
        discussion: "Prints the changes oldest first; with --json, one object per line. \(storeChoice)")

    @OptionGroup var target: KeySource
    @OptionGroup var common: CommonOptions

    @Argument(help: "The key.")
    var key: String

    @Flag(help: "Show all v3 keys that begin with the key, or a v2 node and its descendants.")
    var prefix = false

    @Option(help: Moment.help("Show the changes after this moment, instead of all that are retained"), transform: Moment.option)
    var since: Moment?

    @Option(help: Moment.help("Show the changes up to this moment"), transform: Moment.option)
    var until: Moment?

    @Option(help: ArgumentHelp("Stop after this many changes; 0 shows all.", valueName: "count"))
    var limit: UInt = 0

    @Flag(help: "Print one line for each change, without the values.")
    var brief = false

    @Option(help: ArgumentHelp("Show only these actions, such as put or delete,expire.", valueName: "names"))
    var action: [String] = []

    @Option(help: ArgumentHelp("Show only the changes of this user or client certificate; may be repeated.", valueName: "name"))
    var by: [String] = []

    @Option(help: ArgumentHelp("Leave out the keys with this prefix; may be repeated.", valueName: "prefix"))
    var exclude: [String] = []

    func validate() throws {
        do { _ = try filter(.v3) } catch { throw ValidationError("--action: \(error)") }
    }

    func run() throws {
        try target.read(.changes(from: since, to: until), common) { view in
            try view.requireHistory()
            let keys = selection(target.space { view.mentions(selection($0)) })
            let (space, source, filter) = (keys.space, view.changes, try filter(keys.space))
            let end = try until.map { try view.index(at: $0, in: space) } ?? view.lastIndex
            var (windows, start) = (source.windows.filter { $0.start.index <= end }, UInt64(0))
            // What is retained is printed even if the query reaches beyond it.
            var shortfall: HistoryError?
            if let since {
                do throws(HistoryError) {
                    start = try view.index(since: since, in: space)
                    try source.windows.require(after: start, upTo: end)
                } catch {
                    if case .unclearTime = error { throw error }
                    shortfall = error
                    if start == 0 { windows.removeAll { !$0.starts(after: since, in: space) } }
                }
                _ = try ordered(start, end, "--since", "--until")
            } else if windows.count > 1 || windows.first?.start.index != 0 {
                Output.standardError("note: the retained history is only \(windows.text)")
            }
            let maxCount = limit == 0 ? UInt.max : limit
            var count: UInt = 0
            for window in windows where count < maxCount && window.end.index > start {
                try source.visitChanges(of: keys, after: max(start, window.start.index), upTo: min(end, window.end.index)) {
                    guard filter.includes($0) else { return true }
                    Output.print($0.output(isJSON: common.json, isBrief: brief))
                    count += 1
                    return count < maxCount
                }
            }
            if let shortfall { throw shortfall }
            if count == 0, view.kind == .directory, windows.first?.start.index != 0,
                HistoryFile.all(in: DataDirectory(path: view.path).history).isEmpty
            {
                throw RecoveryError.rejected(
                    "\(view.path) has no history: it is turned off, or no server has recorded any yet. Check --history-retention"
                )
            }
            let none = filter.isEmpty ? "No changes." : "No changes match the filters."
            if count == 0 { Output.standardError(none + (prefix ? "" : " For the keys below it, add --prefix.")) }
        }
    }

    private func filter(_ space: KeySpace) throws -> ChangeFilter {
        try ChangeFilter(actions: action, users: by, excluded: exclude.map { space.keys(below: $0) })
    }

    private func selection(_ space: KeySpace) -> KeySelection {
        prefix ? space.keys(below: key) : KeySelection(space, KeyRange(space.key(key)))
    }
}

struct DiffCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "diff", abstract: "Show the keys that differ between two moments.",
        discussion: "Prints the keys in byte order; with --json, one object per line. \(storeChoice)")

    @OptionGroup var target: KeySource
    @OptionGroup var common: CommonOptions

    @Argument(help: "The v3 prefix or the v2 directory to compare (default: all keys).")
    var prefix: String?

    @Option(help: Moment.help("The earlier moment"), transform: Moment.option)
    var from: Moment

    @Option(help: Moment.help("The later moment, instead of the present"), transform: Moment.option)
    var to: Moment?

    /// Large, because each page scans the segments that have no key index yet.
    private static let pageLimit = PageLimit(items: 20_000, bytes: 32 << 20)

    func run() throws {
        try target.read(.changes(from: from, to: to), common) { view in
            try view.requireHistory()
            let space = target.space { view.mentions($0.keys(below: prefix)) }
            let (start, end) = try ordered(view.index(since: from, in: space), view.index(at: to, in: space), "--from", "--to")
            var remaining: KeySelection? = space.keys(below: prefix)
            while let keys = remaining {
                let page = try view.changes.differences(of: keys, after: start, upTo: end, limit: Self.pageLimit)
                for difference in page.differences where !difference.isUnchanged {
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

    @Argument(help: "The v3 prefix or the v2 directory to count (default: all keys).")
    var prefix: String?

    @Option(help: Moment.help("Count the keys as they were at this moment"), transform: Moment.option)
    var at: Moment?

    @Option(help: ArgumentHelp("The number of path components after the prefix that name a group.", valueName: "count"))
    var depth: UInt8 = 1

    func run() throws {
        try target.read(.keys(at: at), common) { view in
            let space = target.space { space in
                let keys = space.keys(below: prefix)
                return (try? view.hasKeys(keys, at: view.index(at: at, in: space))) ?? view.mentions(keys)
            }
            let (keys, progress) = (space.keys(below: prefix), common.progressReporter())
            var (usage, count) = (PrefixUsage(prefix: keys.range.start, depth: Int(depth)), UInt64(0))
            try view.scan(keys, at: view.index(at: at, in: space)) { key, state in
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
        if kind != .archive, (try? hasKeys(keys, at: lastIndex)) == true { return true }
        var isFound = false
        for window in changes.windows where !isFound {
            try? changes.visitChanges(of: keys, after: window.start.index, upTo: window.end.index) { _ in
                isFound = true
                return false
            }
        }
        return isFound
    }

    fileprivate func requireHistory() throws(RecoveryError) {
        guard kind != .backup else {
            throw .rejected("\(path) is a backup, which has no history; name a data directory or an archive")
        }
    }
}
