import Background
import Codec
import Glibc
import NIOCore
import ReplicaCore
import StateStore
import StateTransfer
import StorageFiles
import Synchronization
import V2Store
import Workers

/// Runs, one at a time, the v2 reads that would block the apply thread: large directory listings and long history
/// scans.
///
/// The apply thread flushes the state database first. A listing is then read in one transaction and written to an
/// unlinked file, which the client API sends. No client can therefore keep the transaction open, and only one row is in
/// memory at a time.
///
/// `@unchecked Sendable`: `register` and `readWithoutFile` are set before the first scan and then only read; everything
/// else is constant or synchronized.
final class V2ScanWorker: @unchecked Sendable {
    /// Returns a watch to the apply thread after no matching event was found before `since`.
    var register: @Sendable (V2WatchScan) -> Void = { _ in }
    /// Returns a listing to the apply thread because the disk has no space for it.
    var readWithoutFile: @Sendable (V2Listing) -> Void = { _ in }

    /// During listings of 1,000,000 keys, the low priority lowered the p99 of PUTs from at least 13.6 ms to 9.3 ms.
    private let pool = BackgroundPool(name: "scan", maxThreads: 1, isLowPriority: true)
    private let environment: WorkerEnvironment
    private let files = Atomic<Int>(0)
    /// Whether a listing is waiting because `maxFiles` is reached.
    private let isWaitingForFileSlot = Atomic<Bool>(false)
    /// Notified when a file is released or the waiting listing is cancelled.
    private let fileSlotChanged = Condition()

    /// The limit for files that clients are downloading. Each may be as large as the whole tree.
    static let maxFiles = 8
    private static let chunkBytes = 64 << 10
    /// A new transaction starts after this many events, because the state database's WAL cannot be reset during one.
    private static let maxEventsPerTransaction = 50_000

    init(_ environment: WorkerEnvironment) { self.environment = environment }

    func submit(_ listing: V2Listing) {
        let cancelled = LoopMessage.read(number: listing.number, ReadResult(.unavailable(.stopped), index: 0))
        submit(from: listing.encoder?.client ?? [], listing.cancellation, ifWithdrawn: cancelled) {
            self.serve(listing)
        }
    }

    func submit(_ scan: V2WatchScan) {
        submit(from: [], scan.cancellation, ifWithdrawn: .watchRejected(scan.token, scan.path)) { self.serve(scan) }
    }

    /// A cancelled scan leaves the queue at once, so the open requests bound its length.
    private func submit(
        from client: [UInt8], _ cancellation: CancellationToken, ifWithdrawn message: LoopMessage,
        _ run: @escaping @Sendable () -> Void
    ) {
        let withdraw = pool.submit(from: client, run: run) { cancellation.cancel() }
        let cancel: @Sendable () -> Void = { [self] in
            if withdraw() { environment.mailbox.post([message]) } else { fileSlotChanged.notifyAll() }
        }
        cancellation.onCancel(cancel)
        if cancellation.isCancelled { cancel() }
    }

    func stop() { pool.stop() }

    /// Blocks until no scan has the state database open. Call `stop` first.
    func waitUntilIdle() { pool.waitUntilIdle() }

    private func serve(_ listing: V2Listing) {
        let result = readResult(of: listing)
        guard case .unavailable(.diskFull) = result.outcome else {
            return environment.mailbox.post([.read(number: listing.number, result)])
        }
        var listing = listing
        listing.isWithoutFile = true
        readWithoutFile(listing)
    }

    private func readResult(of listing: V2Listing) -> ReadResult {
        do throws(StorageError) {
            return try list(listing)
        } catch {
            if case .diskFull = error { return ReadResult(.unavailable(.diskFull), index: 0) }
            report(error)
            return ReadResult(.unavailable(.overloaded), index: 0)
        }
    }

    private func serve(_ scan: V2WatchScan) {
        do throws(StorageError) {
            try scanEvents(scan)
        } catch {
            report(error)
            environment.mailbox.post([.watchRejected(scan.token, scan.path)])
        }
    }

    /// Corruption is fatal wherever it is found. Any other error, such as running out of file descriptors, fails only
    /// this request.
    private func report(_ error: StorageError) {
        if case .corrupted = error { environment.fail(error) }
        environment.logEvent(.scanFailed(error.description))
    }

    // MARK: Listings

    /// Returns when fewer than `maxFiles` are open, or the listing is cancelled or has timed out.
    private func waitForFileSlot(_ listing: V2Listing) {
        guard files.load(ordering: .relaxed) >= Self.maxFiles else { return }
        isWaitingForFileSlot.store(true, ordering: .relaxed)
        fileSlotChanged.wait(deadline: listing.deadline.nanoseconds) {
            files.load(ordering: .relaxed) < Self.maxFiles || listing.cancellation.isCancelled
        }
        isWaitingForFileSlot.store(false, ordering: .relaxed)
    }

