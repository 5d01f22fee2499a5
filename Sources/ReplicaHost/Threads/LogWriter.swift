import Raft
import Replica
import Storage
import Synchronization
import Wire

/// The log thread: owns `log.db`. It takes all requests that wait, writes them in one transaction and one fsync, and starts over. For
/// a member alone it hands on to the apply thread what it has written, which is committed by that. Nothing else is done here, but
/// cuts and checkpoints when nobody waits.
///
/// `@unchecked Sendable`: confined to its thread, but for `inbox`, `readers`, the atomics and the closures, which are Sendable
/// themselves.
final class LogWriter: @unchecked Sendable {
    enum Item: Sendable {
        /// If it is committed when it is durable, everything behind `handedOn` goes to the apply thread with it.
        case persist(PersistRequest, handedOn: Index)
        /// These entries are committed, durable, and no longer in memory: the apply thread gets them from the file.
        case handOver(after: Index, upTo: Index)
        /// In the place of log and tree, when everything before is written.
        case install(IncomingTree)
        /// The tree is swapped.
        case installed
        case stop
    }

    private let inbox = Inbox<Item>()
    private let store: LogStore
    let readers: ReaderWatch
    /// The files that a commit goes to; checked before each one.
    private let dataFiles: FilePresence
    /// Checked at each inspection.
    private let lockFiles: FilePresence
    /// Steady nanoseconds.
    private var nextInspection: Int64 = 0
    private var lastWrite = WallClock.steady
    private let directory: String
    private let applier: Applier
    private let port: LoopPort
    private let fail: @Sendable (StorageError) -> Never
    /// The index up to which the log is to be compacted; 0: none. Not an item of the inbox, because a write that waits for disk
    /// space must be able to compact the log.
    private let cutTarget = Atomic<UInt64>(0)
    /// The last step of the cut failed; the next attempt waits for an inspection.
    private var isCutBlocked = false
    private var isCutting: Bool { !isCutBlocked && cutTarget.load(ordering: .relaxed) > 0 }
    /// Entries written since the free space was measured.
    private var bytesUnmeasured = 0
    /// The index of the last entry that is known to be committed.
    private let committed = Atomic<UInt64>(0)
    /// Somebody waits for the thread's end.
    private let mustEnd = Atomic<Bool>(false)

    init(
        store: LogStore, directory: String, applier: Applier, port: LoopPort, notice: @escaping @Sendable (ReplicaNotice) -> Void,
        fail: @escaping @Sendable (StorageError) -> Never
    ) {
        self.store = store
        let paths = DataDirectory(path: directory)
        readers = ReaderWatch(file: paths.log, notice: notice)
        self.directory = directory
        dataFiles = FilePresence([paths.log, paths.log + "-wal"])
        lockFiles = FilePresence([paths.lockFile, paths.log + "-shm"])
        self.applier = applier
        self.port = port
        self.fail = fail
    }

    func submit(_ item: Item) { inbox.submit(item) }

    /// Has the log compacted up to `index`, which the tree must hold durably. Any thread.
    func requestCut(upTo index: Index) {
        cutTarget.max(index.value, ordering: .relaxed)
        inbox.wake()
    }

    /// For the hard state, with what is written next: no reason to wake up.
    func note(committed index: Index) { committed.store(index.value, ordering: .relaxed) }

    /// Ends the thread when it has written what it was given; on a full disk, at once.
    func stop() {
        mustEnd.store(true, ordering: .relaxed)
        inbox.submit(.stop)
    }

    /// The thread's body; returns after `stop`.
    func run() {
        do {
            var goesOn = true
            while goesOn {
                // With a cut under way the thread does not sleep: a step between two commits keeps each of them short.
                let items = inbox.takeAll(timeoutMilliseconds: isCutting ? 1 : WriteRetry.inspectionMilliseconds)
                goesOn = try work(items)
                if goesOn { goesOn = try maintain() }
            }
            try end()
        } catch {
            fail(error)
        }
    }

    /// False when the thread must end.
    private func work(_ items: [Item]) throws(StorageError) -> Bool {
        var goesOn = true
        var requests: [(PersistRequest, handedOn: Index)] = []
        for item in items {
            switch item {
            case .persist(let request, let handedOn): requests.append((request, handedOn))
            case .handOver(let index, let upTo): try handOver(after: index, upTo: upTo)
            case .install(let incoming):
                guard try write(requests), try install(incoming) else { return false }
                requests = []
            case .installed:
                guard try untilThereIsRoom({ () throws(StorageError) in try store.finishInstall() }) else { return false }
            case .stop: goesOn = false
            }
        }
        return try write(requests) && goesOn
    }

    /// After this long without a write, free pages beyond `freePageBytesAtRest` are returned to the file system.
    private static let restNanoseconds: Int64 = 5_000_000_000
    private static let freePageBytesAtRest = 8 << 20
    /// Under load the free space is measured after this many bytes, because it can change faster than inspections come.
    private static let bytesBetweenMeasurements = 512 << 10

