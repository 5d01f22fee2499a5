extension StateReader {
    /// Applying an entry increments revisions and versions, so a stored one must be far from overflowing.
    private static var maxCounter: Int64 { .max / 4 * 3 }

    /// Describes the first inconsistency among the MVCC tables; nil if there is none. The state hash covers the latest states.
    func findMVCCProblem(_ state: StateMetadata) throws(StorageError) -> String? {
        let row = try integers(
            """
            SELECT (SELECT count(*) FROM newest LEFT JOIN revisions AS row ON row.change = newest.change
                    WHERE row.change IS NULL OR row.key <> newest.key OR row.revision <> newest.revision OR row.created <> newest.created
                        OR row.version <> newest.version OR row.version = 0 OR row.lease <> newest.lease
                        OR newest.sum IS NULL AND row.value <> newest.value),
                (SELECT count(*) FROM deleted LEFT JOIN revisions AS row ON row.change = deleted.change
                    WHERE row.change IS NULL OR row.key <> deleted.key OR row.version <> 0),
                (SELECT count(*) FROM deleted WHERE key IN (SELECT key FROM newest)),
                (SELECT count(*) FROM revisions WHERE key NOT IN (SELECT key FROM newest) AND key NOT IN (SELECT key FROM deleted)),
                (SELECT count(*) FROM revisions AS row
                    WHERE revision < (SELECT revision FROM revisions WHERE change < row.change ORDER BY change DESC LIMIT 1)),
                (SELECT count(*) FROM newest WHERE lease <> 0 AND lease NOT IN (SELECT id FROM leases)),
                (SELECT ifnull(max(revision), 0) FROM revisions), (SELECT ifnull(max(change), 0) FROM revisions),
                (SELECT count(*) FROM newest WHERE version NOT BETWEEN 1 AND \(Self.maxCounter) OR created < 0 OR revision < 0),
                (SELECT count(*) FROM revisions
                    WHERE previous NOT BETWEEN 0 AND change - 1 OR jump NOT BETWEEN 0 AND change - 1
                        OR depth NOT BETWEEN 1 AND \(Self.maxCounter)),
                (SELECT ifnull(max(change) - min(change) + 1 - count(*), 0) FROM revisions
                    WHERE revision > \(state.revisions.compacted))
            """, columns: 11)
        guard row.count == 11 else { return "the consistency query returned no result" }
        if row[0] > 0 { return "\(row[0]) keys in newest do not match their change in revisions" }
        if row[1] > 0 { return "\(row[1]) keys in deleted have no deletion in revisions" }
        if row[2] > 0 { return "\(row[2]) keys are both live and deleted" }
        if row[3] > 0 { return "\(row[3]) changes belong to keys that are neither live nor deleted" }
        if row[4] > 0 { return "\(row[4]) changes are not in revision order" }
        if row[5] > 0 { return "\(row[5]) keys have a lease that does not exist" }
        if row[8] > 0 { return "\(row[8]) keys have a version or a revision out of range" }
        // A read at an old revision follows these links, and ends only if each leads backwards.
        if row[9] > 0 { return "\(row[9]) changes have an invalid link to an earlier change" }
        let counters = [state.revisions.current, state.revisions.compacted, state.revisions.change]
        if let invalid = counters.first(where: { $0 < 0 || $0 > Self.maxCounter }) {
            return "the counter \(invalid) is out of range"
        }
        if row[6] > state.revisions.current || row[7] > state.revisions.change {
            return
                "the tables go up to revision \(row[6]) and change \(row[7]), but table state only to \(state.revisions.current) and \(state.revisions.change)"
        }
        if row[10] > 0 { return "\(row[10]) changes after the compaction revision are missing" }
        return state.revisions.compacted > state.revisions.current ? "the compaction revision is above the current revision" : nil
    }
}
