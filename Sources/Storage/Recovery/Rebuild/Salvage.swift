import HistoryStore
import Raft
import RaftLog
import Repair
import StateTransfer
import StorageFiles

/// Creates a new single-member cluster from what is readable in a corrupt data directory or backup.
package struct Salvage: Sendable {
    /// The member's name and peer URLs. Nil keeps those of the corrupt member, if they are readable.
    package var name: String?
    package var peerURLs: [String]?
    /// See `Restore.bump`.
    package var bump: UInt64?
    /// Turns authentication off if the root user is lost. Otherwise that is an error.
    package var mayDropAuth = false

    package init() {}

    package struct Report: Sendable {
        /// The state database or backup that was read.
        package let file: String
        package var salvaged: StateSalvage.Report
        package let restored: Restore.Report
        package let name: String
        /// Whether `replay` can rebuild the source without a loss.
        package let canReplay: Bool
        package let notices: [String]
    }

    package func run(_ path: String, into new: String, progress: ProgressReport? = nil) throws(StorageError) -> Report {
        let builder = try DirectoryBuilder(new, from: DataDirectory(path: path))
        let source = try Source(path, progress: progress)
        let work = builder.scratch
        let backup = work + "/backup.db"
        func suggestingReplay(_ error: StorageError) -> StorageError {
            guard source.canReplay, error.writeStall != .diskFull else { return error }
            return .rejected(
                "\(error). Better, rebuild the member without a loss: etcliteutl replay \(path) --into \(new)")
        }
        var salvaged: StateSalvage.Report
        do throws(StorageError) {
            salvaged = try source.read(scratch: work + "/rows.db", progress: progress)
                .write(to: backup, mayDropAuth: mayDropAuth, upTo: source.confirmed)
        } catch {
            throw suggestingReplay(error)
        }
        try FileOperations.remove(work + "/rows.db")
        salvaged.losses.problems += source.problems
        progress?("creating \(new)", 0, nil)
        let name = name ?? salvaged.member.flatMap { $0.name.isEmpty ? nil : $0.name } ?? "default"
        var restore = Restore(name: name, peerURLs: peerURLs ?? salvaged.member?.peerURLs, bump: bump)
        restore.isMembershipExplicit = true
        restore.sourceTime = restore.time
        if source.file != path { restore.pendingHoldSeconds = (try? DataDirectory(path: path).holdSeconds()) ?? 0 }
        restore.marksCompacted = true
        restore.mayDropAuth = mayDropAuth
        let restored = try Result { () throws(StorageError) in
            try restore.run(backup, with: builder, isIntermediate: true)
        }.mapError { $0.isCorruption ? suggestingReplay($0) : $0 }.get()
        var notices = source.notices + restored.notices
        if source.file != path, restored.backup.configuration.hasVoters(besides: restored.backup.member) {
            salvaged.losses.problems.append(Doubt.stoppedMemberNotice)
        }
        if salvaged.ignoresPageChecksums {
            notices.append(
                "some pages have wrong checksums, as after a write with sqlite3. They were read unverified, "
                    + "and the contents were compared with the recorded hashes instead")
        }
        return Report(
            file: source.file, salvaged: salvaged, restored: restored, name: name, canReplay: source.canReplay,
            notices: notices)
    }
}

/// The files that a salvage reads.
private struct Source {
    let file: String
    private(set) var log: LogContents?
    private(set) var history: RecordedHistory?
    /// Set for a recording that ends with unconfirmed changes.
    private(set) var confirmed: Index?
    private(set) var canReplay = false
    private(set) var problems: [String] = []
    private(set) var notices: [String] = []

    init(_ path: String, progress: ProgressReport?) throws(StorageError) {
        guard FileOperations.isDirectory(path) || !FileOperations.exists(path) else {
            file = path
            return
        }
        let directory = try ReadOnlyOpen.directory(path)
        if directory.lockHolder != .unlocked {
            throw .rejected(
                "a server is running on \(path), so its files keep changing; stop it, and run this command again")
        }
        let marker = CorruptionMarker(in: directory)
        file = marker.stateDatabase ?? directory.stateDatabase
        if marker.isDiverged {
            problems.append("this member's state differed from the majority's, so any key may be wrong")
        }
        var readError: StorageError?
        do { log = try DirectoryReader.logOnly(directory, allowsShortLog: true) { readError = $0 } } catch {
            problems.append("the log is unreadable, so the last writes may be missing: \(error)")
        }
        do { try openHistory(directory, progress) } catch { notices.append("the history is not used: \(error)") }
        canReplay = canReplay || log?.compactionPoint == .origin
        if let readError {
            problems.append("the end of the log cannot be verified, so the last writes may be missing: \(readError)")
            canReplay = false
        }
        guard let log else { return }
        let freshness = Freshness(of: directory, log: .success(log), stored: nil, isResponsive: true)
        if let loss = freshness.lossNotice {
            problems.append(loss)
            canReplay = false
        }
        if let notice = freshness.recorderNotice { notices.append(notice) }
        if freshness.unconfirmedTail != nil {
            confirmed = log.confirmed
            canReplay = false
            notices.append("the unconfirmed changes after index \(log.confirmed) are omitted")
        }
    }

    func read(scratch: String, progress: ProgressReport?) throws(StorageError) -> StateSalvage {
        guard log != nil || history != nil else {
            return try StateSalvage.ofSingleFile(file, scratch: scratch, progress: progress)
        }
        return try StateSalvage(file, log: log, history: history, scratch: scratch, progress: progress)
    }

    private mutating func openHistory(_ directory: DataDirectory, _ progress: ProgressReport?) throws(StorageError) {
        let files = try HistoryDirectory(of: directory, cluster: log?.identity.cluster)
        var errors = files.unreadable.map(\.error)
        var intact: [SegmentCatalog.Item] = []
        for (offset, item) in files.segments.enumerated() {
            progress?("checking the history files", UInt64(offset), UInt64(files.segments.count))
            do {
                try item.open().verify()
                intact.append(item)
            } catch { errors.append(error) }
        }
        notices += errors.map { "a history file is not used: \($0)" }
        history = try RecordedHistory(intact)
        if let log { canReplay = errors.isEmpty && files.reachesStart(of: log) }
    }
}

extension HistoryDirectory {
    /// Whether a base snapshot and the segments after it lead to the entries that the log still has.
    func reachesStart(of log: LogContents) -> Bool {
        restorable.contains { $0.end.index >= log.compactionPoint.position.index.value }
    }
}
