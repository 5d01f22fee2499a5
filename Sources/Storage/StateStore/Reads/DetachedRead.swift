import MVCC
import StorageFiles

/// `@unchecked Sendable`: a cursor has one owner at a time. The caller of a step uses only its constants until the page arrives.
extension ReadCursor: @unchecked Sendable {}

/// A catch-up query of unsynced watchers, as far as its changes are flushed.
package struct DetachedCatchUp: Sendable {
    let request: BufferedMVCCTable.RevisionRequest

    package func run(on file: RevisionReader) throws(StorageError) -> RevisionChunk { try file.changes(request) }
}
