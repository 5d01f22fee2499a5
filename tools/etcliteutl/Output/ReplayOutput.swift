import FoundationEssentials
import GoCompat
import History
import HistoryStore
import Presentation
import Recovery

extension HistoryReplay.Report {
    var json: JSONValue {
        let origin: JSONValue =
            switch start {
            case .empty: ["start": "empty"]
            case .base(let base): ["start": "base", "base": base.path]
            case .storedState: ["start": "storedTree"]
            }
        return origin.adding([
            "startIndex": start.index, "replayed": replayed, "appliedIndex": state.applied.index.value,
            "stateHash": state.hash.hex, "comparedEntries": comparisons.entries, "comparedHashes": comparisons.hashes,
            "lastComparedHashIndex": comparisons.lastHashIndex,
        ])
    }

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