    /// Compaction, checkpoints and the periodic inspection, between commits. False when the thread must end.
    private func maintain() throws(StorageError) -> Bool {
        let now = WallClock.steady
        let mustInspect = now >= nextInspection
        if mustInspect { isCutBlocked = false }
        if mustInspect || isCutting {
            guard try untilThereIsRoom({ () throws(StorageError) in try lockFiles.require() }) else { return false }
        }
        if mustInspect || bytesUnmeasured >= LogWriter.bytesBetweenMeasurements { measureSpace() }
        if isCutting { try cutStep() }
        // On a full disk the WAL keeps everything, and a later commit brings the next attempt.
        do { try store.checkpointIfDue() } catch .diskFull {} catch { throw error }
        if mustInspect {
            // Earlier than the timeout of the inbox, so that an idle thread inspects each time it wakes.
            nextInspection = now + Int64(WriteRetry.inspectionMilliseconds) * 900_000
            try reclaimExcess(isAtRest: now - lastWrite >= LogWriter.restNanoseconds)
        }
        readers.update(pinnedBytes: store.bytesHeldUp, budget: store.budget)
        return true
    }

    private func measureSpace() {
        bytesUnmeasured = 0
        let budget = SpaceBudget(diskOf: directory)
        guard budget != store.budget else { return }
        store.budget = budget
        port.post([.spaceBudget(budget)])
    }

    private func reclaimExcess(isAtRest: Bool) throws(StorageError) {
        let limit = min(store.budget.freePageBytes, isAtRest ? LogWriter.freePageBytesAtRest : .max)
        // Under load, commits must not wait for a reader; `checkpointIfDue` notices its end. At rest only this does.
        if store.bytesHeldUp > 0, !isAtRest { return }
        let hasExcess = try store.hasSpaceToReclaim(freePageBytesMax: limit)
        let isDue = hasExcess || isCutBlocked || store.bytesHeldUp > 0
        if isDue { try store.reclaimSpace(freePageBytesMax: limit) }
    }

    private func end() throws(StorageError) {
        guard dataFiles.isIntact, lockFiles.isIntact else {
            // A commit or a restart of the WAL could destroy what a replaced database file still needs from it.
            try store.saveWAL()
            return store.abandon()
        }
        // What is committed is known anyway at the next start; here it is for whoever looks into the file.
        try writeCommit()
        try store.close()
    }

    /// False when there is no room and the thread must end.
    private func install(_ incoming: IncomingTree) throws(StorageError) -> Bool {
        let directory = DataDirectory(path: directory)
        guard
            try untilThereIsRoom({ () throws(StorageError) in
                // A try before this one may have got that far.
                if FileOperations.exists(incoming.path) { try SnapshotInstall.stage(incoming.path, in: directory) }
                try store.beginInstall(incoming.manifest)
            })
        else { return false }
        cutTarget.store(0, ordering: .relaxed)
        applier.submit(.install(incoming.manifest) { [inbox] in inbox.submit(.installed) })
        return true
    }

    private func writeCommit() throws(StorageError) {
        noteCommitted()
        var state = store.hardState
        state.commit = max(state.commit, store.committed)
        do { try store.write(state, []) } catch { guard error.hindrance != nil else { throw error } }
    }

    private func noteCommitted() { store.noteCommitted(Index(committed.load(ordering: .relaxed))) }

    /// False when there is no room and nobody will wait for it: the thread must end.
    private func write(_ orders: [(PersistRequest, handedOn: Index)]) throws(StorageError) -> Bool {
        // Of large entries fewer in one transaction: the WAL keeps the size of the largest, and all their answers come at once.
        var group: [(PersistRequest, handedOn: Index)] = []
        var bytes = 0
        for order in orders {
            let size = order.0.entries.bytes
            if !group.isEmpty, bytes + size > min(LogWriter.transactionBytes, store.budget.walBytes) {
                guard try writeGroup(group) else { return false }
                (group, bytes) = ([], 0)
            }
            group.append(order)
            bytes += size
        }
        return try writeGroup(group)
    }

    private static let transactionBytes = 8 << 20

