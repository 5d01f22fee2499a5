/// When what is applied goes to the file, and who waits for that. Pure: the apply thread and the tree thread say how things stand.
///
/// Neighbours share pages, so a large layer costs less a change, for the processor and for the disk. Against that stand memory, what a plain SQL shell
/// lags behind, and the log: when it is about to copy its WAL, the closer the durable tree follows it, the more is cut before, and never copied.
struct LayerPolicy {
    /// What has gathered.
    let changes: Int
    let bytes: Int

    /// A small layer is written when it is so old, and any when nothing has come for so long; under load it goes on gathering up to the larger bounds.
    static let ageMilliseconds = 200
    static let ageMillisecondsMax = 1500
    private static let smallBelow = 1024
    private static let changesMax = 49152
    private static let bytesMax = 16 << 20
    /// Worth a layer and a checkpoint of its own while the tree follows the log closely.
    private static let closeBytes = 2 << 20

    /// - Parameters:
    ///   - age: of its oldest change, in milliseconds.
    ///   - quiet: of its newest one.
    func isDue(age: Int64, quiet: Int64, isLogCheckpointNear: Bool) -> Bool {
        // A few long values share no pages, and gain little by waiting for more.
        if isLogCheckpointNear, bytes >= max(Self.closeBytes, changes * 4096) { return true }
        if quiet >= Self.ageMilliseconds { return true }
        return changes >= Self.changesMax || hasAllBytes || age >= (changes < Self.smallBelow ? Self.ageMilliseconds : Self.ageMillisecondsMax)
    }

    var hasAllBytes: Bool { bytes >= Self.bytesMax }

    /// Behind a layer that is being written: what expires need not hurry, and leaves the room to what clients want.
    var holdsExpiry: Bool { changes >= Self.changesMax / 12 }

    /// Behind a layer that is being written: applying waits for the disk.
    var holdsApplying: Bool { changes >= Self.changesMax / 8 * 9 || bytes >= Self.bytesMax / 8 * 9 }

    /// Whether a layer that has been written is made durable though no checkpoint of the tree is due.
    static func wantsCheckpoint(bytes: Int, isLogCheckpointNear: Bool) -> Bool { isLogCheckpointNear && bytes >= closeBytes }
}
