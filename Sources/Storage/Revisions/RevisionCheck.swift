extension TreeReader {
    /// Applying an entry increments revisions and versions, so a stored one must be far from overflowing.
    private static var maxCounter: Int64 { .max / 4 * 3 }

    /// Why the tables of the store with revisions do not fit together; nil when they do. The state hash speaks for the newest states.
    func problemOfRevisions(_ state: TreeState) throws(StorageError) -> String? {
        guard revisions != nil else { return nil }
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
                        OR depth NOT BETWEEN 1 AND \(Self.maxCounter))
            """, columns: 10)
        guard row.count == 10 else { return "they cannot be counted" }
        if row[0] > 0 { return "\(row[0]) keys in newest are not what their change in revisions says" }
        if row[1] > 0 { return "\(row[1]) keys in deleted have no deletion in revisions" }
        if row[2] > 0 { return "\(row[2]) keys are both there and deleted" }
        if row[3] > 0 { return "\(row[3]) changes are of keys that nothing else speaks of" }
        if row[4] > 0 { return "\(row[4]) changes are not in the order of their revisions" }
        if row[5] > 0 { return "\(row[5]) keys have a lease that is not there" }
        if row[8] > 0 { return "\(row[8]) keys have a version or a revision out of range" }
        // A read at an old revision follows these links, and ends only if each leads backwards.
        if row[9] > 0 { return "\(row[9]) changes have an invalid link to an earlier change" }
        let counters = [state.revisions.current, state.revisions.compacted, state.revisions.change]
        if let wrong = counters.first(where: { $0 < 0 || $0 > Self.maxCounter }) { return "the counter \(wrong) is out of range" }
        if row[6] > state.revisions.current || row[7] > state.revisions.change {
            return "they go up to revision \(row[6]) and change \(row[7]), the tree only to \(state.revisions.current) and \(state.revisions.change)"
        }
        return state.revisions.compacted > state.revisions.current ? "more is compacted than there is" : nil
    }
}
