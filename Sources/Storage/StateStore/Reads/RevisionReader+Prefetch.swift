import Codec
import MVCC
import SQLite
import StorageFiles
import V2Store

/// Loads pages into the kernel's cache before the apply thread or the flush thread needs them. No result depends on it.
extension RevisionReader {
    /// Loads what applying and flushing an entry will read. The entry need not be committed, or even valid.
    package func prefetch(for payload: EntryPayload) throws(StorageError) {
        if payload.kind == EntryKind.keys.rawValue { return try prefetch(TreePath(clean: payload.path)) }
        guard case .operation(let operation) = MVCCCodec.decode(payload) else { return }
        var keys: [[UInt8]] = []
        operation.visitRanges { range, _ in
            if keys.count < Self.maxKeysPerEntry, keys.last != range.start { keys.append(range.start) }
        }
        for key in keys { try prefetch(KeyBytes(key)) }
    }

    private static let maxKeysPerEntry = 256

    package func prefetch(_ path: TreePath) throws(StorageError) {
        try prefetch { _ in }
        _ = try reader.node(at: path)
    }

    /// Loads the first keys of a range, without their long values.
    package func prefetch(_ count: Int, keysOf range: KeyRange) throws(StorageError) {
        try prefetch { (rows) throws(StorageError) in _ = try rows.key(atOffset: Int64(count), in: range) }
    }

    private func prefetch(_ key: KeyBytes) throws(StorageError) {
        try prefetch { (rows) throws(StorageError) in
            guard let latest = try rows.newest(key), let state = latest.state else {
                _ = try rows.deletion(of: key)
                return
            }
            // Watchers need the previous value, and the flush needs the pointers in the same row.
            _ = try rows.value(of: latest.change)
            // As in `MVCCWriter.pointers(after:)`. The version is the depth unless the key was deleted once.
            guard state.version < .max / 2, MVCCWriter.jumpDepth(state.version + 1) != state.version,
                let jump = try rows.pointers(of: latest.change)?.jump, jump != 0
            else { return }
            _ = try rows.pointers(of: jump)
        }
    }
}
