import Codec
import Glibc
import SQLite
import StorageFiles
import Synchronization

/// The main file of the state database as it was after one complete checkpoint, when it held one complete state. It can
/// be read while commits and checkpoints go on. See docs/architecture/storage.md#streaming-a-copy.
///
/// It ends with the last reference, or earlier when the writer calls `thaw`.
package final class FrozenState: Sendable {
    let path: String
    fileprivate let file: FrozenFile

    fileprivate init(_ path: String, _ file: FrozenFile) {
        self.path = path
        self.file = file
    }

    /// Opens the frozen database. Changes stay in memory.
    package func connect() throws(StorageError) -> Connection {
        try Connection(path, as: .overlay, showing: file)
    }

    /// Runs `body`, which reads the file, and throws unless the file was frozen until `body` ended. Whatever `body` has
    /// found in a thawed file is discarded, corruption included. The writer therefore never waits for a transfer to
    /// end.
    package func reading<Value>(_ body: () throws(StorageError) -> Value) throws(StorageError) -> Value {
        try requireFrozen()
        let result = Result<Value, StorageError>(catching: body)
        try requireFrozen()
        return try result.get()
    }

    /// Like `reading`, with a reader whose queries `cancellation` paces and interrupts.
    package func withReader(_ cancellation: CancellationToken, _ body: (StateReader) throws(StorageError) -> Void)
        throws(StorageError)
    {
        // Before SQLite 3.41, the integrity check reads all pages without calling the progress handler.
        file.check.withLock { $0 = cancellation }
        defer { file.check.withLock { $0 = nil } }
        do throws(StorageError) {
            try reading { () throws(StorageError) in
                let connection = try connect()
                defer { connection.close() }
                try body(StateReader(connection))
            }
        } catch { throw cancellation.isCancelled ? .rejected("the check of \(path) was cancelled") : error }
    }

    /// Also counts as a use of the file.
    package func requireFrozen() throws(StorageError) {
        file.isUsed.store(true, ordering: .relaxed)
        if let reason = file.thawReason.withLock({ $0 }) {
            throw .rejected("the transfer was aborted, because \(reason)")
        }
    }
}

/// The part of a frozen state that the writer and the reader share: a copy-on-write image of the main file.
///
/// The writer saves a page before it overwrites it, and the reader looks for a saved page after it has read the file. A
/// page that the reader does not find there was therefore unchanged throughout its read, unless the file was thawed.
private final class FrozenFile: EarlierFile, Sendable {
    let size: Int
    let saved: SavedPages
    let isUsed = Atomic(true)
    let thawReason = Mutex<String?>(nil)
    /// The token of the check that reads the file, if any.
    let check = Mutex<CancellationToken?>(nil)
    private let reads = Atomic(0)
    private let pageBytes: Int

    init(size: Int, pageBytes: Int, directory: String) {
        self.size = size
        self.pageBytes = pageBytes
        saved = SavedPages(in: directory, pageBytes: pageBytes)
    }

    /// The offsets of the frozen pages that overlap `range`.
    private func pages(in range: Range<Int>) -> StrideTo<Int> {
        stride(from: range.lowerBound / pageBytes * pageBytes, to: min(range.upperBound, size), by: pageBytes)
    }

    func save(before overwrite: PendingOverwrite) throws(StorageError) {
        for start in pages(in: overwrite.range) where !saved.contains(UInt32(start / pageBytes)) {
            var page = [UInt8](repeating: 0, count: pageBytes)
            guard overwrite.read(into: &page, at: start) else {
                throw .failed("cannot read page \(start / pageBytes + 1)")
            }
            try saved.add(page, number: UInt32(start / pageBytes))
        }
    }

