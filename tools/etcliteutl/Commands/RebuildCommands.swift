import ArgumentParser
import Recovery
import Storage

struct ReplayCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "replay", abstract: "Make the tree once more from the log, in a new directory.",
        discussion: """
            A log that reaches back to its first entry is applied from there, also when tree.db is lost or damaged, and on the way \
            the state hash must be that of the stored tree. Of a log that was cut only the end can be applied: the stored tree is \
            taken and proven, and what follows it in the log is applied; earlier states are out of reach.
            Only entries known to be committed are applied. The new directory is the same member, with the whole log, so its \
            server must be stopped. With --to it is the only member of a new cluster, with new ids.
            """)

    @OptionGroup var target: DirectoryArgument
    @OptionGroup var common: CommonOptions

    @Option(help: ArgumentHelp("The directory to make.", valueName: "dir"))
    var into: String

    @Option(help: "The last entry to apply. Later entries are dropped, and the new directory gets new member and cluster ids.")
    var to: UInt64?

    func run() throws {
        let report = try Replay(to: to).run(target.directory, into: into, progress: common.report())
        if common.json { return Output.print(json: ReplayJSON(report)) }
        let start =
            switch report.start {
            case .empty: "the first entry"
            case .storedTree(let index): "the stored tree at entry \(index): the log was cut"
            }
        let proof =
            switch (report.isSameAsSource, report.start) {
            case (true?, _): "at its applied index, state hash and counters are the same as the stored tree's"
            case (_, .storedTree): "not compared: the replay started from the stored tree, whose keys match its state hash"
            case (_, .empty): "not compared: the stored tree is missing, empty, unreadable or further on"
            }
        let ids = to == nil ? "" : " (new)"
        Output.print(table: [
            ("replayed", report.directory), ("member", "\(report.identity.member)\(ids)"),
            ("cluster", "\(report.identity.cluster)\(ids)"), ("from", start), ("entries applied", "\(report.replayed)"),
            ("applied", "\(report.state.applied.index)"), ("v2 index", "\(report.state.keysIndex)"),
            ("state hash", report.state.hash.hex), ("proof", proof),
        ])
        printKept(report.uncommittedTail)
    }
}

private func printKept(_ tail: UncommittedTail?) {
    if let tail { Output.print("note: \(tail): kept in the log, not applied") }
}

struct CompactCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "compact", abstract: "Make a small copy: the same identity and tree, without the log that led to it.",
        discussion: "The server must be stopped. Entries not known to be committed stay in the log, unapplied.")

    @OptionGroup var target: DirectoryArgument
    @OptionGroup var common: CommonOptions

    @Option(help: ArgumentHelp("The directory to make.", valueName: "dir"))
    var into: String

    func run() throws {
        let report = try Compaction.run(target.directory, into: into, progress: common.report())
        if common.json { return Output.print(json: CompactJSON(report)) }
        Output.print(table: [
            ("compacted", report.directory), ("applied", "\(report.state.applied.index)"),
            ("v2 index", "\(report.state.keysIndex)"), ("state hash", "\(report.state.hash.hex), before and after"),
            ("entries cut", "\(report.entriesCut)"), ("bytes", "\(report.bytesBefore) before, \(report.bytesAfter) after"),
        ])
        printKept(report.uncommittedTail)
    }
}

private struct ReplayJSON: Encodable {
    let directory, start, stateHash, memberID, clusterID: String
    let startIndex, replayed, appliedIndex, keysIndex, uncommittedEntries: UInt64
    let sameAsSource: Bool?

    init(_ report: Replay.Report) {
        directory = report.directory
        switch report.start {
        case .empty: (start, startIndex) = ("empty", 0)
        case .storedTree(let index): (start, startIndex) = ("storedTree", index.value)
        }
        stateHash = report.state.hash.hex
        replayed = report.replayed
        appliedIndex = report.state.applied.index.value
        keysIndex = report.state.keysIndex
        sameAsSource = report.isSameAsSource
        memberID = report.identity.member.description
        clusterID = report.identity.cluster.description
        uncommittedEntries = report.uncommittedTail?.count ?? 0
    }
}

private struct CompactJSON: Encodable {
    let directory, stateHash: String
    let appliedIndex, keysIndex, entriesCut, uncommittedEntries: UInt64
    let bytesBefore, bytesAfter: Int

    init(_ report: Compaction.Report) {
        directory = report.directory
        stateHash = report.state.hash.hex
        appliedIndex = report.state.applied.index.value
        keysIndex = report.state.keysIndex
        entriesCut = report.entriesCut
        uncommittedEntries = report.uncommittedTail?.count ?? 0
        bytesBefore = report.bytesBefore
        bytesAfter = report.bytesAfter
    }
}