    private func writeGroup(_ orders: [(PersistRequest, handedOn: Index)]) throws(StorageError) -> Bool {
        guard let ticket = orders.last?.0.ticket else { return true }
        noteCommitted()
        let requests = orders.map(\.0)
        let entries = LogWriter.entries(of: requests)
        let changes = requests.map { LogChange(hardState: $0.hardState, truncateFrom: $0.truncateFrom, entries: $0.entries) }
        var messages: [LoopMessage] = []
        // An order without contents only waits for those before it.
        if changes.contains(where: { $0.hardState != nil || $0.truncateFrom != nil || !$0.entries.isEmpty }) {
            let start = WallClock.steady
            guard try untilThereIsRoom({ () throws(StorageError) in
                store.bytesReservedForTree = applier.tree.bytesNeeded
                try store.write(changes)
            }) else { return false }
            lastWrite = WallClock.steady
            bytesUnmeasured += entries.bytes
            messages.append(.commitTook(nanoseconds: UInt64(lastWrite - start), isLog: true))
        }
        messages.append(.persisted(ticket, requests: requests.count, bytes: entries.bytes))
        guard let first = orders.first(where: { $0.0.durableIsCommitted }),
            let last = requests.last(where: { $0.durableIsCommitted })?.entries.last?.index
        else {
            port.post(messages)
            return true
        }
        store.noteCommitted(last)
        // With another member, which may have come meanwhile, what is behind waits for its word.
        let isAll = entries.first?.index == first.handedOn.next && entries.last?.index == last
        let committed = isAll ? entries : entries.filter { $0.index > first.handedOn && $0.index <= last }
        if let start = committed.first?.index { try handOver(after: first.handedOn, upTo: start.previous) }
        waitForApplier()
        // The messages for the loop travel along: one wake-up instead of two.
        try applier.applyHere(committed, messages, hasTime: inbox.count == 0)
        return true
    }

    /// What the requests come to, when a later one has taken back a part of an earlier one.
    private static func entries(of requests: [PersistRequest]) -> [LogEntry] {
        if requests.count == 1 { return requests[0].entries }
        guard requests.contains(where: { $0.truncateFrom != nil }) else { return requests.flatMap(\.entries) }
        var entries: [LogEntry] = []
        for request in requests {
            if let first = request.truncateFrom { entries.removeAll { $0.index >= first } }
            entries += request.entries
        }
        return entries
    }

    private func handOver(after index: Index, upTo: Index) throws(StorageError) {
        var index = index
        while index < upTo {
            let missing = try store.entries(
                after: index, limit: Int(min(1000, upTo.value - index.value)), bytes: LogWriter.bytesHandedOver)
            guard let last = missing.last else {
                throw .damaged(file: "log.db", place: "table log, index \(index.next)", reason: "the entry is missing")
            }
            // It stands in the file; there is no hurry to have it in memory.
            waitForApplier()
            applier.submit(.entries(missing, []))
            index = last.index
        }
    }

    private static let bytesHandedOver = 8 << 20

    /// The apply thread waits for nothing that this one does.
    private func waitForApplier() { while applier.isBehind, !mustEnd.load(ordering: .relaxed) { sleepAMillisecond() } }

    /// Runs `body` again while the disk is full, or something else is in the way that may pass. What it wants to write was proposed already
    /// and must stay next in line; the loop refuses everything new meanwhile. Returns false when the thread must end instead: no client was
    /// answered, so nothing is lost with it.
    private func untilThereIsRoom(_ body: () throws(StorageError) -> Void) throws(StorageError) -> Bool {
        var retry = WriteRetry()
        while true {
            do {
                try dataFiles.require()
                try body()
                if retry.reported != nil { port.post([.hindered(.log, nil)]) }
                return true
            } catch {
                guard let reason = error.hindrance else { throw error }
                if mustEnd.load(ordering: .relaxed) { return false }
                if reason == .removed { try store.saveWAL() }
                if retry.recordFailure(reason) {
                    port.post([.hindered(.log, reason)])
                    if reason == .locked { readers.nameWriter() }
                }
                if reason == .noRoom, retry.shouldReclaim { try reclaimAll() }
                sleepBriefly()
            }
        }
    }

    /// Frees all the space that the log can do without.
    private func reclaimAll() throws(StorageError) {
        measureSpace()
        // The first pass restarts the WAL, which gives the cut space for its commits; the second returns the pages of the cut.
        try store.reclaimSpace(freePageBytesMax: store.budget.freePageBytes)
        if cutTarget.load(ordering: .relaxed) > 0 {
            while try cutStep() {}
            try store.reclaimSpace(freePageBytesMax: store.budget.freePageBytes)
        }
        readers.update(pinnedBytes: store.bytesHeldUp, budget: store.budget)
    }

    /// Deletes one step of the requested cut. Returns true if more can be deleted now; on a full disk the request stays pending.
    @discardableResult
    private func cutStep() throws(StorageError) -> Bool {
        let target = cutTarget.load(ordering: .relaxed)
        guard target > 0 else { return false }
        // A request from before a snapshot was installed deletes nothing, and must not report the snapshot's position.
        let before = store.cut
        defer { if store.cut != before { port.post([.logWasCut(store.cut.position)]) } }
        do {
            guard try store.cutStep(upTo: Index(target)) else { return true }
        } catch {
            guard error.hindrance != nil else { throw error }
            isCutBlocked = true
            return false
        }
        // A higher target may have arrived in the meantime.
        return !cutTarget.compareExchange(expected: target, desired: 0, ordering: .relaxed).exchanged
    }
}
