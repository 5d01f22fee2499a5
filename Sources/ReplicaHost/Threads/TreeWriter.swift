import Glibc
import Keyspace
import Raft
import Storage
import Synchronization

/// The tree thread: owns the writing side of `tree.db`; commits one layer after the other, and checkpoints.
///
/// `@unchecked Sendable`: `store`, `readers`, `wanted`, `triesAgain`, `isUntidy`, `isTidying`, `isCompacting`, `isHistoryHeld`, `isAtRest` and `waitingForTidiness` are confined
/// to its thread; the rest is Sendable itself.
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
        /// The same with the copy that `ReaderWatch` asked for.
        case replace(@Sendable () -> Void)
        /// That copy cannot be had, or is not needed any more.
        case notReplaced(StorageError?)
        /// Give back what space can be had now, a step after the other, and say so. Under load that takes a moment and not all is given.
        case tidy(@Sendable () -> Void)
        case stop
    }

    private let inbox = Inbox<Item>()
    let history = HeldHistory()
    private var store: TreeStore
    private let directory: String
    private let historyEvents: Int
    private var readers: ReaderWatch
    /// Up to where the stored tree is.
    private let stored: Atomic<UInt64>
    /// Gets the copy to put in place; any thread.
    private let copied = Hook<LogPosition>()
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
    private let logCheckpointIsNear = Atomic<Bool>(false)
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
        stored = Atomic(store.state.applied.index.value)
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

    /// `take` is given the place of a copy of the tree that waits to be put in place.
    func onCopy(_ take: @escaping @Sendable (LogPosition) -> Void) { copied.set(take) }

    /// The log is about to copy its WAL; see `LayerPolicy`. Any thread.
    var isLogCheckpointNear: Bool {
        get { logCheckpointIsNear.load(ordering: .relaxed) }
        set { logCheckpointIsNear.store(newValue, ordering: .relaxed) }
    }

    func endSoon() { mustEnd.store(true, ordering: .relaxed) }

    /// Asks for the swap, and waits until the new file is open. The caller has closed its readers.
    func swapAndWait() { submitAndWait { .swap($0) } }

    /// The same, with the copy in the place of the file.
    func replaceAndWait() { submitAndWait { .replace($0) } }

    private func submitAndWait(_ item: (@escaping @Sendable () -> Void) -> Item) {
        let answers = Inbox<Void>()
        mustYield.store(true, ordering: .relaxed)
        inbox.submit(item { answers.wake() })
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
                let items = inbox.takeAll(timeoutMilliseconds: waitMilliseconds)
                if items.isEmpty { try usePause() } else { (isUntidy, isTidying, hasPages) = (true, false, true) }
                for item in items {
                    switch item {
                    case .write(let layer):
                        isAtRest = false
                        try write(layer)
                        try compact()
                        try giveBack(isAtRest: false)
                        let isWelcome = LayerPolicy.wantsCheckpoint(bytes: layer.allBytes, isLogCheckpointNear: isLogCheckpointNear)
                        try checkpoint(force: wanted != nil, isWelcome: isWelcome && store.bytesHeldUp == 0)
                    case .free: break
                    case .restBegins: isAtRest = true
                    case .makeDurable(let index):
                        wanted = max(wanted ?? index, index)
                        try checkpoint(force: true)
                    case .swap(let swapped):
                        try swap()
                        swapped()
                    case .replace(let replaced):
                        try replace()
                        replaced()
                    case .notReplaced(let error):
                        readers.failed(error)
                        try FileReplacement.clear(DataDirectory(path: directory).tree)
                    case .tidy(let done): waitingForTidiness.append((WallClock.steady + Self.tidinessNanoseconds, done))
                    case .stop: isStopping = true
                    }
                }
                tellTidiness(isStopping: isStopping)
                if triesAgain, !isStopping { try checkpoint(force: true) }
                if !isStopping { try lookAfterReaders() }
            }
            try store.close()
        } catch {
            fail(error)
        }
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
        try store.close()
        try open(directory.tree) { () throws(StorageError) in try SnapshotInstall.swap(in: directory) }
    }

    private func replace() throws(StorageError) {
        let path = DataDirectory(path: directory).tree
        try FileReplacement.commit(path)
        store.leave()
        try open(path) { () throws(StorageError) in try FileReplacement.finish(path) }
        readers.copied()
        port.post([.treeDurable(store.durable.index)])
    }

    private func lookAfterReaders() throws(StorageError) {
        let directory = DataDirectory(path: directory)
        guard readers.mustCopy(bytesHeldUp: store.bytesHeldUp) else { return }
        let (tree, log) = (directory.tree, directory.log)
        WorkerThread(name: "copy tree") { [self] in
            do throws(StorageError) {
                let position = try TreeReplacement.prepare(
                    tree: tree, log: log, historyEvents: historyEvents, applied: { Index(stored.load(ordering: .acquiring)) },
                    copying: { (body: () throws(StorageError) -> Void) throws(StorageError) in try fileLock.hold(body) })
                copied.call(position)
            } catch {
                // The thread that writes may wait for just this room; it tries once more, and says what is wrong.
                try? FileReplacement.clear(tree)
                inbox.submit(.notReplaced(error))
            }
        }.detach()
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
        stored.store(store.state.applied.index.value, ordering: .releasing)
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
        var hindrance: Hindrance?
        var tries = 0
        while true {
            do {
                let start = WallClock.steady
                let counted = try store.write(layer)
                stored.store(store.state.applied.index.value, ordering: .releasing)
                var messages = [LoopMessage.commitTook(nanoseconds: UInt64(WallClock.steady - start), isLog: false)]
                if hindrance != nil {
                    full.withLock { $0 = false }
                    messages.append(.hindered(.tree, nil))
                }
                port.post(messages)
                committed.withLock { $0.append(counted) }
                noticed.call(())
                return
            } catch {
                guard let reason = error.hindrance else { throw error }
                if hindrance != reason {
                    full.withLock { $0 = true }
                    port.post([.hindered(.tree, reason)])
                    if reason == .locked { readers.nameWriter() }
                }
                hindrance = reason
                // The log has it all; the next start applies it again.
                if mustEnd.load(ordering: .relaxed) || mustYield.load(ordering: .relaxed) { return }
                sleepBriefly()
                if reason == .noRoom, store.bytesHeldUp > 0, tries % triesBetweenCheckpoints == 0 { try makeRoom() }
                tries += 1
            }
        }
    }

    /// The reader that was in the WAL's way may be gone: then it gives its room back, and the log can be cut.
    private func makeRoom() throws(StorageError) {
        do { if try store.cutWAL() { port.post([.treeDurable(store.durable.index)]) } } catch .diskFull {} catch { throw error }
    }

    /// - Parameter isWelcome: it is tried though it is not due, but unlike a forced one not again.
    private func checkpoint(force: Bool, isWelcome: Bool = false) throws(StorageError) {
        do {
            if try store.checkpointIfDue(force: force || isWelcome) {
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

/// On a full disk a checkpoint is tried as well, but not each time: it may copy much, and in vain.
let triesBetweenCheckpoints = 20

func sleepAMillisecond() { usleep(1000) }
