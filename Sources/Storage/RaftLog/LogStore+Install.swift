import Raft
import SQLite
import StorageFiles

extension LogStore {
    /// The row in the `install` table.
    package struct Installation: Equatable, Sendable {
        package var position: LogPosition
        package var stateHash: String
    }

    /// The installation that was begun but not finished, if any.
    package func pendingInstallation() throws(StorageError) -> Installation? { try LogContents(connection).pendingInstallation() }

    /// Deletes all entries, continues the log after the snapshot, and records the pending swap, in one durable transaction.
    ///
    /// No entry that other members rely on is lost: the Raft core installs only a committed snapshot whose position is not in its
    /// log.
    package func beginInstall(at link: ChainLink, stateHash: String) throws(StorageError) {
        guard link.position.index > committed else {
            throw .corrupted(
                file: connection.path, location: "table snapshots",
                reason:
                    "cannot install a snapshot at entry \(link.position.index): entries up to \(committed) are already committed")
        }
        var state = hardState
        state.term = max(state.term, link.position.term)
        // A vote is valid only in its term.
        if state.term != hardState.term { state.vote = .none }
        state.commit = link.position.index
        try lowerEndMarker(to: link.position.index)
        do {
            try connection.transaction { () throws(SQLiteError) in
                try connection.execute("DELETE FROM log")
                try connection.execute("DELETE FROM snapshots")
                try LogStore.recordCompactionPoint(link, connection)
                try save(state)
                let row = try connection.prepare("INSERT OR REPLACE INTO install VALUES (1, ?, ?, ?, datetime('now'))")
                try row.bind(1, Int64(bitPattern: link.position.index.value))
                try row.bind(2, Int64(bitPattern: link.position.term.value))
                try row.bind(3, text: stateHash)
                try row.run()
                Failpoint.hit("install.before-commit")
            }
        } catch {
            connection.rollBack()
            throw StorageError(error)
        }
        Failpoint.hit("install.log-reset")
        (compactionPoint, tail, hardState) = (link, link, state)
        advanceCommitIndex(link.position.index)
        try advanceEndMarker()
    }

    /// Clears the record of the pending swap.
    package func finishInstall() throws(StorageError) {
        do {
            try connection.transaction { () throws(SQLiteError) in try connection.execute("DELETE FROM install") }
        } catch {
            connection.rollBack()
            throw StorageError(error)
        }
        Failpoint.hit("install.finished")
    }
}

extension LogContents {
    package func pendingInstallation() throws(StorageError) -> LogStore.Installation? {
        let row = try mapErrors { () throws(SQLiteError) in
            try connection.prepare("SELECT \"index\", term, state_hash FROM install")
        }
        defer { row.reset() }
        guard try mapErrors({ () throws(SQLiteError) in try row.step() }) else { return nil }
        guard row.integer(0) >= 0, row.integer(1) >= 0 else {
            throw .corrupted(file: connection.path, location: "table install", reason: "a number is out of range")
        }
        return LogStore.Installation(
            position: LogPosition(index: Index(UInt64(row.integer(0))), term: Term(UInt64(row.integer(1)))),
            stateHash: row.text(2))
    }
}
