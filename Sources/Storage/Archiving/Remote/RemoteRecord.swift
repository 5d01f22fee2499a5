import StorageFiles

/// An empty file in an archive, whose name is all that it says. A directory has only `disputed`. See
/// docs/architecture/archive.md#records.
package enum RemoteRecord: Hashable, Sendable {
    case newArchive
    /// When `by` replaced the other timeline, or a person chose it, the other ended at this index.
    case seen(by: Timeline, other: Timeline, end: UInt64)
    /// The timeline has data, and has reached this v3 revision or v2 index.
    case timeline(Timeline, revision: UInt64)
    /// The index 0 stands for the end of the timeline.
    case chosen(number: UInt64, Timeline, index: UInt64, digest: UInt64)
    /// A running cluster has shown that the timeline, as it was at this index, is not that cluster's history. It counts
    /// while `choice` is the number of the last choice.
    case disputed(choice: UInt64, Timeline, index: UInt64)

    package var name: String {
        switch self {
        case .newArchive: "new-archive"
        case .seen(let observer, let other, let end): "seen.\(observer).\(other).\(end)"
        case .timeline(let timeline, let revision): "timeline.\(timeline).\(revision)"
        case .chosen(let number, let timeline, let index, let digest): "chosen.\(number).\(timeline).\(index).\(digest)"
        case .disputed(let choice, let timeline, let index): "disputed.\(choice).\(timeline).\(index)"
        }
    }

    /// Returns nil for any other name. The numbers have at most 63 bits, so adding to one cannot overflow.
    package init?(name: String) {
        let parts = name.split(separator: ".").map(String.init)
        let timelines = parts.compactMap { Timeline($0) }
        let numbers = parts.compactMap { UInt64($0) }.filter { $0 <= Int64.max }
        switch (timelines.count, numbers.count) {
        case (0, 0): self = .newArchive
        case (2, 1): self = .seen(by: timelines[0], other: timelines[1], end: numbers[0])
        case (1, 1): self = .timeline(timelines[0], revision: numbers[0])
        case (1, 2): self = .disputed(choice: numbers[0], timelines[0], index: numbers[1])
        case (1, 3): self = .chosen(number: numbers[0], timelines[0], index: numbers[1], digest: numbers[2])
        default: return nil
        }
        guard self.name == name else { return nil }
    }
}
