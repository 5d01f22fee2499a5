import Glibc
import Keyspace
import Raft
import Storage
import Synchronization

/// The tree thread: owns the writing side of `tree.db`; commits one layer after the other, and checkpoints.
///
/// `@unchecked Sendable`: `store`, `files`, `wanted`, `triesAgain`, `isUntidy`, `isTidying`, `isCompacting`, `isHistoryHeld`,
/// `isAtRest` and `waitingForTidiness` are confined to its thread; the rest is Sendable itself.
final class TreeWriter: @unchecked Sendable {
    enum Item: Sendable {
        case write(TreeLayer)
        /// Nothing to do but to let go of it: freeing thousands of nodes is this thread's business, as nobody waits for it.
        case free(any Sendable)
        /// The same, and nothing has changed since the last layer: a burst is over.
        case restBegins(any Sendable)
        /// Checkpoint, whatever the size of the WAL: now, and again until the tree holds everything up to there durably.
        case makeDurable(upTo: Index)
        /// The staged snapshot takes the place of the file; `swapped` is called on this thread with what reads it.
        case swap(@Sendable () -> Void)
        /// Give back what space can be had now, a step after the other, and say so. Under load that takes a moment and not all is given.
        case tidy(@Sendable () -> Void)
        case stop
    }

    private let inbox = Inbox<Item>()
    let history = HeldHistory()
    private var store: TreeStore
    private let directory: String
    private let historyEvents: Int
    let readers: ReaderWatch
    private var files: FilePresence
    private let layerBytesMax = Atomic<Int>(.max)
    private let needed = Atomic<Int>(0)
    private let fileLock: TreeFileLock
    private let port: LoopPort
    private let fail: @Sendable (StorageError) -> Never
    /// Of layers committed and not yet taken note of by the apply thread, what was taken out of their hashes.
    private let committed = Mutex<[StateHash]>([])
    private let full = Mutex<Bool>(false)
    private let noticed = Hook<Void>()
    /// The process is about to end, or another tree takes the place of this one: nobody waits for room on a full disk any more.
    private let mustEnd = Atomic<Bool>(false)
    private let mustYield = Atomic<Bool>(false)
    private let total = Atomic<Int>(0)
    private let free = Atomic<Int>(0)
    /// Somebody waits for the tree to be durable up to here. Without new changes nobody would ask again.
    private var wanted: Index?
    /// There was no try yet, or the last one was in vain: a reader was in the way, or the disk is full.
    private var triesAgain: Bool

    /// Something was written since the file was last brought to the size that it needs.
    private var isUntidy = true
    /// A step of that was made, and there is more.
    private var isTidying = false

    /// A compaction of revisions may have left rows that nobody sees any more; also one before the last stop.
    private var isCompacting = true
    /// Somebody still reads some of them.
    private var isHistoryHeld = false

    /// Those who wait for the file to be tidied, and until when at the latest; steady nanoseconds.
    private var waitingForTidiness: [(until: Int64, done: @Sendable () -> Void)] = []
    private static let tidinessNanoseconds: Int64 = 2_000_000_000

    /// No changes gather for a next layer, as far as is known.
    private var isAtRest = false
    /// Pages of the file may be in memory that were of use only while changes came.
    private var hasPages = true

    private static let retryMilliseconds = 250
    /// So long nobody has asked for anything: then memory is given back. Under load layers come as seldom as that.
    private static let pauseMilliseconds = LayerPolicy.ageMillisecondsMax
    private static let pauseAtRestMilliseconds = 250
    /// And so much longer: then the file is tidied.
    private static let restMilliseconds = 4000
    /// Between two steps of it, or of a compaction.
    private static let tidyingMilliseconds = 20

