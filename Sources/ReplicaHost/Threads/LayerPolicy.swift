/// When what is applied goes to the file, and who waits for that. Pure: the apply thread and the tree thread say how things stand.
///
/// Neighbours share pages, so a large layer costs less a change, for the processor and for the disk. Against that stand memory, what a plain SQL shell
/// lags behind, and the free space of the disk.
struct LayerPolicy {
    /// What has gathered.
    let changes: Int
    let bytes: Int
    /// The limit that the free space of the disk sets.
    var bytesAllowed = Int.max

    /// A small layer is written when it is so old, and any when nothing has come for so long; under load it goes on gathering up to the larger bounds.
    static let ageMilliseconds = 200
    static let ageMillisecondsMax = 1500
    private static let smallBelow = 1024
    private static let changesMax = 49152
    private var bytesMax: Int { min(16 << 20, bytesAllowed) }

    /// - Parameters:
    ///   - age: of its oldest change, in milliseconds.
    ///   - quiet: of its newest one.
    func isDue(age: Int64, quiet: Int64) -> Bool {
        if quiet >= Self.ageMilliseconds { return true }
        return changes >= Self.changesMax || hasAllBytes || age >= (changes < Self.smallBelow ? Self.ageMilliseconds : Self.ageMillisecondsMax)
    }

    var hasAllBytes: Bool { bytes >= bytesMax }

    /// Behind a layer that is being written: what expires need not hurry, and leaves the room to what clients want.
    var holdsExpiry: Bool { changes >= Self.changesMax / 12 }

    /// Behind a layer that is being written: applying waits for the disk.
    var holdsApplying: Bool { changes >= Self.changesMax / 8 * 9 || bytes >= bytesMax / 8 * 9 }
}
