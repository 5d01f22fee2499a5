import CSQLite
import CVFS

/// The end of the committed part of a WAL.
package struct WALPosition: Equatable, Sendable {
    /// The two salts of the WAL's header, which change whenever the WAL restarts.
    package let generation: UInt64
    package let frames: Int

    package init(generation: UInt64, frames: Int) {
        self.generation = generation
        self.frames = frames
    }
}

extension Connection {
    /// The end of the WAL, and whether a checkpoint has copied all of it; nil without a WAL index. Only for the
    /// writer is it sure to be up to date.
    package var walEnd: (position: WALPosition, isCheckpointed: Bool)? {
        var index = etclite_wal_index()
        guard etclite_wal_read_index(handle, &index) != 0 else { return nil }
        return (WALPosition(generation: index.salts, frames: Int(index.frames)), index.copied >= index.frames)
    }

    /// Whether the main file holds all that this connection sees, and cannot change while that is so.
    ///
    /// A checkpoint never passes the snapshot of a reader (sqlite.org/wal.html#concurrency). So if one has copied the
    /// whole WAL during a read transaction, the file stays as it is until that transaction ends.
    var seesFixedMainFile: Bool { profile == .immutable || isInTransaction && walEnd?.isCheckpointed == true }

    /// Opens a second connection to the same contents, for another thread. Close it before this one's transaction ends.
    ///
    /// - Returns: Nil if the contents may change or lie partly in the WAL, or if the file cannot be opened again.
    package func openTwin() -> Connection? {
        guard seesFixedMainFile, let file = sqlite3_db_filename(handle, "main"), file.pointee != 0,
            let twin = try? Connection(String(cString: file), as: .immutable, copyOf: path)
        else { return nil }
        // The path may name another file by now.
        var hasMoved: Int32 = 1
        let result = sqlite3_file_control(handle, "main", SQLITE_FCNTL_HAS_MOVED, &hasMoved)
        return result == SQLITE_OK && hasMoved == 0 ? twin : nil
    }

    /// The numbers of the pages in committed frames, which count from 0; fewer without a WAL index. For the only
    /// writer.
    package func pages(ofFrames frames: Range<Int>) -> [UInt32] {
        var pages = [UInt32](repeating: 0, count: frames.count)
        let count = etclite_wal_read_page_numbers(handle, UInt32(frames.lowerBound), UInt32(frames.count), &pages)
        return Array(pages.prefix(Int(count)))
    }

    /// Makes all commits durable, as the first step of a checkpoint does.
    package func syncWAL() throws(StorageError) {
        let result = etclite_wal_sync(handle)
        guard result == 0 else { throw StorageError(extendedCode: result, message: "cannot sync the WAL", file: path) }
    }
}