    /// - Parameter directory: the data directory's path.
    init(
        store: TreeStore, directory: String, historyEvents: Int, fileLock: TreeFileLock, port: LoopPort,
        notice: @escaping @Sendable (ReplicaNotice) -> Void, fail: @escaping @Sendable (StorageError) -> Never
    ) {
        self.store = store
        self.directory = directory
        self.historyEvents = historyEvents
        readers = ReaderWatch(file: DataDirectory(path: directory).tree, notice: notice)
        files = FilePresence(database: DataDirectory(path: directory).tree)
        // What the last run has left in the WAL; nobody waits for that.
        triesAgain = store.durable.index < store.state.applied.index
        self.fileLock = fileLock
        self.port = port
        self.fail = fail
    }

    func submit(_ item: Item) { inbox.submit(item) }

    /// Lets go of it here if this thread has time; a thread that waits for room on the disk would gather what it was given.
    func free(_ value: any Sendable) { if inbox.count < Self.freesMax { inbox.submit(.free(value)) } }

    private static let freesMax = 8

    /// `wake` is called after each commit.
    func onCommit(_ wake: @escaping @Sendable () -> Void) { noticed.set { _ in wake() } }

    /// Once for each committed layer: what `TreeStore.write` has returned for it.
    func takeCommit() -> StateHash? { committed.withLock { $0.isEmpty ? nil : $0.removeFirst() } }

    /// The size that the free space of the disk allows a layer. Any thread.
    var layerBytesAllowed: Int { layerBytesMax.load(ordering: .relaxed) }

    /// The disk space that a checkpoint needs which a reader or a full disk is delaying; otherwise 0. Any thread.
    var bytesNeeded: Int { needed.load(ordering: .relaxed) }

    func endSoon() { mustEnd.store(true, ordering: .relaxed) }

    /// Asks for the swap, and waits until the new file is open. The caller has closed its readers.
    func swapAndWait() {
        let answers = Inbox<Void>()
        mustYield.store(true, ordering: .relaxed)
        inbox.submit(.swap { answers.wake() })
        _ = answers.takeAll()
    }

    /// Bytes of the tree's pages as last committed, wherever they stand, and of those the ones that hold nothing.
    var bytes: (total: Int, free: Int) { (total.load(ordering: .relaxed), free.load(ordering: .relaxed)) }

    /// The disk is full: nobody should wait for the layer that is being written.
    var isDiskFull: Bool { full.withLock { $0 } }

    func run() {
        // The view may lag.
        WorkerThread.stepBack()
        do {
            var isStopping = false
            while !isStopping {
                let (items, hasFiles) = try nextItems()
                guard hasFiles else {
                    isStopping = try handleWithoutFiles(items)
                    continue
                }
                if items.isEmpty { try usePause() } else { (isUntidy, isTidying, hasPages) = (true, false, true) }
                for item in items {
                    switch item {
                    case .write(let layer):
                        isAtRest = false
                        try write(layer)
                        try compact()
                        try giveBack(isAtRest: false)
                        try checkpoint(force: wanted != nil)
                    case .free: break
                    case .restBegins: isAtRest = true
                    case .makeDurable(let index):
                        wanted = max(wanted ?? index, index)
                        try checkpoint(force: true)
                    case .swap(let swapped):
                        try swap()
                        swapped()
                    case .tidy(let done): waitingForTidiness.append((WallClock.steady + Self.tidinessNanoseconds, done))
                    case .stop: isStopping = true
                    }
                }
                tellTidiness(isStopping: isStopping)
                if triesAgain, !isStopping { try checkpoint(force: true) }
            }
            try closeStore()
        } catch {
            fail(error)
        }
    }

    /// Waits for items for at most `waitMilliseconds`, and inspects the files and the free space meanwhile.
    private func nextItems() throws(StorageError) -> (items: [Item], hasFiles: Bool) {
        var remaining = waitMilliseconds ?? .max
        while true {
            let slice = min(remaining, WriteRetry.inspectionMilliseconds)
            let items = inbox.takeAll(timeoutMilliseconds: slice)
            remaining -= slice
            let hasFiles = try retrying { () throws(StorageError) in try inspectSpace() }
            if !hasFiles || !items.isEmpty || remaining == 0 { return (items, hasFiles) }
        }
    }

