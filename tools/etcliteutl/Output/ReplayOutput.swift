import ArgumentParser
import FoundationEssentials
import GoCompat
import History
import HistoryStore
import Presentation
import Recovery

/// The state that `replay` or `restore` builds.
struct TargetOptions: ParsableArguments {
    @Option(help: ArgumentHelp("The moment whose state to build: \(Moment.syntax).", valueName: "when"))
    var to: String?

    @ArgumentParser.Flag(help: "Read @N in --to as a v2 index instead of a v3 revision.")
    var v2 = false

    var space: KeySpace { v2 ? .v2 : .v3 }

    func moment() throws -> Moment? {
        guard let to else { return nil }
        do { return try Moment(parsing: to, now: Int64(Date().timeIntervalSince1970 * 1e6) * 1000) } catch {
            throw ValidationError("--to: \(error)")
        }
    }
}

extension HistoryReplay.Report {
    var startText: String {
        switch start {
        case .empty: "the first entry"
        case .base(let base): "the base snapshot \(base.path)"
        case .storedState(let index): "the state database at index \(index), because the log was compacted"
        }
    }

    /// Says what the result was compared with.
    var verificationText: String {
        var compared: [String] = []
        if let last = comparisons.lastHashIndex {
            compared.append("reproduced \(count(comparisons.hashes, "recorded state hash", "es")) (the last at index \(last))")
        }
        if comparisons.entries > 0 {
            compared.append(
                "reproduced the recorded counters of \(comparisons.entries) \(comparisons.entries == 1 ? "entry" : "entries")")
        }
        if comparisons.includesStoredState {
            compared.append("the state hash and counters match the source's state database at its applied index")
        }
        if compared.isEmpty { compared.append("not compared: no recorded state or readable state database lies on the way") }
        return (compared + ["the keys add up to the final state hash"]).joined(separator: "; ")
    }
}

extension HistoryPosition {
    /// By this host's clock; nil if no entry had a time.
    var ageSeconds: Int64? { time == 0 ? nil : Int64(Date().timeIntervalSince1970 - Double(time) / 1e9) }

    /// The row for the last entry of an archive. Only its age shows that the archive is no longer fed.
    var archiveEndRow: (String, String) {
        let age = ageSeconds.map { GoFormat.duration(.seconds(abs($0))) + ($0 < 0 ? " in the future" : " ago") }
        return ("archive ends", "\(age ?? "at an unknown time"), at \(label)")
    }
}

/// For example `1 segment` or `2 segments`.
func count(_ number: some BinaryInteger, _ noun: String, _ plural: String = "s") -> String {
    "\(number) \(noun)\(number == 1 ? "" : plural)"
}

/// The JSON form of a `HistoryReplay.Report`.
struct ReplayResultJSON: Encodable {
    let start, stateHash: String
    let base: String?
    let startIndex, replayed, appliedIndex, comparedEntries: UInt64
    let comparedHashes: Int
    let lastComparedHashIndex: UInt64?

    init(_ report: HistoryReplay.Report) {
        switch report.start {
        case .empty: (start, base) = ("empty", nil)
        case .base(let snapshot): (start, base) = ("base", snapshot.path)
        case .storedState: (start, base) = ("storedTree", nil)
        }
        (startIndex, replayed, appliedIndex) = (report.start.index, report.replayed, report.state.applied.index.value)
        stateHash = report.state.hash.hex
        (comparedEntries, comparedHashes) = (report.comparisons.entries, report.comparisons.hashes)
        lastComparedHashIndex = report.comparisons.lastHashIndex
    }
}

/// The JSON form of a `HistoryPosition`, with the same fields as in the other commands.
struct RestorePointJSON: Encodable {
    let index, v2Index: UInt64
    let revision: Int64
    let time: String?

    init(_ position: HistoryPosition) {
        (index, v2Index, revision) = (position.index, position.keysIndex, position.revision)
        time = position.time == 0 ? nil : TimestampFormat.format(position.time)
    }
}

/// Encodes the fields of two values as one object.
struct MergedJSON<First: Encodable, Second: Encodable>: Encodable {
    let first: First
    let second: Second

    func encode(to encoder: any Encoder) throws {
        try first.encode(to: encoder)
        try second.encode(to: encoder)
    }
}
