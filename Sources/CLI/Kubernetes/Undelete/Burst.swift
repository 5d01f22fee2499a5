import History

/// Deletions that follow each other without a pause, as those of one `helm uninstall` or `kubectl delete -f` do.
package struct Burst: Sendable {
    /// A longer time without a removal ends a burst.
    package static let maxPause = Duration.seconds(10)
    /// A terminating Helm release or custom resource, such as an application of Argo CD, bridges pauses for this long.
    /// It is Helm's default timeout.
    package static let maxHold = Duration.seconds(300)

    /// Oldest first; never empty.
    package private(set) var deletions: [Deletion]

    /// The changes with which the first and the last deletion began.
    package var first: KeyChange { deletions[0].root.change }
    package var last: KeyChange { deletions[deletions.count - 1].root.change }

    package var counts: [(resource: String, count: Int)] { deletions.keys.counts }
    package var objectCount: Int { deletions.keys.count }
    package var isUndone: Bool { deletions.allSatisfy { $0.root.returnedAt != nil } }

    /// The flags with which `kube undelete` selects the burst.
    package var arguments: [String] { deletions.arguments }

    /// - Parameter deletions: Oldest first.
    static func group(_ deletions: [Deletion]) -> [Burst] {
        var activity = deletions.flatMap { $0.removals.map(\.change) }.sorted { $0.index < $1.index }[...]
        var latest: KeyChange?
        var holders: [Removal] = []
        var bursts: [Burst] = []
        for deletion in deletions {
            let start = deletion.root.change
            while activity.first?.index ?? .max < start.index { latest = activity.removeFirst() }
            holders.removeAll {
                $0.removedAt ?? $0.returnedAt ?? .max <= start.index || $0.change.age(at: start.time) > maxHold
            }
            let isNear = latest.map { (.zero - maxPause...maxPause).contains($0.age(at: start.time)) } ?? false
            if let open = bursts.indices.last, isNear || !holders.isEmpty || bursts[open].last.index == start.index {
                bursts[open].deletions.append(deletion)
            } else {
                bursts.append(Burst(deletions: [deletion]))
            }
            if deletion.root.key.isHelmRelease || deletion.root.key.isCustom { holders.append(deletion.root) }
        }
        return bursts
    }
}