    private func inspectSpace() throws(StorageError) {
        try measureSpace(isBlocked: false)
        // Another program may take the space of a truncated WAL, and the much larger free part of the file could never be returned.
        if store.hasPagesToGiveBack { return }
        // Under load, layers must not wait for a reader; `checkpoint` notices its end, and at rest `tidy` does.
        if store.bytesHeldUp == 0, store.isWALFileTooLong, store.budget.walBytes < Self.amplyBudgetedBytes { try reclaimSpace() }
    }

    /// With a budget of this size, a long WAL is left to `journal_size_limit` and to `tidy`.
    private static let amplyBudgetedBytes = 32 << 20

    private func measureSpace(isBlocked: Bool) throws(StorageError) {
        try store.setBudget(SpaceBudget(diskOf: directory))
        layerBytesMax.store(store.budget.walBytes, ordering: .relaxed)
        let bytes = try isBlocked || store.bytesHeldUp > 0 ? store.checkpointGrowthBytes() + SpaceBudget.headroomBytes : 0
        needed.store(bytes, ordering: .relaxed)
        readers.update(pinnedBytes: store.bytesHeldUp, budget: store.budget)
    }

    /// Handles items while the files are missing and the thread may no longer wait for them. Layers are dropped, because the log
    /// has their entries. Returns true when the thread must end.
    private func handleWithoutFiles(_ items: [Item]) throws(StorageError) -> Bool {
        var isStopping = false
        for item in items {
            switch item {
            case .swap(let swapped):
                try swap()
                swapped()
            case .tidy(let done): done()
            case .stop: isStopping = true
            case .write, .free, .restBegins, .makeDurable: break
            }
        }
        return isStopping
    }

    private func closeStore() throws(StorageError) {
        guard !files.isIntact else { return try store.close() }
        // Truncating the WAL could destroy what a replaced database file still needs from it.
        try store.saveWAL()
        store.leave()
    }

    /// Nobody has asked for anything for a while.
    private func usePause() throws(StorageError) {
        if isCompacting || isHistoryHeld {
            try compact()
            // What has gone leaves free pages.
            isUntidy = true
        }
        if isCompacting { return }
        if hasPages, !isTidying, waitingForTidiness.isEmpty {
            store.forgetPages()
            Allocator.returnFreePages()
            hasPages = false
        } else {
            try tidy()
        }
    }

    private func tellTidiness(isStopping: Bool) {
        let isTidy = !isUntidy && !isCompacting && !isHistoryHeld
        for waiting in waitingForTidiness where isTidy || isStopping || WallClock.steady >= waiting.until { waiting.done() }
        waitingForTidiness.removeAll { isTidy || isStopping || WallClock.steady >= $0.until }
    }

    private var waitMilliseconds: Int? {
        if !waitingForTidiness.isEmpty { return 1 }
        if triesAgain { return TreeWriter.retryMilliseconds }
        if isTidying || isCompacting { return TreeWriter.tidyingMilliseconds }
        if isHistoryHeld { return TreeWriter.retryMilliseconds }
        if hasPages { return isAtRest ? TreeWriter.pauseAtRestMilliseconds : TreeWriter.pauseMilliseconds }
        return isUntidy ? TreeWriter.restMilliseconds : nil
    }

    /// A slice between the layers, so that they never wait for long.
    private func compact() throws(StorageError) {
        do throws(StorageError) {
            let compacted = store.state.revisions.compacted
            let removable = history.removable(of: compacted, at: WallClock.steady)
            isHistoryHeld = removable < compacted
            isCompacting = try store.compactSlice(upTo: removable)
            if isCompacting { try checkpoint(force: false) }
        } catch .diskFull {
            // The next layer brings the next try.
            isCompacting = false
        } catch { throw error }
    }

    /// What was of use only while changes came goes back to the file system, a step at a time.
    private func tidy() throws(StorageError) {
        guard isUntidy, !triesAgain, !isHistoryHeld else { return }
        hasPages = true
        isTidying = try giveBack(isAtRest: true)
        if isTidying { return try checkpoint(force: false) }
        do {
            // With a reader in the way, again after a while.
            guard try store.cutWAL() else { return }
            port.post([.treeDurable(store.durable.index, isAtRest: true)])
        } catch .diskFull {
            // The WAL still has everything; the next layer brings the next try.
        } catch { throw error }
        isUntidy = false
    }

