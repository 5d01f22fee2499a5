import StorageFiles

/// The `disputed` records of one directory of an archive, and the choices that end them. Does no I/O. See "Disputes" in
/// docs/architecture/archive.md.
package struct Disputes: Sendable {
    private var records: [(choice: UInt64, timeline: Timeline, index: UInt64)] = []
    private(set) var lastChoice: UInt64 = 0

    package init(_ listing: ArchiveListing) {
        for name in listing.otherNames {
            switch RemoteRecord(name: name) {
            case .disputed(let choice, let timeline, let index): records.append((choice, timeline, index))
            case .chosen(let number, _, _, _): lastChoice = max(lastChoice, number)
            case .newArchive, .seen, .timeline, nil: break
            }
        }
    }

    package var isEmpty: Bool { records.isEmpty }

    /// Whether only a person may restore the timeline.
    package func contains(_ timeline: Timeline) -> Bool {
        records.contains { $0.timeline == timeline && $0.choice >= lastChoice }
    }

    /// The record that disputes the timeline. Nil if one does, or if a person has chosen in spite of the same proof.
    func record(against timeline: Timeline, at index: UInt64) -> RemoteRecord? {
        guard !contains(timeline), !records.contains(where: { $0.timeline == timeline && $0.index == index }) else {
            return nil
        }
        return .disputed(choice: lastChoice, timeline, index: index)
    }
}