    func restore(_ bytes: UnsafeMutableRawBufferPointer, at offset: Int) -> Bool {
        if reads.add(1, ordering: .relaxed).newValue.isMultiple(of: 32), let check = check.withLock({ $0 }) {
            isUsed.store(true, ordering: .relaxed)
            if check.isCancelledAfterPause() || thawReason.withLock({ $0 != nil }) { return false }
        }
        return pages(in: offset..<offset + bytes.count).allSatisfy { start in
            let part = max(start, offset)..<min(start + pageBytes, offset + bytes.count)
            let target = UnsafeMutableRawBufferPointer(
                rebasing: bytes[part.lowerBound - offset..<part.upperBound - offset])
            return saved.read(UInt32(start / pageBytes), into: target, from: part.lowerBound - start)
        }
    }

    /// The reason comes first, so that a reader that misses a discarded page finds it.
    func thaw(because reason: String) {
        thawReason.withLock { $0 = reason }
        saved.discard()
    }
}

/// The frozen states of one `StateWriter`. Confined to its thread.
final class FrozenStates {
    private struct Entry {
        let file: FrozenFile
        weak var reader: FrozenState?
        var lastUse: MonotonicTime?
    }

    private var entries: [Entry] = []
    private var database = ""
    /// The pages that were about to be overwritten since the space was measured.
    private var overwrites = 0

    /// Longer than a transfer between members may stall or take to resume.
    private static let maxIdleSeconds: Int64 = 100
    /// The index of this many saved pages takes about 150 MB of memory.
    private static let maxSavedBytes = Failpoint.limit("ETCLITE_TRANSFER_GROWTH_BYTES", otherwise: 32 << 30)

    /// Without the writer's connection, nothing would save pages any more.
    deinit { thaw(because: "the member has closed its state database; try again") }

    var isEmpty: Bool { entries.allSatisfy { $0.reader == nil } }

    /// - Precondition: The last checkpoint of `connection` was complete.
    fileprivate func add(_ connection: Connection, savingIn directory: String) throws(StorageError) -> FrozenState? {
        let pageBytes = try connection.pageBytes()
        guard let size = FileOperations.size(connection.path),
            connection.observeOverwrites({ [self] in save(before: $0) })
        else {
            return nil
        }
        let state = FrozenState(connection.path, FrozenFile(size: size, pageBytes: pageBytes, directory: directory))
        database = connection.path
        entries.append(Entry(file: state.file, reader: state))
        return state
    }

    /// An error ends the transfer, and never the checkpoint.
    private func save(before overwrite: PendingOverwrite) {
        thaw { entry in
            do throws(StorageError) { try entry.file.save(before: overwrite) } catch {
                return "a page could not be saved for it (\(error)); check the member's disk, and try again"
            }
            return nil
        }
        // One checkpoint may be larger than the free space.
        overwrites += 1
        if overwrites >= 256 { enforceSpaceLimit() }
    }

    fileprivate func enforceIdleLimit(at now: MonotonicTime) {
        thaw { entry in
            if entry.file.isUsed.exchange(false, ordering: .relaxed) { entry.lastUse = now }
            guard let lastUse = entry.lastUse, now - lastUse > Self.maxIdleSeconds * 1_000_000_000 else { return nil }
            return "it has made no progress for \(Self.maxIdleSeconds) s; check the receiver, and try again"
        }
    }

    /// The states share the limit equally.
    fileprivate func enforceSpaceLimit() {
        overwrites = 0
        if entries.isEmpty { return }
        let share = min((FileOperations.freeBytes(database) ?? .max) / 4, Self.maxSavedBytes) / entries.count
        thaw { entry in
            let bytes = entry.file.saved.bytes
            guard bytes > share else { return nil }
            return "the writes since its start take \(bytes >> 20) MiB; "
                + "try again with fewer writes, a faster link or more free space"
        }
    }

    fileprivate func thaw(because reason: String) { thaw { _ in reason } }

    /// Ends the states that are no longer read, and those for which `reason` returns a text.
    private func thaw(_ reason: (inout Entry) -> String?) {
        for index in entries.indices.reversed() {
            guard let text = entries[index].reader == nil ? "it has ended" : reason(&entries[index]) else { continue }
            entries.remove(at: index).file.thaw(because: text)
        }
    }
}

