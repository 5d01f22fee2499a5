import Codec
import FoundationEssentials
import GoCompat
import Members
import Raft
import RaftLog
import StateTransfer
import StorageFiles

/// The files with which a host takes part in a restore of several members. Every step can be repeated after a crash. Use
/// it under the lock of the data directory.
package struct RestoredHost {
    private let directory: DataDirectory
    package private(set) var vote: RestoreVote

    /// Returns nil for a directory that no such restore has made.
    package init?(_ directory: DataDirectory) throws(StorageError) {
        guard directory.awaitsAgreement || FileOperations.exists(directory.restoreRecord) else { return nil }
        let text: String = FileOperations.readSystemFile(directory.restoreRecord) ?? ""
        guard let vote = try? CheckedJSON.decode(RestoreVote.self, from: text.utf8) else {
            throw .rejected(
                "\(directory.restoreRecord) is missing, unreadable or corrupt; check its owner, or "
                    + (directory.awaitsAgreement
                        ? "restore this host again" : "remove it, since only a host that has yet to start needs it"))
        }
        self.directory = directory
        self.vote = vote
    }

    static func write(_ vote: RestoreVote, in directory: DataDirectory) throws(StorageError) {
        guard let json = try? JSONEncoder().encode(vote) else {
            throw .failed("cannot encode \(directory.restoreRecord)")
        }
        try FileOperations.replace(directory.restoreRecord, with: String(decoding: json, as: UTF8.self) + "\n")
    }

    /// Makes a new vote durable. No other host may see it before.
    package mutating func store(_ vote: RestoreVote) throws(StorageError) {
        try Self.write(vote, in: directory)
        self.vote = vote
        if vote.result == nil { Failpoint.hit("restore.voted") } else { Failpoint.hit("restore.agreed") }
    }

    /// Gives the member the IDs and the counters of the stored result, and its real log.
    package func finish() throws(StorageError) {
        guard let result = vote.result, let own = result.members[vote.own.name] else {
            preconditionFailure("restore: only a host with a result finishes")
        }
        let log: String = directory.member + "/log.db"
        if try !LogStore.hasIdentity(log) {
            let provisional: LogContents = try DirectoryReader.logOnly(directory)
            defer { provisional.connection.close() }
            var start: ClusterStart = ClusterStart(
                identity: Identity(
                    member: MemberID(own), cluster: ClusterID(result.cluster), origin: provisional.identity.origin),
                members: result.members.map {
                    Member(id: MemberID($0.value), name: $0.key, peerURLs: vote.peerURLs[$0.key] ?? [])
                })
            start.counters = result.counters
            start.marksCompacted = vote.marksCompacted
            start.payloads = try provisional.entries(after: provisional.compactionPoint.position.index, limit: .max)
                .map(\.payload)
            for offset in start.payloads.indices { start.payloads[offset].time = result.time }
            try start.write(in: directory, log: log)
        }
        for path in [log, directory.member] { try FileOperations.synchronize(path) }
        Failpoint.hit("restore.logged")
        for suffix in ["-wal", "-shm", ".end", ".commit", ""] {
            try FileOperations.remove(directory.provisionalLog + suffix)
        }
        try FileOperations.synchronize(directory.member)
    }
}
