import ArgumentParser
import Recovery
import Storage

struct ReplayCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "replay", abstract: "Rebuild the state database (tree.db) from the Raft log, in a new directory.",
        discussion: """
            A complete log is replayed from its first entry, even if tree.db is missing or corrupt. If tree.db is readable, \
            the replay must reproduce its state hash. If the log has been compacted, replay verifies tree.db and applies only \
            the entries after it; earlier states cannot be recovered.
            Only entries that are known to be committed are applied. The new directory keeps the member's identity and the \
            whole log, so the server must be stopped. With --to, it becomes the only member of a new cluster, with new IDs.
            """)

    @OptionGroup var target: DirectoryArgument
    @OptionGroup var common: CommonOptions

    @Option(help: ArgumentHelp("The data directory to create.", valueName: "dir"))
    var into: String

    @Option(
        help: "The last log index to apply. Later entries are dropped, and the new directory gets new member and cluster IDs.")
    var to: UInt64?

    func run() throws {
        let report = try Replay(to: to).run(target.directory, into: into, progress: common.progressReporter())
        if common.json { return Output.print(json: ReplayJSON(report)) }
        let start =
            switch report.start {
            case .empty: "the first entry"
            case .storedState(let index): "the state database at index \(index), because the log was compacted"
            }
        let verification =
            switch (report.isSameAsSource, report.start) {
            case (true?, _): "the state hash and counters match the source's state database at its applied index"
            case (_, .storedState): "not compared: the replay started from the state database, whose keys match its state hash"
            case (_, .empty): "not compared: the source's state database is missing, empty, unreadable or ahead of the replay"
            }
        let ids = to == nil ? "" : " (new)"
        Output.print(table: [
            ("replayed", report.directory), ("member", "\(report.identity.member)\(ids)"),
            ("cluster", "\(report.identity.cluster)\(ids)"), ("from", start), ("entries applied", "\(report.replayed)"),
            ("applied", "\(report.state.applied.index)"), ("v2 index", "\(report.state.keysIndex)"),
            ("state hash", report.state.hash.hex), ("verification", verification),
        ])
        printRetainedTail(report.uncommittedTail)
    }
}

private func printRetainedTail(_ tail: UncommittedTail?) {
    if let tail { Output.print("note: \(tail): kept in the log, not applied") }
}

struct CompactCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "compact",
        abstract: "Copy a data directory with the same identity and state, but without the applied log entries.",
        discussion: "The server must be stopped. Entries that are not known to be committed stay in the log and are not applied.")

    @OptionGroup var target: DirectoryArgument
    @OptionGroup var common: CommonOptions

    @Option(help: ArgumentHelp("The data directory to create.", valueName: "dir"))
    var into: String

    func run() throws {
        let report = try Compaction.run(target.directory, into: into, progress: common.progressReporter())
        if common.json { return Output.print(json: CompactJSON(report)) }
        Output.print(table: [
            ("compacted", report.directory), ("applied", "\(report.state.applied.index)"),
            ("v2 index", "\(report.state.keysIndex)"), ("state hash", "\(report.state.hash.hex) (unchanged)"),
            ("entries removed", "\(report.compactedEntries)"),
            ("bytes", "\(report.bytesBefore) before, \(report.bytesAfter) after"),
        ])
        printRetainedTail(report.uncommittedTail)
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
        case .storedState(let index): (start, startIndex) = ("storedTree", index.value)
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
        entriesCut = report.compactedEntries
        uncommittedEntries = report.uncommittedTail?.count ?? 0
        bytesBefore = report.bytesBefore
        bytesAfter = report.bytesAfter
    }
}
