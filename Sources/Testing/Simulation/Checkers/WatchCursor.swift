import MVCC

/// The position of one v3 watch as its client knows it, across members. Checks everything that the client is sent
/// against the model's history.
package struct WatchCursor {
    /// The first revision that the client has not seen; 0 until a watch from the current revision has been created.
    package private(set) var next: Int64
    private let range: KeyRange
    private let wants: (puts: Bool, deletions: Bool, previous: Bool)

    /// - Parameter since: The start revision; 0 means the revision after the one at which the watch is created.
    package init(_ range: KeyRange, since: Int64, puts: Bool = true, deletions: Bool = true, previous: Bool = false) {
        self.range = range
        next = since
        wants = (puts, deletions, previous)
    }

    package mutating func created(at revision: Int64) { if next == 0 { next = revision + 1 } }

    package mutating func received(_ events: [MVCCEvent], _ model: MVCCAgreement) throws(Violation) {
        let revisions = events.map(\.state.modified)
        guard let first = revisions.first, let last = revisions.last, revisions == revisions.sorted() else {
            throw Violation("watch order", "\(self) received the revisions \(revisions)")
        }
        guard first >= next else {
            throw Violation("no watch duplicate", "\(self) received the revisions \(revisions)")
        }
        let expected = missing(upTo: last, model)
        let text = { "received the revisions \(revisions), expected \(expected.map(\.state.modified))" }
        if events.count < expected.count { throw Violation("no watch gap", "\(self) \(text())") }
        if events.count > expected.count { throw Violation("no watch duplicate", "\(self) \(text())") }
        for (event, wanted) in zip(events, expected) {
            // A previous value is optional if it was not requested or may have been compacted.
            let needsPrevious = wants.previous && wanted.state.modified > model.compacted
            guard event == wanted || !needsPrevious && event == wanted.withoutPrevious else {
                throw Violation("watch contents", "\(self) received \(event), expected \(wanted)")
            }
        }
        next = last + 1
    }

    /// A client resumes after the revision of a progress notification, so it must neither skip events nor go back.
    package mutating func progressed(to revision: Int64, _ model: MVCCAgreement) throws(Violation) {
        let skipped = missing(upTo: revision, model).map(\.state.modified)
        guard skipped.isEmpty, revision >= next - 1, revision <= model.current else {
            throw Violation(
                "watch progress",
                "\(self) was told revision \(revision) of \(model.current), without the events of \(skipped)")
        }
        next = revision + 1
    }

    package func cancelled(compacted: Int64, _ model: MVCCAgreement) throws(Violation) {
        guard next < compacted, compacted <= model.compacted else {
            throw Violation("watch compaction", "\(self) was cancelled for a compaction at \(compacted)")
        }
    }

    /// Whether the client has received every event so far.
    package func isCurrent(_ model: MVCCAgreement) -> Bool { next > 0 && missing(upTo: model.current, model).isEmpty }

    private func missing(upTo last: Int64, _ model: MVCCAgreement) -> [MVCCEvent] {
        model.events(from: next, before: last + 1).filter {
            range.contains($0.state.key) && ($0.isDeletion ? wants.deletions : wants.puts)
        }
    }
}

extension WatchCursor: CustomStringConvertible {
    package var description: String { "a watch from revision \(next)" }
}
