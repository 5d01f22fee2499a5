import Codec
import History
import HistoryStore
import MVCC
import Members
import Raft
import RaftLog
import SQLite
import StateStore
import StateTransfer
import StorageFiles
import V2Store

/// Saves what is readable in a corrupt state database as a backup, and determines what is lost. See docs/repair.md.
///
/// The steps are: copy the rows of all valid pages; repeat the recorded outcomes of the history, which do not depend on
/// lost keys; compare the result with the recorded state hash; and only if it matches, apply the rest of the committed
/// log.
package final class StateSalvage {
    package struct Report: Sendable {
        package var losses = SalvageLosses()
        package var corruptPages: [UInt32] = []
        /// The applied index of the corrupt file; nil if it is unreadable.
        package var stored: Index?
        /// The last entry whose changes the result contains.
        package var reached: Index = 0
        /// Whether the keys matched a recorded state hash.
        package var isVerified = false
        /// Whether pages with a wrong checksum were used; see `ofSingleFile`.
        package var ignoresPageChecksums = false
        /// The member that the files belong to, if its row is readable.
        package var member: Member?
    }

    private let file: String
    private let log: LogContents?
    private let history: RecordedHistory?
    private let progress: ProgressReport?
    private let tables: ReadableTables
    private let keys: SalvagedKeys
    private var metadata: SalvagedMetadata
    private var report = Report()
    /// The state that the keys have reached. Without a readable `state` row, its position and counters are lower
    /// bounds.
    private var mark: StateMark
    private var isMarkExact: Bool
    /// Whether the counters, leases, users and members match `StateChecksum`.
    private let isMetadataVerified: Bool

    /// - Parameters:
    ///   - file: A state database or a backup.
    ///   - history: The member's segments, which must have been verified: a history that breaks off would leave older
    ///     values.
    ///   - scratch: A file to create for intermediate results.
    package init(
        _ file: String, log: LogContents?, history: RecordedHistory?, verifiesPages: Bool = true, scratch: String,
        progress: ProgressReport?
    ) throws(StorageError) {
        self.file = file
        self.log = log
        self.history = history
        self.progress = progress
        tables = try ReadableTables(of: file, verifiesPages: verifiesPages, scratch: scratch, progress: progress)
        progress?("collecting keys", 0, nil)
        keys = try SalvagedKeys(tables)
        let reader = try StateReader(tables.connection)
        let isVerified =
            try tables.connection.integer("SELECT checksum FROM state") != nil && (try? reader.state()) != nil
        metadata = try SalvagedMetadata(tables, reader, isVerified: isVerified)
        isMetadataVerified = isVerified
        try tables.connection.execute("UPDATE state SET checksum = NULL")
        let stored = try? reader.state()
        mark = StateMark(stored ?? StateMetadata())
        isMarkExact = stored != nil
        metadata.ttlClockOffset = stored?.ttlClockOffset ?? 0
        if stored == nil { try estimateMark() }
        report.corruptPages = tables.corruptPages
        report.stored = isMarkExact ? Index(mark.index) : nil
        report.ignoresPageChecksums = !verifiesPages
    }

    /// Reads a file that has no log and no history, such as a backup.
    ///
    /// In a file that is not sealed, a `sqlite3` shell voids the checksum of each page that it writes, even if no row
    /// changes. Such pages are used if all tables are then complete, and either the contents match the state hash and
    /// `StateChecksum`, or nothing else is readable. A flipped bit in a value fails that comparison, so its page stays
    /// unreadable.
    package static func ofSingleFile(_ file: String, scratch: String, progress: ProgressReport?) throws(StorageError)
        -> StateSalvage
    {
        func read(verifiesPages: Bool) throws(StorageError) -> StateSalvage {
            try FileOperations.remove(scratch)
            return try StateSalvage(
                file, log: nil, history: nil, verifiesPages: verifiesPages, scratch: scratch, progress: progress)
        }
        func attempt(verifiesPages: Bool) throws(StorageError) -> StateSalvage? {
            do { return try read(verifiesPages: verifiesPages) } catch {
                if case .diskFull = error { throw error }
                return nil
            }
        }
        var hasVerifiedRows = false
        if let verified = try attempt(verifiesPages: true) {
            if verified.tables.corruptPages.isEmpty { return verified }
            hasVerifiedRows = verified.tables.hasRows
        }
        if let whole = try attempt(verifiesPages: false), whole.tables.areAllComplete {
            guard hasVerifiedRows else { return whole }
            if whole.isMetadataVerified, try whole.keys.confirm(whole.mark.hash, progress: progress) { return whole }
        }
        return try read(verifiesPages: true)
    }

    /// Replaces an unreadable `state` row with the manifest of a backup, or with the newest readable change.
    private func estimateMark() throws(StorageError) {
        func newest(_ columns: (table: String, name: String)...) throws(StorageError) -> Int64 {
            let selects = columns.map { "SELECT max(\"\($0.name)\") AS number FROM \($0.table)" }
            return try tables.connection.integer(
                "SELECT max(number) FROM (\(selects.joined(separator: " UNION ALL ")))") ?? 0
        }
        mark.position.revision = max(1, try newest(("revisions", "revision"), ("newest", "revision")))
        mark.position.keysIndex = UInt64(clamping: try newest(("events", "index"), ("nodes", "modified")))
        if let row = tables.manifest, row.count > 9,
            let hash = StateHash(hex: String(decoding: row[9].bytes, as: UTF8.self))
        {
            let numbers = row[3...5].map { UInt64(clamping: $0.integer ?? 0) }
            mark.position.index = numbers[0]
            mark.term = Term(numbers[1])
            mark.position.keysIndex = numbers[2]
            mark.hash = hash
            isMarkExact = true
        }
        guard let log else { return }
        let time = try newest(("revisions", "time"), ("events", "time"))
        var position = log.compactionPoint.position
        var isFound = false
        try visitLog(after: position.index) { entry in
            if !isFound, time != 0, entry.payload.time == time {
                position = entry.position
                isFound = true
            }
        }
        mark.position.index = position.index.value
        mark.term = position.term
    }

    /// Writes the backup.
    ///
    /// - Parameters:
    ///   - mayDropAuth: Whether to turn authentication off if the root user is lost, instead of throwing.
    ///   - limit: The last entry of the log that may be applied.
    package func write(to backup: String, mayDropAuth: Bool, upTo limit: Index? = nil) throws(StorageError) -> Report {
        let window = usableWindow()
        guard tables.hasRows || window != nil else {
            throw .rejected(
                "\(file) has no readable table, and no history replaces it; restore a backup: etcliteutl restore FILE --data-dir NEW"
            )
        }
        if isMarkExact { report.isVerified = try keys.confirm(mark.hash, progress: progress) }
        if !report.isVerified { try searchEarlierEntries(upTo: window?.start.index ?? mark.index) }
        if let window { try repeatOutcomes(in: window) }
        if isMarkExact, !report.isVerified { report.isVerified = try keys.confirm(mark.hash, progress: progress) }
        let problems = try metadata.complete(attached: keys.leases(), mayDropAuth: mayDropAuth)
        let identity = identity
        report.member = metadata.members.first { $0.id == identity.member }
        _ = try BackupFile.write(to: backup, identity: identity, as: .intermediate) { (path) throws(StorageError) in
            try writeState(to: path, upTo: limit)
        }
        let omitted = try markOmittedEntries()
        report.losses = try keys.losses()
        report.losses.problems = problems + omitted + verificationProblems
        if report.ignoresPageChecksums, !isMetadataVerified {
            report.losses.problems.append("the leases, users and roles are unverified, so any of them may be wrong")
        }
        if !tables.isComplete("schema_migrations") {
            report.losses.problems.append(
                "the file's format is unreadable, so it was read as format 1: any data that only a later format has is missing"
            )
        }
        return report
    }

    private var identity: Identity {
        let ids = tables.manifest?.dropFirst().prefix(2).compactMap {
            MemberID(hex: String(decoding: $0.bytes, as: UTF8.self))
        }
        return log?.identity
            ?? Identity(member: ids?.first ?? .none, cluster: ClusterID(ids?.last?.value ?? 0), origin: "unknown")
    }

    private var verificationProblems: [String] {
        guard !report.isVerified else { return [] }
        guard isMarkExact else {
            return ["the table state is unreadable, so the keys cannot be compared with the state hash"]
        }
        let isMixed = tables.corruptPages.isEmpty || WALFile.hasCheckpointedDroppedFrames(file)
        guard isMixed || report.losses.ranges.isEmpty && report.losses.keys.allSatisfy({ $0.reason == .outdated })
        else {
            return []
        }
        return [
            "the readable keys do not match the state hash: the file was modified or mixes two transactions, "
                + "so any key may be outdated or missing"
        ]
    }

    // MARK: The history

    /// The window of the history that the state database lies in.
    private func usableWindow() -> RetainedWindow? {
        guard let history, let window = history.windows.first(where: { $0.contains(mark.index) }) else { return nil }
        guard isMarkExact else {
            return window.end.revision >= mark.position.revision && window.end.keysIndex >= mark.position.keysIndex
                ? window : nil
        }
        return (try? history.position(at: mark.index)) == mark.position ? window : nil
    }

    /// Entries from before a gap in the history supply names and unreadable values, but cannot show what is current.
    private func searchEarlierEntries(upTo end: UInt64) throws(StorageError) {
        try visitLog(after: 0) { (entry) throws(StorageError) in
            guard entry.index.value <= end else { return }
            for case .put(let request) in entry.payload.operations {
                try keys.offer(request.value, at: request.key)
                try keys.recordName(request.key, in: .v3, exists: true)
            }
            if let command = CommandCodec.decode(entry.payload), command.operation != .expire {
                try keys.recordName(
                    command.path.bytes, in: .v2, exists: ![.delete, .compareAndDelete].contains(command.operation))
            }
        }
        for window in history?.windows ?? [] where window.start.index < end {
            try visitChanges(after: window.start.index, upTo: min(end, window.end.index)) {
                (change) throws(StorageError) in
                if let state = change.after { try keys.offer(state, at: change.key, in: change.space) }
                try keys.recordName(change.key, in: change.space, exists: change.after != nil)
            }
        }
    }

    /// A key's last change in the window is its state at the window's end. All other keys are as in the state database.
    private func repeatOutcomes(in window: RetainedWindow) throws(StorageError) {
        guard let history, let end = history.parts.last(where: { $0.end == window.end.index })?.segment.header.end
        else { return }
        let isIntact = report.isVerified && metadata.isComplete
        if !isIntact, window.start.index == 0 {
            try keys.removeAll()
            mark = .origin
            metadata = SalvagedMetadata()
        }
        let start = isIntact ? mark.index : window.start.index
        try visitChanges(after: start, upTo: end.index) { (change) throws(StorageError) in
            try keys.set(change.after, at: change.key, in: change.space)
        }
        do {
            try history.visitEntries(after: start, upTo: end.index, changesOf: []) { recorded, _ in
                guard recorded.outcome == .applied else { return true }
                let payload = recorded.entry.payload
                if recorded.entry.index.value > mark.index {
                    metadata.apply(payload)
                } else {
                    metadata.applyLeaseChange(payload)
                }
                progress?(
                    "reading leases and users from the history", recorded.entry.index.value - start, end.index - start)
                return true
            }
        } catch { throw StateSalvage.historyError(error) }
        report.isVerified = report.isVerified && start == end.index
        mark = end
        isMarkExact = true
    }

    private func visitChanges(after start: UInt64, upTo end: UInt64, _ body: (KeyChange) throws(StorageError) -> Void)
        throws(StorageError)
    {
        for space in KeySpace.allCases {
            let stage = "reading v\(space.rawValue) changes from the history"
            var failure: StorageError?
            do {
                try history?.visitChanges(of: KeySelection(space, prefix: []), after: start, upTo: end) { change in
                    progress?(stage, change.index - min(start, change.index), end - start)
                    do throws(StorageError) { try body(change) } catch { failure = error }
                    return failure == nil
                }
            } catch { throw StateSalvage.historyError(error) }
            if let failure { throw failure }
        }
    }

    private static func historyError(_ error: HistoryError) -> StorageError {
        let reason = if case .unreadable(let text) = error { text } else { "the history changed while it was read" }
        return .rejected("\(reason); move the file out of member/history, and run this command again")
    }

    // MARK: The log

    /// Visits the log's entries after `index`. A corrupt entry ends the visit; `markOmittedEntries` reports the rest.
    private func visitLog(after index: Index, _ body: (LogEntry) throws(StorageError) -> Void) throws(StorageError) {
        guard let log, let start = try? log.link(at: max(index, log.compactionPoint.position.index)) else { return }
        var failure: StorageError?
        try? log.visit(from: start) { entry, _ in
            progress?("reading the log", entry.index.value - start.position.index.value, nil)
            do throws(StorageError) { try body(entry) } catch { failure = error }
            return failure == nil
        }
        if let failure { throw failure }
    }

    /// Returns the position that the file records.
    private func importState(at position: LogPosition, to path: String) throws(StorageError) -> LogPosition {
        guard metadata.format <= FormatVersion.latest else {
            throw .newerFormat("the history has format \(metadata.format)")
        }
        let target = try StateImport(path)
        target.ttlClockOffset = metadata.ttlClockOffset
        target.format = metadata.format
        target.set(metadata.access, members: metadata.members)
        for (id, seconds) in metadata.leases { target.grant(lease: id, seconds: seconds) }
        try keys.write(to: target, progress: progress)
        target.advance(toIndex: max(target.tree.index, mark.position.keysIndex))
        target.advance(
            toRevision: mark.position.revision, compacted: mark.position.revision > 1 ? mark.position.revision : 0)
        try target.finish(at: position)
        return target.applied
    }

    private func writeState(to path: String, upTo limit: Index?) throws(StorageError) {
        let position = LogPosition(index: Index(mark.index), term: mark.term)
        report.reached = position.index
        var end = position.index
        if report.isVerified, metadata.isComplete, let log, (try? log.link(at: position.index))?.position == position {
            end = try lastApplicableIndex(in: log, after: position)
            if let limit { end = min(end, limit) }
        }
        // An import cannot end at index 0, where a member is until its first flush. A new file is that state.
        if position.index > 0 || end == 0 {
            guard try importState(at: position, to: path) == position, end > position.index else { return }
        }
        report.reached = try StateCopy.catchUp(
            path, with: log, upTo: end, maxV2Events: StateReader.defaultMaxV2Events, progress: progress
        ).applied.index
    }

    /// The end of the committed entries whose outcome is the same in the salvaged state, which lacks old revisions and
    /// may lack members.
    private func lastApplicableIndex(in log: LogContents, after position: LogPosition) throws(StorageError) -> Index {
        let stored = metadata.hasAllMembers ? StoredState(applied: position, members: metadata.members) : nil
        let committed = (try? log.knownCommitIndex(stored: stored)) ?? position.index
        var end = position.index
        try visitLog(after: end) { entry in
            let readsHistory = entry.payload.operations.contains {
                if case .range(let read) = $0 { read.revision > 0 } else { false }
            }
            let needsMembers = entry.payload.kind == EntryKind.membership.rawValue && !metadata.hasAllMembers
            if entry.index == end.next, entry.index <= committed, !readsHistory, !needsMembers { end = entry.index }
        }
        return end
    }

    /// Marks the keys of the entries that the result lacks, and describes the omissions that no list of keys shows.
    private func markOmittedEntries() throws(StorageError) -> [String] {
        let reached = report.reached.value
        for window in history?.windows ?? [] where window.end.index > reached {
            try visitChanges(after: max(reached, window.start.index), upTo: window.end.index) {
                (change) throws(StorageError) in
                try keys.markOutdated(KeySelection(change.space, KeyRange(change.key)))
            }
        }
        var read = UInt64(0)
        var writes = 0
        var authChanges = 0
        try visitLog(after: report.reached) { (entry) throws(StorageError) in
            let payload = entry.payload
            read += 1
            for selection in payload.requestedKeys { try keys.markOutdated(selection) }
            if case .revoke(let leases, _) = MVCCCodec.decode(payload) {
                for lease in leases { try keys.markOutdated(lease: lease) }
            }
            switch EntryKind(rawValue: payload.kind) {
            case .keys, .mvcc: writes += 1
            case .v2Auth: authChanges += 1
            case .v3Auth: if case .logIn = V3AuthCodec.decode(payload) {} else { authChanges += 1 }
            case .empty, .membership, .clock, nil: break
            }
        }
        let last = max((try? log?.last().value) ?? 0, history?.windows.last?.end.index ?? 0)
        guard last > reached, writes + authChanges > 0 || read < last - reached else { return [] }
        var text =
            "log entries \(reached + 1) to \(last) \(isMarkExact ? "were not" : "may not have been") applied: \(writes) writes"
        if authChanges > 0 {
            text += ", and \(authChanges) changes of users, roles or authentication, which you must repeat"
        }
        if read < last - reached {
            text += "; \(last - reached - read) of them cannot be read from the log, so any key may be outdated"
        }
        return [text]
    }
}
