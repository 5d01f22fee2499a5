import MVCC
import SQLite
import StorageFiles
import V2Store

/// Decides whether a copy of the state is sound: its pages have their checksums, its keys add up to its state hash, and
/// its tables agree with each other.
///
/// Page checksums alone cannot tell, because a write that the disk has lost leaves an earlier page whose checksum is
/// valid. The state hash is kept incrementally, so a mismatch remains when the affected keys are changed later.
///
/// A caller that passes `Leftovers` gets the harmless findings there. For any other they are errors too.
package enum StateCheck {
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

    package static func run(_ reader: StateReader, tolerating leftovers: Leftovers? = nil) throws(StorageError) -> (
        state: StateMetadata, summary: StateSummary
    ) {
        try run(reader, tolerating: leftovers, log: ProgressLog("checking \(reader.connection.path)"))
    }

    package static func run(_ reader: StateReader, tolerating leftovers: Leftovers?, log: ProgressLog?)
        throws(StorageError) -> (state: StateMetadata, summary: StateSummary)
    {
        func step<Value>(_ stage: String, _ body: () throws(StorageError) -> Value) throws(StorageError) -> Value {
            guard let log else { return try body() }
            return try log.countingReads(of: reader.connection, stage: stage, body)
        }
        func require(_ location: String, _ problem: String?) throws(StorageError) {
            if let problem { throw .corrupted(file: reader.connection.path, location: location, reason: problem) }
        }
        let onLostPages = leftovers.map { found in { (text: String) in found.pages = text } }
        try step("step 1 of 3 (structure)") { () throws(StorageError) in
            try reader.connection.checkIntegrity(onLostPages: onLostPages)
        }
        let (state, summary) = try step("step 2 of 3 (keys)") { () throws(StorageError) in try requireHash(reader) }
        try step("step 3 of 3 (values and revisions)") { () throws(StorageError) in
            try require("tables newest, deleted and revisions", reader.findMVCCProblem(state, tolerating: leftovers))
            try require("table change_values", ValueLog.findProblem(reader, tolerating: leftovers))
            try require("table events", reader.findEventProblem(state))
        }
        return (state, summary)
    }

    /// The cheap part of the check. It takes long v3 values by their stored checksums.
    package static func requireHash(_ reader: StateReader) throws(StorageError) -> (
        state: StateMetadata, summary: StateSummary
    ) {
        let state = try reader.state()
        let summary = try StateSummary(reader, trustingValuesUpTo: .max)
        try summary.require(state, file: reader.connection.path)
        return (state, summary)
    }
}

/// Applying an entry increments revisions and versions, so a stored one must be far from overflowing.
private let maxCounter = Int64.max / 4 * 3

extension StateReader {
    /// Describes the first inconsistency among the MVCC tables; nil if there is none. The state hash covers the latest
    /// states.
    package func findMVCCProblem(_ state: StateMetadata, tolerating leftovers: Leftovers? = nil) throws(StorageError)
        -> String?
    {
        let row = try integers(
            """
            SELECT (SELECT count(*) FROM newest), (SELECT count(*) FROM deleted),
                (SELECT count(*) FROM deleted WHERE key IN (SELECT key FROM newest)),
                (SELECT count(*) FROM newest WHERE lease <> 0 AND lease NOT IN (SELECT id FROM leases)),
                (SELECT count(*) FROM newest WHERE version NOT BETWEEN 1 AND \(maxCounter) OR created < 0 OR revision < 0)
            """, columns: 5)
        guard row.count == 5 else { return "the consistency query returned no result" }
        let counters = state.revisions
        let scan = try RevisionScan(connection, compacted: counters.compacted)
        if let invalid = [counters.current, counters.compacted, counters.change].first(where: {
            $0 < 0 || $0 > maxCounter
        }) {
            return "the counter \(invalid) is out of range"
        }
        if scan.last.revision > counters.current || scan.last.change > counters.change {
            return "the tables go up to revision \(scan.last.revision) and change \(scan.last.change), "
                + "but table state only to \(counters.current) and \(counters.change)"
        }
        var unlinked = Int64(scan.unlinked.count)
        if let leftovers, unlinked > 0, !scan.hasPurgedTooFar {
            leftovers.rows.append(
                "\(exchange(&unlinked, with: 0)) changes are back although a compaction has removed them")
        }
        // Leftovers could also be the only sign of a lost link or subtree.
        let withoutPrevious =
            leftovers?.isEmpty == false ? try countChangesWithoutPrevious(after: counters.compacted) : 0
        let problems: [(count: Int64, text: String)] = [
            (row[0] - scan.live, "keys in newest do not match their change in revisions"),
            (scan.wrongValues, "long values differ from those that state_hash covers"),
            (row[1] - scan.deleted, "keys in deleted have no deletion in revisions"),
            (row[2], "keys are both live and deleted"),
            (scan.orphans, "changes belong to keys that are neither live nor deleted since"),
            (withoutPrevious, "changes lack the state that they replaced"),
            (unlinked, "changes are back although a compaction has removed them"),
            (scan.unordered, "changes are not in revision order"),
            (row[3], "keys have a lease that does not exist"),
            (row[4], "keys have a version or a revision out of range"),
            (scan.invalidLinks, "changes have an invalid link to an earlier change"),
            (scan.missing, "changes after the compaction revision are missing"),
        ]
        if let problem = problems.first(where: { $0.count != 0 }) { return "\(problem.count) \(problem.text)" }
        return counters.compacted > counters.current ? "the compaction revision is above the current revision" : nil
    }