    @discardableResult
    private func giveBack(isAtRest: Bool) throws(StorageError) -> Bool {
        // Where there is no room to move pages there is none to be had by it.
        defer {
            total.store(store.bytes, ordering: .relaxed)
            free.store(store.bytesFree, ordering: .relaxed)
        }
        do { return try store.giveBackStep(isAtRest: isAtRest) } catch {
            guard error.hindrance != nil else { throw error }
            return false
        }
    }

    private func swap() throws(StorageError) {
        let directory = DataDirectory(path: directory)
        try closeStore()
        try open(directory.tree) { () throws(StorageError) in try SnapshotInstall.swap(in: directory) }
    }

    private func open(_ path: String, _ swap: () throws(StorageError) -> Void) throws(StorageError) {
        while true {
            do {
                try fileLock.hold(swap)
                store = try TreeStore(path, historyEvents: historyEvents)
                break
            } catch {
                // Both may be done again, and until then there is no tree to read from. The next start would do it, too.
                guard error.hindrance != nil, !mustEnd.load(ordering: .relaxed) else { throw error }
                sleepBriefly()
            }
        }
        files = FilePresence(database: path)
        isCompacting = true
        committed.withLock { $0.removeAll() }
        mustYield.store(false, ordering: .relaxed)
        if full.withLock({ isFull in
            defer { isFull = false }
            return isFull
        }) {
            port.post([.hindered(.tree, nil)])
        }
    }

    private func write(_ layer: TreeLayer) throws(StorageError) {
        var counted = StateHash()
        let isWritten = try retrying { () throws(StorageError) in
            let start = WallClock.steady
            counted = try store.write(layer)
            port.post([.commitTook(nanoseconds: UInt64(WallClock.steady - start), isLog: false)])
        }
        // Otherwise the log has it all; the next start applies it again.
        guard isWritten else { return }
        committed.withLock { [counted] in $0.append(counted) }
        noticed.call(())
    }

    /// Runs `body` until the files are present and nothing hinders it. Returns false if the thread must end, or swap the tree,
    /// first.
    private func retrying(_ body: () throws(StorageError) -> Void) throws(StorageError) -> Bool {
        var retry = WriteRetry()
        while true {
            do {
                try files.require()
                try body()
                if retry.reported != nil {
                    full.withLock { $0 = false }
                    port.post([.hindered(.tree, nil)])
                }
                return true
            } catch {
                guard let reason = error.hindrance else { throw error }
                if reason == .removed { try store.saveWAL() }
                if retry.recordFailure(reason) {
                    full.withLock { $0 = true }
                    port.post([.hindered(.tree, reason)])
                    if reason == .locked { readers.nameWriter() }
                }
                if mustEnd.load(ordering: .relaxed) || mustYield.load(ordering: .relaxed) {
                    // The apply thread must not wait for a layer that is never written.
                    full.withLock { $0 = true }
                    return false
                }
                if reason == .noRoom, retry.shouldReclaim {
                    try reclaimSpace()
                    try measureSpace(isBlocked: true)
                }
                sleepBriefly()
            }
        }
    }

    /// Truncates the WAL, which also allows the log to be compacted.
    private func reclaimSpace() throws(StorageError) {
        if try store.reclaimSpace() { port.post([.treeDurable(store.durable.index)]) }
    }

    private func checkpoint(force: Bool) throws(StorageError) {
        do {
            if try store.checkpointIfDue(force: force) {
                triesAgain = false
                if let index = wanted, store.durable.index >= index { wanted = nil }
                port.post([.treeDurable(store.durable.index)])
            } else if force {
                triesAgain = true
            }
        } catch .diskFull {
            // The WAL still has everything.
            if force { triesAgain = true }
        } catch {
            throw error
        }
    }
}

/// Between two tries on a full disk.
func sleepBriefly() { usleep(250_000) }

func sleepAMillisecond() { usleep(1000) }
