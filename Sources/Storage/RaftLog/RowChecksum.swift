import Codec
import Raft
import SQLite
import StorageFiles

/// Checksums for the two rows of `log.db` that the entry chain does not cover: the hard state and the compaction point.
///
/// A term or vote that is misread, or read as empty, would permit a second vote in one term. So any mismatch counts as
/// corruption and stops the reader.
enum RowChecksum {
    static func of(_ state: HardState) -> UInt32 { of(state.term.value, state.vote.value, state.commit.value) }

    static func of(_ link: ChainLink) -> UInt32 {
        of(link.position.index.value, link.position.term.value, UInt64(link.checksum))
    }

    private static func of(_ values: UInt64...) -> UInt32 {
        var checksum = CRC32C()
        for value in values { checksum.update(value) }
        return checksum.value
    }

    static func readHardState(_ connection: Connection) throws(StorageError) -> HardState {
        func corruption(_ column: String, _ reason: String) -> StorageError {
            .corrupted(file: connection.path, location: "table hard_state\(column)", reason: reason)
        }
        let row = try connection.prepare("SELECT term, vote, \"commit\", checksum FROM hard_state")
        defer { row.reset() }
        guard try row.step() else { throw corruption("", "it is empty") }
        guard row.integer(0) >= 0 else { throw corruption(", term", "it is negative") }
        guard row.integer(2) >= 0 else { throw corruption(", commit", "it is negative") }
        let text = row.text(1)
        guard let vote = text.isEmpty ? MemberID.none : MemberID(hex: text),
            text.isEmpty || (vote != .none && vote.description == text)
        else {
            throw corruption(", vote", "\"\(text)\" is not a member id")
        }
        let state = HardState(term: Term(UInt64(row.integer(0))), vote: vote, commit: Index(UInt64(row.integer(2))))
        if row.isNull(3) || row.integer(3) != Int64(of(state)) {
            throw corruption(
                ", checksum",
                "it does not match term \(state.term), vote \"\(text)\" and commit \(state.commit): the row was modified"
            )
        }
        return state
    }

    /// Selects the latest compaction point: index, term, chain checksum and row checksum.
    static let compactionPointSQL =
        "SELECT \"index\", term, checksum, row_checksum FROM snapshots ORDER BY \"index\" DESC LIMIT 1"

    /// Runs `compactionPointSQL`. Nil if the log was never compacted.
    static func readCompactionPoint(_ row: Statement, file: String) throws(StorageError) -> ChainLink? {
        defer { row.reset() }
        guard try row.step() else { return nil }
        guard let position = row.position, let checksum = UInt32(exactly: row.integer(2)) else {
            throw .corrupted(file: file, location: "table snapshots", reason: "a number is out of range")
        }
        let link = ChainLink(position: position, checksum: checksum)
        if row.isNull(3) || row.integer(3) != Int64(of(link)) {
            throw .corrupted(
                file: file, location: "table snapshots, index \(link.position.index)",
                reason:
                    "its checksum does not match term \(link.position.term) and chain checksum \(checksum): the row was modified"
            )
        }
        return link
    }
}