    private func countChangesWithoutPrevious(after revision: Int64) throws(StorageError) -> Int64 {
        let condition = "revision > \(revision) AND version <> 1 AND previous NOT IN (SELECT change FROM revisions)"
        return try connection.integer("SELECT count(*) FROM revisions WHERE \(condition)") ?? 0
    }
}

/// Counts from one pass over table `revisions`. That table has the values and may not fit in memory, so it is read in
/// row order.
private struct RevisionScan {
    /// The rows that equal their key's row in `newest`, and the deletions that `deleted` refers to.
    private(set) var live: Int64 = 0
    private(set) var deleted: Int64 = 0
    private(set) var wrongValues: Int64 = 0
    /// The rows that compaction has not passed, and that are newer than anything that `newest` and `deleted` know of
    /// their key.
    private(set) var orphans: Int64 = 0
    /// The superseded rows that compaction has passed. Only a link from a row that it has not reached explains them.
    private(set) var unlinked: Set<Int64> = []
    /// Whether compaction claims to have passed a row that is still readable.
    private(set) var hasPurgedTooFar = false
    private(set) var unordered: Int64 = 0
    /// A read at an old revision follows the links, and ends only if each leads backwards.
    private(set) var invalidLinks: Int64 = 0
    private(set) var missing: Int64 = 0
    private(set) var last: (change: Int64, revision: Int64) = (0, 0)

    init(_ connection: Connection, compacted: Int64) throws(StorageError) {
        let rows = try connection.prepare(
            """
            SELECT row.change, row.revision,
                newest.change = row.change AND newest.revision = row.revision AND newest.created = row.created
                    AND newest.version = row.version AND row.version <> 0 AND newest.lease = row.lease
                    AND (newest.sum IS NOT NULL OR newest.value = row.value),
                deleted.change = row.change AND row.version = 0,
                coalesce(newest.change, deleted.change, 0) < row.change,
                row.previous NOT BETWEEN 0 AND row.change - 1 OR row.jump NOT BETWEEN 0 AND row.change - 1
                    OR row.depth NOT BETWEEN 1 AND \(maxCounter),
                newest.sum, CASE WHEN newest.change = row.change AND newest.sum IS NOT NULL THEN row.value END,
                row.previous
            FROM revisions AS row LEFT JOIN newest ON newest.key = row.key LEFT JOIN deleted ON deleted.key = row.key
            ORDER BY row.change
            """)
        defer { rows.reset() }
        let purged = try connection.integer("SELECT purged_change FROM state") ?? 0
        while try rows.step() {
            let change = rows.integer(0)
            let revision = rows.integer(1)
            live += rows.integer(2)
            deleted += rows.integer(3)
            if change <= purged, revision > compacted { hasPurgedTooFar = true }
            if change > purged {
                orphans += rows.integer(4)
                unlinked.remove(rows.integer(8))
            } else if rows.integer(2) == 0 {
                unlinked.insert(change)
            }
            invalidLinks += rows.integer(5)
            if !rows.isNull(7), StateHash.sum(of: rows.bytes(7)) != UInt64(bitPattern: rows.integer(6)) {
                wrongValues += 1
            }
            if revision < last.revision { unordered += 1 }
            if last.revision > compacted { missing &+= change &- last.change &- 1 }
            last = (change, revision)
        }
    }
}

