import Auth
import History
import InspectProto
import ReplicaRuntime

/// The oldest state that a caller who is not root may see in the history: the one in which it got its permissions, or
/// the oldest that the API still shows, if that is earlier. What was deleted and compacted before then stays hidden.
struct HistoryHorizon {
    private let files: Inspection
    private let space: KeySpace
    /// The v3 revision or the v2 index of that state; 0 for root.
    private let revision: Int64

    /// - Parameter user: As in `KeyVisibility`.
    init(for user: AuthName?, in space: KeySpace, _ access: AuthStores, _ files: Inspection) throws(HistoryError) {
        self.files = files
        self.space = space
        let isRoot: Bool = space == .v3 ? access.v3.isRoot(user) : access.v2.isRoot(user)
        let since: Int64? = (space == .v3 ? access.readers.v3 : access.readers.v2)[user ?? []]
        revision = isRoot ? 0 : min(since ?? .max, try files.oldestServedRevision(in: space))
    }

    /// The parts of the windows that the caller may see.
    func confine(_ windows: [RetainedWindow]) throws(HistoryError) -> [RetainedWindow] {
        var visible: [RetainedWindow] = windows.filter { isVisible($0.end) }
        if let first = visible.first, !isVisible(first.start) {
            visible[0].start = try files.position(at: .revision(revision), in: space)
        }
        return visible
    }

    /// The log index of the oldest state that the caller may see.
    func index() throws(HistoryError) -> UInt64 {
        try confine(files.status().windows).first?.start.index ?? .max
    }

    /// Whether the caller may see the state at this log index, and so the changes after it.
    func allows(_ index: UInt64) throws(HistoryError) -> Bool {
        revision == 0 ? true : isVisible(try files.position(at: .index(index), in: space))
    }

    /// Nil if the moment is, or may be, before the horizon. A client takes an unclear or missing moment for the start of
    /// what is retained, which would give a shorter answer.
    func position(at moment: Moment) throws(HistoryError) -> HistoryPosition? {
        do throws(HistoryError) {
            let found: HistoryPosition = try files.position(at: moment, in: space)
            return isVisible(found) ? found : nil
        } catch {
            switch error {
            case .unclearTime(let unclear):
                if let earliest = unclear.choices.min(), try !allows(earliest) { return nil }
            case .notRetained(let windows):
                let visible: [RetainedWindow] = try confine(windows)
                if visible != windows, visible.first?.starts(after: moment, in: space) != false { return nil }
            case .notYet, .unreadable: break
            }
            throw error
        }
    }

    var denial: Inspect.Failure {
        Inspect.Failure(
            .denied,
            "permission denied: this user may see the history only from @\(revision) on; name that or a later point in "
                + "time, or a user who has the role root")
    }

    private func isVisible(_ position: HistoryPosition) -> Bool { position.revision(of: space) >= revision }
}
