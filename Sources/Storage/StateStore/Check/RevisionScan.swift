import SQLite
import V2Store

/// Applying an entry increments revisions and versions, so a stored one must be far from overflowing.
let maxCounter = Int64.max / 4 * 3

extension StateReader {
    /// Describes the first inconsistency among the MVCC tables; nil if there is none. The state hash covers the latest
    /// states.
    ///
    /// - Parameter pass: If it has accepted the tables, they are not read again.
    package func findMVCCProblem(_ state: StateMetadata, after pass: FastPass?, tolerating leftovers: Leftovers? = nil)
        throws(StorageError) -> String?
    {
        let counters = state.revisions
        let scan =
            if let pass { RevisionScan(order: pass.order) } else {
                try RevisionScan(connection, compacted: counters.compacted)
            }
        let unknownLeases = try connection.integer(
            "SELECT count(*) FROM newest WHERE lease <> 0 AND lease NOT IN (SELECT id FROM leases)")
        if let invalid = [counters.current, counters.compacted, counters.change].first(where: {
            $0 < 0 || $0 > maxCounter
        }) {
            return "the counter \(invalid) is out of range"
        }
        if scan.order.last.revision > counters.current || scan.order.last.change > counters.change {
            return "the tables go up to revision \(scan.order.last.revision) and change \(scan.order.last.change), "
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
            (scan.unmatchedKeys, "keys in newest do not match their change in revisions"),
            (scan.wrongValues, "long values differ from those that state_hash covers"),
            (scan.unmatchedDeletions, "keys in deleted have no deletion in revisions"),
            (scan.liveAndDeleted, "keys are both live and deleted"),
            (scan.orphans, "changes belong to keys that are neither live nor deleted since"),
            (withoutPrevious, "changes lack the state that they replaced"),
            (unlinked, "changes are back although a compaction has removed them"),
            (scan.order.unordered, "changes are not in revision order"),
            (unknownLeases ?? 0, "keys have a lease that does not exist"),
            (scan.invalidKeys, "keys have a version or a revision out of range"),
            (scan.invalidLinks, "changes have an invalid link to an earlier change"),
            (scan.order.missing, "changes after the compaction revision are missing"),
        ]
        if let problem = problems.first(where: { $0.count != 0 }) { return "\(problem.count) \(problem.text)" }
        return counters.compacted > counters.current ? "the compaction revision is above the current revision" : nil
    }

    private func countChangesWithoutPrevious(after revision: Int64) throws(StorageError) -> Int64 {
        let condition = "revision > \(revision) AND version <> 1 AND previous NOT IN (SELECT change FROM revisions)"
        return try connection.integer("SELECT count(*) FROM revisions WHERE \(condition)") ?? 0
    }
}

/// Checks that the rows of `revisions` are in the order of their revisions, and that only compaction has left gaps.
struct ChangeOrder {
    let compacted: Int64
    private(set) var unordered: Int64 = 0
    private(set) var missing: Int64 = 0
    private(set) var last: (change: Int64, revision: Int64) = (0, 0)

    init(compacted: Int64) { self.compacted = compacted }

    var isValid: Bool { unordered == 0 && missing == 0 }

    mutating func add(change: Int64, revision: Int64) {
        if revision < last.revision { unordered += 1 }
        if last.revision > compacted { missing &+= change &- last.change &- 1 }
        last = (change, revision)
    }
}

/// Counts the inconsistent rows by joining each row of `revisions` with its key in `newest` and `deleted`. This defines
/// which tables are sound, but takes a random lookup for each row, so it runs only if the `FastPass` is in doubt.
///
/// Table `revisions` has the values and may not fit in memory, so it is read in row order.
struct RevisionScan {
    /// A condition on a row of `newest`.
    static let isInvalidKey = "version NOT BETWEEN 1 AND \(maxCounter) OR created < 0 OR revision < 0"
    /// A condition on `revisions AS row`. A read at an old revision follows the links, and ends only if each leads
    /// backwards.
    static let hasInvalidLink = """
        row.previous NOT BETWEEN 0 AND row.change - 1 OR row.jump NOT BETWEEN 0 AND row.change - 1
            OR row.depth NOT BETWEEN 1 AND \(maxCounter)
        """

    /// The rows of `newest` that no row of `revisions` equals, and the rows of `deleted` that refer to no deletion.
    private(set) var unmatchedKeys: Int64 = 0
    private(set) var unmatchedDeletions: Int64 = 0
    private(set) var liveAndDeleted: Int64 = 0
    private(set) var invalidKeys: Int64 = 0
    private(set) var wrongValues: Int64 = 0
    /// The rows that compaction has not passed, and that are newer than anything that `newest` and `deleted` know of
    /// their key.
    private(set) var orphans: Int64 = 0
    /// The superseded rows that compaction has passed. Only a link from a row that it has not reached explains them.
    private(set) var unlinked: Set<Int64> = []
    /// Whether compaction claims to have passed a row that is still readable.
    private(set) var hasPurgedTooFar = false
    private(set) var invalidLinks: Int64 = 0
    private(set) var order: ChangeOrder

    /// The result for tables that are known to agree.
    init(order: ChangeOrder) { self.order = order }

    init(_ connection: Connection, compacted: Int64) throws(StorageError) {
        func count(_ rows: String) throws(StorageError) -> Int64 {
            try connection.integer("SELECT count(*) FROM \(rows)") ?? 0
        }
        order = ChangeOrder(compacted: compacted)
        unmatchedKeys = try count("newest")
        unmatchedDeletions = try count("deleted")
        liveAndDeleted = try count("deleted WHERE key IN (SELECT key FROM newest)")
        invalidKeys = try count("newest WHERE \(Self.isInvalidKey)")
        let rows = try connection.prepare(
            """
            SELECT row.change, row.revision,
                newest.change = row.change AND newest.revision = row.revision AND newest.created = row.created
                    AND newest.version = row.version AND row.version <> 0 AND newest.lease = row.lease
                    AND (newest.sum IS NOT NULL OR newest.value = row.value),
                deleted.change = row.change AND row.version = 0,
                coalesce(newest.change, deleted.change, 0) < row.change,
                \(Self.hasInvalidLink),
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
            unmatchedKeys -= rows.integer(2)
            unmatchedDeletions -= rows.integer(3)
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
            order.add(change: change, revision: revision)
        }
    }
}
