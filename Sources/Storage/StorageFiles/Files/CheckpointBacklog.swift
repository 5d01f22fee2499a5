import SQLite

/// Schedules checkpoint attempts, and measures a WAL that cannot restart.
///
/// An attempt costs more the longer the WAL is, and fails while a reader blocks it. So the next attempt waits until the
/// WAL has grown by at least a sixteenth.
package struct CheckpointBacklog {
    private var nextAttemptFrames = 0
    private var lastFrames = 0
    private var lastGeneration: UInt64?
    /// The attempts since the WAL restarted.
    private var attempts = 0
    /// The frame count at which the last attempt was complete. The next commit restarts the WAL, unless a reader is
    /// active.
    private var completeAt: Int?

    package init() {}

    /// - Parameter wal: Its generation shows a restart after which one transaction is longer than the old WAL was.
    package mutating func isDue(_ frames: Int, wal: WALPosition?, every step: Int) -> Bool {
        // After a truncation, `frames` is out of date until the next commit.
        let generation = wal?.frames == 0 ? lastGeneration : wal?.generation
        if frames < lastFrames || generation != lastGeneration {
            nextAttemptFrames = 0
            attempts = 0
        }
        lastFrames = frames
        lastGeneration = generation
        return frames >= max(nextAttemptFrames, step)
    }

    package mutating func recordAttempt(at frames: Int, every step: Int, isComplete: Bool) {
        if frames >= step { attempts += 1 }
        completeAt = isComplete ? frames : nil
        nextAttemptFrames = frames + max(step, frames / 16)
    }

    /// The size of a blocked WAL, or 0. Requires two attempts, because a single large transaction can make the WAL long
    /// before the first.
    package func blockedBytes(_ frames: Int, frameBytes: Int) -> Int {
        attempts >= 2 && frames >= lastFrames && frames != completeAt ? frames * frameBytes : 0
    }
}

extension Connection {
    /// The number of bytes by which a complete checkpoint would extend the database file.
    package func checkpointGrowthBytes() throws(StorageError) -> Int {
        let bytes = try pageCount() * pageBytes()
        return max(0, bytes - (FileOperations.size(path) ?? 0))
    }
}
