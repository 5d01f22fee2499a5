import GoCompat
import History

/// Formats nanoseconds since 1970 UTC. An entry without a time has 0.
package enum TimeText {
    package static func exact(_ time: Int64) -> String {
        time == 0 ? "unknown" : RFC3339(nanoseconds: time).text(.nanoseconds)
    }
    package static func precise(_ time: Int64) -> String {
        time == 0 ? "-" : RFC3339(nanoseconds: time).text(.microseconds)
    }
    package static func seconds(_ time: Int64) -> String {
        time == 0 ? "-" : RFC3339(seconds: time / 1_000_000_000).text()
    }
}

extension KeySpace {
    package var name: String { "v\(rawValue)" }
}

extension ChangeAction {
    package var name: String {
        switch self {
        case .set: "set"
        case .create: "create"
        case .update: "update"
        case .compareAndSwap: "compareAndSwap"
        case .delete: "delete"
        case .compareAndDelete: "compareAndDelete"
        case .expire: "expire"
        case .refresh: "refresh"
        case .put: "put"
        case .revoke: "revoke"
        }
    }
}

extension HistoryPosition {
    /// For example `index 42 (revision 17, 2026-11-21T11:22:33Z)`.
    package var text: String {
        "index \(index) (revision \(revision)\(time == 0 ? "" : ", " + TimeText.seconds(time)))"
    }
}

extension RetainedWindow {
    package var text: String { "\(start.text) to \(end.text)" }
}

extension [RetainedWindow] {
    /// One line that names the windows and the gaps between them.
    package var text: String {
        guard let first else { return "none" }
        return zip(self, dropFirst()).reduce(first.text) { text, pair in
            "\(text), then a gap after index \(pair.0.end.index), then \(pair.1.text)"
        }
    }
}

extension UnclearTime {
    package var message: String {
        let problem =
            switch reason {
            case .ambiguous: "that time is ambiguous, because the cluster's clock was set"
            case .beforeFirstEntry: "that time is before the first recorded entry, so the cluster is younger than that"
            case .pastEnd: "that time is long after the last entry of this source, which may lack later changes"
            case .clocksDiffer: "that time is ambiguous, because this host's clock differs from the cluster's"
            }
        let names = choices.map { "index \($0)" }.joined(separator: " or ")
        return problem + (choices.isEmpty ? "" : ". It may mean \(names)")
            + "; run the history command without a time, and name an index instead"
    }

    /// The note for a listing that is widened to all that an ambiguous time may mean.
    package static func widenedListingNote(index: UInt64, isStart: Bool) -> String {
        "that time is ambiguous, because the cluster's clock was set; "
            + (isStart ? "starting after index \(index), the earliest" : "ending at index \(index), the latest")
            + " retained state that it may mean. To be exact, name an index"
    }
}

extension HistoryError {
    /// The message for an operator, which ends with what to do next.
    package var message: String {
        switch self {
        case .notRetained(let windows) where windows.isEmpty:
            "no history is retained; run the members with a --history-retention above 0 to record it, or read an archive"
        case .notRetained(let windows):
            "the query reaches beyond the retained history, whose window is \(windows.text); "
                + "name points in time within \(windows.count == 1 ? "that" : "one") window, or read an archive or an older backup with etcliteutl"
        case .notYet(let last):
            "that point in time is beyond the retained history, which ends at \(last.text); "
                + "name an earlier one (a plain number is a log index, and @N is a revision)"
        case .unclearTime(let unclear): unclear.message
        case .unreadable(let reason):
            "the history cannot be read: \(reason); ask another member, or check an archive with `etcliteutl verify`"
        }
    }
}
