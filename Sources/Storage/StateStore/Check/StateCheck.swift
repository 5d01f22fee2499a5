import SQLite
import StorageFiles

/// Decides whether a copy of the state is sound: its pages have their checksums, its keys add up to its state hash, and its
/// tables agree with each other.
///
/// Page checksums alone cannot tell, because a write that the disk has lost leaves an earlier page whose checksum is valid. The
/// state hash is kept incrementally, so a mismatch remains when the affected keys are changed later.
///
/// A caller that passes `Leftovers` gets the harmless findings there. For any other they are errors too.
package enum StateCheck {
    /// Checks a file in one read transaction. A writer may be running.
    ///
    /// - Throws: `corrupted` if the state is not sound.
    @discardableResult
    package static func run(_ path: String, tolerating leftovers: Leftovers? = nil, isCancelled: @escaping () -> Bool = { false })
        throws(StorageError) -> StateMetadata
    {
        // A new connection has no cached pages.
        let reader = try StateReader(path: path, as: .reader)
        defer { reader.close() }
        reader.connection.interrupt(when: isCancelled)
        return try reader.withSnapshot { () throws(StorageError) in try run(reader, tolerating: leftovers).state }
    }

    /// Checks a member's own file before the member starts on it.
    @discardableResult
    package static func run(in directory: DataDirectory, isCancelled: @escaping () -> Bool = { false }) throws(StorageError)
        -> StateMetadata
    {
        let leftovers = Leftovers()
        let state = try run(directory.stateDatabase, tolerating: leftovers, isCancelled: isCancelled)
        leftovers.record(for: directory.stateDatabase)
        return state
    }

    /// Checks a frozen state, which does not hold back checkpoints.
    package static func run(_ frozen: FrozenState, _ cancellation: CancellationToken, tolerating leftovers: Leftovers? = nil)
        throws(StorageError)
    {
        try frozen.withReader(cancellation) { (reader) throws(StorageError) in _ = try run(reader, tolerating: leftovers) }
    }

    package static func run(_ reader: StateReader, tolerating leftovers: Leftovers? = nil) throws(StorageError) -> (
        state: StateMetadata, summary: StateSummary
    ) {
        let onLostPages = leftovers.map { found in { (text: String) in found.pages = text } }
        try reader.connection.checkIntegrity(onLostPages: onLostPages)
        let (state, summary) = try requireHash(reader)
        func require(_ location: String, _ problem: String?) throws(StorageError) {
            if let problem { throw .corrupted(file: reader.connection.path, location: location, reason: problem) }
        }
        try require("tables newest, deleted and revisions", reader.findMVCCProblem(state, tolerating: leftovers))
        try require("table change_values", ValueLog.findProblem(reader, tolerating: leftovers))
        try require("table events", reader.findEventProblem(state))
        return (state, summary)
    }

    /// The cheap part of the check. It takes long v3 values by their stored checksums.
    package static func requireHash(_ reader: StateReader) throws(StorageError) -> (state: StateMetadata, summary: StateSummary) {
        let (state, summary) = (try reader.state(), try StateSummary(reader, readsLongValues: false))
        try summary.require(state, file: reader.connection.path)
        return (state, summary)
    }
}
