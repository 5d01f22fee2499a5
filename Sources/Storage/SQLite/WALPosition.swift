import CVFS

/// The end of the committed part of a WAL.
package struct WALPosition: Equatable, Sendable {
    /// The two salts of the WAL's header, which change whenever the WAL restarts.
    package let generation: UInt64
    package let frames: Int

    package init(generation: UInt64, frames: Int) { (self.generation, self.frames) = (generation, frames) }
}

extension Connection {
    /// The end of the WAL, and whether a checkpoint has copied all of it; nil without a WAL index. For the only writer.
    package var walEnd: (position: WALPosition, isCheckpointed: Bool)? {
        var index = etclite_wal_index()
        guard etclite_wal_read_index(handle, &index) != 0 else { return nil }
        return (WALPosition(generation: index.salts, frames: Int(index.frames)), index.copied >= index.frames)
    }

    /// Makes all commits durable, as the first step of a checkpoint does.
    package func syncWAL() throws(SQLiteError) {
        let result = etclite_wal_sync(handle)
        guard result == 0 else { throw SQLiteError(extendedCode: result, message: "cannot sync the WAL", file: path) }
    }
}