/// Counts and the state hash, recomputed from all v2 nodes and MVCC keys. Also finds v2 nodes without a valid parent.
package struct StateSummary {
    package private(set) var nodes = 0
    package private(set) var directories = 0
    package private(set) var expiring = 0
    package private(set) var valueBytes = 0
    /// The number of keys in the MVCC store.
    package private(set) var keys = 0
    package private(set) var hash = StateHash()
    /// The first hundred nodes whose parent is missing or not a directory.
    package private(set) var orphans: [TreePath] = []

    /// - Parameters:
    ///   - trustedChange: The long v3 values up to this change are taken by their stored checksums, and not read.
    ///   - progress: Is called periodically with the number of nodes, keys and long values read so far.
    package init(
        _ reader: StateReader, trustingValuesUpTo trustedChange: Int64 = .min, progress: ((Int) -> Void)? = nil
    )
        throws(StorageError)
    {
        var lastParent: TreePath?
        try reader.visitAllNodes { (path: TreePath, node: TreeNode) throws(StorageError) in
            nodes += 1
            directories += node.isDirectory ? 1 : 0
            expiring += node.expiration == nil ? 0 : 1
            valueBytes += node.value.count
            hash.add(path, node)
            if let parent = path.parent, parent != lastParent {
                lastParent = parent
                if !parent.isRoot, try reader.node(at: parent)?.isDirectory != true, orphans.count < 100 {
                    orphans.append(path)
                }
            }
            if nodes % 50_000 == 0 { progress?(nodes) }
            return true
        }
        let withoutKeys = self
        if try addKeysByChecksum(reader, readingValuesAfter: trustedChange, progress) { return }
        // A value differs from its checksum. Only the slow way gives the hash of what the file really holds.
        self = withoutKeys
        try addKeys(reader, progress)
    }

    /// Adds the keys with the stored checksums of their long values, and returns whether the values have those.
    ///
    /// The values are read in the order of their rows, because in the order of their keys each would be a random read.
    /// To save memory, only the totals of the checksums are compared. A weight ties each checksum to its row.
    private mutating func addKeysByChecksum(
        _ reader: StateReader, readingValuesAfter trustedChange: Int64, _ progress: ((Int) -> Void)?
    ) throws(StorageError) -> Bool {
        // An odd factor loses no bit of the checksum.
        func weight(_ change: Int64) -> UInt64 { UInt64(bitPattern: change) << 1 | 1 }
        var changes = SparseBitSet()
        var difference: UInt64 = 0
        let cursor = try reader.mvcc.makeLiveKeyCursor(KeyRange([], .open), lease: nil)
        defer { cursor.stop() }
        while let cached = try cursor.next(), let state = cached.state {
            keys += 1
            hash.add(state, valueSum: cached.valueSum)
            if !cached.hasValue, cached.change > trustedChange {
                changes.insert(cached.change)
                difference &+= cached.valueSum &* weight(cached.change)
            }
            if keys % 50_000 == 0 { progress?(nodes + keys) }
        }
        var done = nodes + keys
        try changes.visitInOrder { (change: Int64) throws(StorageError) in
            let value = try reader.mvcc.value(of: change)
            difference &-= StateHash.sum(of: value) &* weight(change)
            done += 1
            if done % 1000 == 0 { progress?(done) }
        }
        return difference == 0
    }

    private mutating func addKeys(_ reader: StateReader, _ progress: ((Int) -> Void)?) throws(StorageError) {
        let cursor = try reader.mvcc.makeCursor(KeyRange([], .open), withValues: true, withDeleted: false)
        defer { cursor.stop() }
        while let cached = try cursor.next()?.known {
            guard let state = cached.state else { continue }
            keys += 1
            hash.add(state, valueSum: StateHash.sum(of: state.value))
            if keys % 50_000 == 0 { progress?(nodes + keys) }
        }
    }

    /// Throws if a node is orphaned or the hash differs from the one in `state`.
    package func require(_ state: StateMetadata, file: String) throws(StorageError) {
        if let orphan = orphans.first {
            throw .corrupted(
                file: file, location: "table nodes, \(orphan.text)", reason: "its parent is missing or not a directory")
        }
        guard hash == state.hash else {
            throw .corrupted(
                file: file, location: "table state, state_hash",
                reason: "the stored hash is \(state.hash.hex), but the nodes and keys hash to \(hash.hex)")
        }
    }
}
