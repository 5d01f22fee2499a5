import Codec
import Raft
import RaftLog
import SQLite
import StorageFiles
import V2Store

extension FullVerification {
    /// Returns true if the whole log is readable and valid.
    func checkLog(_ connection: Connection) -> Bool {
        // A crash during creation may leave the table that preallocates the WAL. It is harmless.
        checkSchema(connection, Schema.log, allowing: ["table growth"])
        guard checkStructure(connection) else { return false }
        let file = connection.path
        let findingsBefore = findings.count
        attempt(file) { () throws(StorageError) in
            let log = try LogContents(connection)
            let chain = try verifyChain(log)
            first = chain.entries == 0 ? nil : log.compactionPoint.position.index.next
            (entries, last, commit) = (chain.entries, chain.tail.position.index, log.hardState.commit)
            for finding in chain.findings { report(finding) }
            let staleRows: Int64
            do {
                let query = try connection.prepare("SELECT count(*) FROM log WHERE \"index\" <= ?")
                try query.bind(1, Int64(clamping: log.compactionPoint.position.index.value))
                defer { query.reset() }
                staleRows = try query.step() ? query.integer(0) : 0
            }
            if staleRows > 0 {
                report(
                    file, "table log",
                    "\(staleRows) entries remain at or before the compaction point \(log.compactionPoint.position.index)")
            }
            try log.requireHardState(consistentWith: chain.tail)
        }
        return findings.count == findingsBefore
    }

    private struct Chain {
        var tail: ChainLink
        var entries: UInt64 = 0
        var findings: [Finding] = []
    }

    private func verifyChain(_ log: LogContents) throws(StorageError) -> Chain {
        var chain = Chain(tail: log.compactionPoint)
        try log.visit(from: log.compactionPoint) { (entry: LogEntry, checksum: UInt32) throws(StorageError) in
            chain.tail = ChainLink(position: entry.position, checksum: checksum)
            chain.entries += 1
            if let problem = FullVerification.problem(entry.payload), chain.findings.count < FullVerification.maxFindings {
                chain.findings.append(
                    Finding(file: directory.log, location: "table log, index \(entry.index)", problem: problem))
            }
            if chain.entries % 10_000 == 0 { progress?("checking the checksum chain", chain.entries, nil) }
            return true
        }
        return chain
    }

    /// The reason why a member could not apply the entry; nil if it can.
    private static func problem(_ payload: EntryPayload) -> String? {
        switch EntryKind(rawValue: payload.kind) {
        case .empty: return nil
        case .keys:
            guard let command = CommandCodec.decode(payload) else { return "a v2 entry in an unknown format" }
            return command.path.isClean ? nil : "its path is not clean: \(command.path.text)"
        case .membership:
            return MembershipCodec.decode(payload) == nil ? "a membership entry in an unknown format" : nil
        case .v2Auth: return V2AuthCodec.decode(payload) == nil ? "a v2Auth entry in an unknown format" : nil
        case .mvcc: return MVCCCodec.decode(payload) == nil ? "a v3 entry in an unknown format" : nil
        case .clock: return ClockCodec.decode(payload) == nil ? "a clock entry in an unknown format" : nil
        case .v3Auth: return V3AuthCodec.decode(payload) == nil ? "a v3Auth entry in an unknown format" : nil
        case nil: return "unknown entry kind \(payload.kind)"
        }
    }
}

extension TreePath {
    /// Whether every segment is preceded by a slash, and none is empty, `.` or `..`.
    var isClean: Bool {
        if bytes.isEmpty { return true }
        let segments = bytes.split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false)
        return segments.first?.isEmpty == true
            && segments.dropFirst().allSatisfy { !$0.isEmpty && !$0.elementsEqual(".".utf8) && !$0.elementsEqual("..".utf8) }
    }
}
