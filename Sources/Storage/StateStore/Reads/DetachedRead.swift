import MVCC
import StorageFiles

/// `@unchecked Sendable`: a cursor has one owner at a time. The caller of a step uses only its constants until the page arrives.
extension ReadCursor: @unchecked Sendable {}

/// A history query of unsynced watchers, as far as its changes are flushed.
package struct DetachedHistory: Sendable {
    let request: BufferedMVCCTable.HistoryRequest

    package func run(on file: RevisionReader) throws(StorageError) -> HistoryChunk { try file.changes(request) }
}
