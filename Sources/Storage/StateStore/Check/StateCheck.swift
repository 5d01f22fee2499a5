import SQLite
import StorageFiles

/// Decides whether a copy of the state is sound: its pages have their checksums, its keys add up to its state hash, and
/// its tables agree with each other.
///
/// Page checksums alone cannot tell, because a write that the disk has lost leaves an earlier page whose checksum is
/// valid. The state hash is kept incrementally, so a mismatch remains when the affected keys are changed later.
///
/// A caller that passes `Leftovers` gets the harmless findings there. For any other they are errors too.
package enum StateCheck {
    /// The number of threads that a check may use.
    package enum Threads: Sendable {
        /// For work in the background, which leaves the other cores to the clients.
        case one
        /// For a command or a new member that is waiting. It applies only to a file that cannot change.
        case two
    }

    /// Checks a file in one read transaction. A writer may be running.
    ///
    /// - Throws: `corrupted` if the state is not sound.
    @discardableResult
    package static func run(
        _ path: String, tolerating leftovers: Leftovers? = nil, isCancelled: @escaping () -> Bool = { false }
    )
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
    package static func run(in directory: DataDirectory, isCancelled: @escaping () -> Bool = { false })
        throws(StorageError)
        -> StateMetadata
    {
        let leftovers = Leftovers()
        let state = try run(directory.stateDatabase, tolerating: leftovers, isCancelled: isCancelled)
        leftovers.record(for: directory.stateDatabase)
        return state
    }

    /// Checks a frozen state, which does not hold back checkpoints. No progress is logged, because this is routine
    /// work that is often slowed down on purpose.
    package static func run(
        _ frozen: FrozenState, _ cancellation: CancellationToken, tolerating leftovers: Leftovers? = nil
    )
        throws(StorageError)
    {
        try frozen.withReader(cancellation) { (reader) throws(StorageError) in
            _ = try run(reader, tolerating: leftovers, log: nil)
        }
    }

    package static func run(
        _ reader: StateReader, tolerating leftovers: Leftovers? = nil, threads: Threads = .one
    ) throws(StorageError) -> (state: StateMetadata, summary: StateSummary) {
        try run(reader, tolerating: leftovers, threads: threads, log: ProgressLog("checking \(reader.connection.path)"))
    }

    package static func run(
        _ reader: StateReader, tolerating leftovers: Leftovers?, threads: Threads = .one, log: ProgressLog?
    ) throws(StorageError) -> (state: StateMetadata, summary: StateSummary) {
        func step<Value>(_ stage: String, passes: Int = 1, _ body: () throws(StorageError) -> Value)
            throws(StorageError) -> Value
        {
            guard let log else { return try body() }
            return try log.countingReads(of: reader.connection, stage: stage, passes: passes, body)
        }
        func require(_ location: String, _ problem: String?) throws(StorageError) {
            if let problem { throw .corrupted(file: reader.connection.path, location: location, reason: problem) }
        }
        let pending = threads == .two ? FastPassThread(beside: reader.connection) : nil
        defer { pending?.cancel() }
        let onLostPages = leftovers.map { found in { (text: String) in found.pages = text } }
        try step("step 1 of 3 (structure)", passes: Connection.integrityCheckPasses) { () throws(StorageError) in
            try reader.connection.checkIntegrity(onLostPages: onLostPages)
        }
        let state = try reader.state()
        let pass = try step("step 2 of 3 (keys and values)") { () throws(StorageError) in
            if let pending { try pending.wait() } else { try FastPass(reader) }
        }
        let summary = try step("step 3 of 3 (references)") { () throws(StorageError) in
            let summary = if let pass { pass.summary } else { try StateSummary(reader, trustingValuesUpTo: .max) }
            try summary.require(state, file: reader.connection.path)
            let problem = try reader.findMVCCProblem(state, after: pass, tolerating: leftovers)
            try require("tables newest, deleted and revisions", problem)
            try require("table change_values", ValueLog.findProblem(reader, tolerating: leftovers))
            try require("table events", reader.findEventProblem(state))
            return summary
        }
        return (state, summary)
    }

    /// The cheap part of the check. It takes long v3 values by their stored checksums.
    package static func requireHash(_ reader: StateReader) throws(StorageError) {
        let state = try reader.state()
        try StateSummary(reader, trustingValuesUpTo: .max).require(state, file: reader.connection.path)
    }
}
