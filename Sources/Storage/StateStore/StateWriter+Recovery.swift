import SQLite
import StorageFiles
import V2Store

/// Decides at start-up whether the state database and its WAL belong together, and verifies the whole file if that is in doubt.
extension StateWriter {
    /// The reason why a start has to read the whole file.
    package enum Doubt: Sendable {
        /// The WAL has lost frames that a checkpoint may have copied. A power loss alone never causes this.
        case lostCheckpointedFrames
        /// The WAL is corrupt or was partly copied, and no `CheckpointMarker` tells how far checkpoints had come.
        case unrecordedCheckpoint
    }

    /// Nil if the file is consistent with its WAL. The cost depends only on the size of the WAL.
    ///
    /// - Parameter probe: Receives a connection, which has built the WAL index. While it is open, the next one reuses that.
    static func findDoubt(about path: String, wal: WALFile.Verdict, probe: inout Connection?) -> Doubt? {
        let marker = CheckpointMarker(of: path)
        let hasWAL = (FileOperations.size(path + "-wal") ?? 0) > 0
        guard hasWAL || marker.exists else { return nil }
        let end = WALFile.committedEnd(path + "-wal", wal)
        // Run before opening any connection: closing a descriptor releases all of the process's POSIX locks on that file,
        // including SQLite's.
        let seemsCopied = hasWAL && !wal.hasOnlyCommits && !marker.hasPosition && WALFile.hasCheckpointedDroppedFrames(path)
        probe = try? Connection(path, as: .reader)
        // If the file is unreadable, opening it for writing reports that.
        guard let probe else { return wal.isCorrupted ? .unrecordedCheckpoint : nil }
        switch marker.inspect(probe, wal: end) {
        case .mayBeMixed: return .lostCheckpointedFrames
        case .consistent:
            // No power loss corrupts a header. Another program's checkpoint, which the marker does not record, shows in the file.
            return wal.isCorrupted && end == nil || hasWAL && isAheadOfItsWAL(probe) == true ? .lostCheckpointedFrames : nil
        case .unknown:
            return wal.isCorrupted || seemsCopied || hasWAL && isAheadOfItsWAL(probe) != false ? .unrecordedCheckpoint : nil
        }
    }

    /// Whether the database file contains a later state than its WAL now shows; nil if it is unreadable without its WAL.
    ///
    /// A WAL is synced before a checkpoint and unchanged afterwards, so a power loss cannot cause this. A bit flip in its last
    /// transaction can, because it looks like a torn write. SQLite drops that transaction, and then mixes older pages from the
    /// WAL with newer ones from the file.
    private static func isAheadOfItsWAL(_ connection: Connection) -> Bool? {
        func applied(_ connection: Connection) -> Int64? { try? connection.integer("SELECT applied_index FROM state") }
        guard let withWAL = applied(connection) else { return false }
        guard let file = try? Connection(connection.path, as: .immutable) else { return nil }
        defer { file.close() }
        return applied(file).map { $0 > withWAL }
    }

    /// Verifies a file whose WAL is corrupt or lost, and truncates the WAL. Nothing is repaired.
    ///
    /// Every page must have a valid checksum; the state hash and `StateChecksum` show that the pages belong to the same
    /// transaction.
    package static func verify(_ path: String) throws(StorageError) {
        let connection = try mapErrors { () throws(SQLiteError) in try Connection(path, as: .stateWriter) }
        defer { connection.close() }
        do { guard try Migrator.requireKnown(connection, Schema.state) > 0 else { return } } catch { throw StorageError(error) }
        let state: StateMetadata
        let leftovers = Leftovers()
        do { state = try StateCheck.run(StateReader(connection), tolerating: leftovers).state } catch {
            guard case .corrupted(_, let location, let reason) = error, !reason.hasSuffix(StorageError.corruptionRemedy) else {
                throw error
            }
            throw .corrupted(file: path, location: location, reason: "\(reason); \(StorageError.corruptionRemedy)")
        }
        leftovers.record(for: path)
        // On a full disk the WAL stays, and the next start verifies the file again.
        guard FileOperations.hasSpaceToCheckpoint(at: path) else { return }
        do {
            _ = try CheckpointMarker(of: path).checkpoint(connection, .truncate, applied: state.applied.index)
        } catch .diskFull {} catch { throw error }
    }
}