    private func list(_ listing: V2Listing) throws(StorageError) -> ReadResult {
        func unavailable(_ reason: Unavailable) -> ReadResult { ReadResult(.unavailable(reason), index: 0) }
        waitForFileSlot(listing)
        if listing.cancellation.isCancelled { return unavailable(.stopped) }
        guard WallClock.monotonic < listing.deadline else { return unavailable(.timedOut) }
        let reader = try environment.fileLock.beginRead(of: environment.directory.stateDatabase)
        defer { reader.close() }
        let state = try reader.runningState()
        let tree = KeyTree(table: BufferedNodeTable(reader: reader, hash: state.hash), index: state.keysIndex)
        let directory: TreeNode?
        switch try tree.find(listing.path) {
        case .failure(let error): return ReadResult(.rejected(error), index: state.keysIndex)
        case .success(let node?) where !node.isDirectory: return ReadResult(.found(.file(node)), index: state.keysIndex)
        case .success(let node): directory = node
        }
        guard var encoder = listing.encoder as? any ListingEncoding<ByteBuffer> else {
            return ReadResult(.rejected(.notAFile(listing.path)), index: state.keysIndex)
        }
        guard let output = BodyFile(in: environment.directory.transfer) else {
            return unavailable([ENOSPC, EDQUOT].contains(errno) ? .diskFull : .overloaded)
        }
        var body = ByteBufferAllocator().buffer(capacity: 2 * Self.chunkBytes)
        encoder.begin(directory, at: listing.path, into: &body)
        let walk = try reader.makeListingCursor(listing.path, recursive: listing.isRecursive)
        while let line = try walk.next() {
            encoder.add(line, into: &body)
            guard body.readableBytes >= Self.chunkBytes else { continue }
            if listing.cancellation.isCancelled { return unavailable(.stopped) }
            guard output.append(&body) else { return unavailable(.diskFull) }
        }
        encoder.end(into: &body)
        guard output.append(&body) else { return unavailable(.diskFull) }
        files.add(1, ordering: .relaxed)
        let file = ListingFile(
            descriptor: output.releaseDescriptor(), size: output.size,
            hasWaiter: { [self] in isWaitingForFileSlot.load(ordering: .relaxed) },
            onRelease: { [self] in
                files.subtract(1, ordering: .relaxed)
                fileSlotChanged.notifyAll()
            })
        return ReadResult(.listed(file), index: state.keysIndex)
    }

    // MARK: Past events

    private func scanEvents(_ scan: V2WatchScan) throws(StorageError) {
        var scan = scan
        let reader = try environment.fileLock.beginRead(of: environment.directory.stateDatabase)
        defer { reader.close() }
        while true {
            // The apply thread would only submit a cancelled scan again. The rejection makes the loop unwatch the path.
            if scan.cancellation.isCancelled {
                return environment.mailbox.post([.watchRejected(scan.token, scan.path)])
            }
            try reader.beginRead()
            let state = try reader.runningState()
            let oldest = try reader.oldestEvent() ?? state.keysIndex + 1
            // The history was trimmed meanwhile, past events that were not scanned yet.
            guard scan.since >= oldest else { return postResult(scan, .cleared(oldest: oldest), state.keysIndex) }
            var visited = 0
            let found = try reader.firstEvent(of: scan.path, recursive: scan.isRecursive, from: scan.since) { index in
                guard visited < Self.maxEventsPerTransaction else { return false }
                visited += 1
                scan.since = index + 1
                return true
            }
            try reader.endRead()
            if let found { return postResult(scan, .event(found), state.keysIndex) }
            if visited < Self.maxEventsPerTransaction { break }
        }
        register(scan)
    }

    private func postResult(_ scan: V2WatchScan, _ lookup: EventLookup, _ index: UInt64) {
        environment.mailbox.postWithBackpressure(
            [.watch(scan.token, scan.path, lookup, index: index)], bytes: lookup.bytes)
    }
}

/// A response body that is being written to an unlinked file.
private final class BodyFile {
    private var descriptor: Int32
    private(set) var size: UInt64 = 0

    init?(in directory: String) {
        // A file left by a crash is removed at the next start.
        var name = Array("\(directory)/listing-XXXXXX".utf8CString)
        descriptor = mkstemp(&name)
        if descriptor < 0 { return nil }
        unlink(name)
        _ = fcntl(descriptor, F_SETFD, FD_CLOEXEC)
    }

    deinit { if descriptor >= 0 { close(descriptor) } }

    /// Writes and clears `body`. Returns false if the write fails.
    func append(_ body: inout ByteBuffer) -> Bool {
        while body.readableBytes > 0 {
            let count = body.withUnsafeReadableBytes { write(descriptor, $0.baseAddress, $0.count) }
            if count < 0, errno == EINTR { continue }
            guard count > 0 else { return false }
            body.moveReaderIndex(forwardBy: count)
            size += UInt64(count)
        }
        body.clear()
        return true
    }

    /// Transfers ownership of the descriptor to the caller.
    func releaseDescriptor() -> Int32 { exchange(&descriptor, with: -1) }
}
