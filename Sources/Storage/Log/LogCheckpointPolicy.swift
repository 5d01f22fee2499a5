/// When the log's WAL is copied into its file. Pure: `LogStore` says how things stand. Everything in bytes.
///
/// What is cut before a checkpoint is never copied, so waiting saves writes. Against that stands the start after a kill, which reads all of the WAL.
package struct LogCheckpointPolicy {
    /// What the WAL holds since it began anew.
    private let wal: Int
    /// Of the entries written since it was last copied whole.
    private let entries: Int
    /// Around this size of the WAL a checkpoint is due where there are other members.
    private let usual: Int
    /// A member by itself keeps no entries for anybody: a cut can leave next to nothing, and that is worth a WAL of twice the size.
    private let isAlone: Bool

    /// The WAL is written to this size once, when the file is made, and from then on overwritten.
    static let grown = 8 << 20
    /// Everybody waits for a checkpoint, a few milliseconds for so many entries.
    private static let portion = 384 << 10
    /// A checkpoint that was held up is tried again after so much at the latest: only then is it known that a reader stays.
    static let betweenTriesMax = 32 << 20

    package init(wal: Int, entries: Int, usual: Int, isAlone: Bool) {
        (self.wal, self.entries, self.usual, self.isAlone) = (wal, entries, usual, isAlone)
    }

    /// The size of the WAL from which on it is due.
    ///
    /// - Parameters:
    ///   - left: what the log holds, if it has just been cut: then there is least to copy.
    ///   - wasHeldUp: it is tried on then; else a reader that has left would long be taken for one that stays.
    package func due(leftByCut left: Int?, wasHeldUp: Bool) -> Int {
        let late =
            switch (left, isAlone) {
            case (nil, false): usual / 2 * 3
            case (nil, true): usual / 2 * 5
            case (let left?, false): left > usual / 16 ? usual / 4 * 5 : usual
            // As soon as no more than a 64th is written a second time.
            case (let left?, true): min(max(64 * left, usual / 2), usual / 4 * 9)
            }
        return isCheap || wasHeldUp ? min(late, Self.grown) : late
    }

    /// It is due whatever the size of the WAL.
    package var hasPortion: Bool { isCheap && entries >= Self.portion }

    /// The tree should follow the log closely now, so that the next cut leaves little.
    package var isNear: Bool { entries > 0 && wal >= (isAlone ? usual / 8 * 15 : usual / 4 * 3) }

    /// Small commits write the same pages again and again, so little of their WAL has to be copied. That is done before it outgrows its first size: a
    /// commit that makes the file longer waits for the disk twice. Once it has grown, what it holds had better wait for its cut.
    private var isCheap: Bool { entries * 2 < wal && wal < Self.grown / 8 * 9 }
}
