import MVCC
import StorageFiles

/// `@unchecked Sendable`: a cursor has one owner at a time. The caller of a step uses only its constants until the page arrives.
extension ReadCursor: @unchecked Sendable {}

/// The next step of a cursor with all that it needs from the write buffers, so that any thread can run it at any later time.
package struct DetachedStep: Sendable {
    let cursor: ReadCursor
    let buffers: BufferSnapshot
    /// The store's revision when the read began.
    package let revision: Int64
}

/// A history query of unsynced watchers, as far as its changes are flushed.
package struct DetachedHistory: Sendable {
    let request: BufferedMVCCTable.HistoryRequest

    package func run(on file: RevisionReader) throws(StorageError) -> HistoryChunk { try file.changes(request) }
}