extension StateWriter {
    package var isFrozen: Bool { !frozen.isEmpty }

    /// Checkpoints, and freezes the main file at the last commit.
    ///
    /// - Parameter directory: Receives the pages that later checkpoints overwrite.
    /// - Returns: Nil if a reader or a full disk prevents the checkpoint, or if the file lacks the page checksums or
    ///   the pointer map on which `StateStream` relies.
    package func freeze(savingIn directory: String) throws(StorageError) -> FrozenState? {
        let hasPointerMap = try connection.integer("PRAGMA auto_vacuum") != 0
        guard hasPointerMap, connection.hasPageChecksums else { return nil }
        // The WAL file keeps its size, because a vacuum on a full disk has no other space.
        guard try checkpointIfItFits(truncates: connection.needsSeal) else { return nil }
        return try frozen.add(connection, savingIn: directory)
    }

    /// Ends all frozen states. The transfers that read them fail with `reason`.
    package func thaw(because reason: String) { frozen.thaw(because: reason) }

    /// Ends the frozen states that are no longer read, or whose saved pages take too much space. Call it at least once
    /// a second.
    package func limitFreeze(at now: MonotonicTime) {
        frozen.enforceIdleLimit(at: now)
        frozen.enforceSpaceLimit()
    }
}

/// The earlier contents of database pages, in a temporary file that exists from the first page until `discard`.
///
/// One thread adds pages and discards them. Any thread may read.
final class SavedPages: Sendable {
    private struct State {
        /// The position of each page in the file, in pages, by its number.
        var slots: [UInt32: UInt32] = [:]
        var descriptor: Int32 = -1
        /// The file's contents under the simulator, whose disk fails only operations that must stop a member.
        var simulated: [UInt8]? = FileSystem.simulated == nil ? nil : []
    }

    let path: String
    private let pageBytes: Int
    private let state = Mutex(State())

    private static let lastNumber = Atomic<Int>(0)

    init(in directory: String, pageBytes: Int) {
        path = "\(directory)/frozen-\(Self.lastNumber.add(1, ordering: .relaxed).newValue)"
        self.pageBytes = pageBytes
    }

    deinit { discard() }

    var bytes: Int { state.withLock { $0.slots.count } * pageBytes }

    func contains(_ number: UInt32) -> Bool { state.withLock { $0.slots[number] != nil } }

    /// After an error, the pages must be discarded.
    func add(_ page: [UInt8], number: UInt32) throws(StorageError) {
        let (slot, descriptor) = try state.withLock { (state) throws(StorageError) in
            state.simulated? += page
            if state.simulated == nil, state.descriptor < 0 {
                state.descriptor = open(path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
                guard state.descriptor >= 0 else { throw FileOperations.makeError("cannot create \(path)", errno) }
            }
            return (UInt32(state.slots.count), state.descriptor)
        }
        if descriptor >= 0 { try FileOperations.writeAll(page[...], to: descriptor, name: path) }
        state.withLock { $0.slots[number] = slot }
    }

    /// Fills `part` with the bytes of a page from `offset` on, if that page was added. Returns false after a read
    /// error.
    func read(_ number: UInt32, into part: UnsafeMutableRawBufferPointer, from offset: Int) -> Bool {
        // The lock keeps the descriptor open.
        state.withLock { state in
            guard let slot = state.slots[number] else { return true }
            let start = Int(slot) * pageBytes + offset
            guard let simulated = state.simulated else {
                return pread(state.descriptor, part.baseAddress, part.count, off_t(start)) == part.count
            }
            part.copyBytes(from: simulated[start..<start + part.count])
            return true
        }
    }

    /// Frees the disk space.
    func discard() {
        let descriptor = state.withLock { exchange(&$0, with: State()).descriptor }
        guard descriptor >= 0 else { return }
        // A leftover is removed at the next start.
        unlink(path)
        close(descriptor)
    }
}
