import Glibc
import StorageFiles
import Synchronization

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
        (path, self.pageBytes) = ("\(directory)/frozen-\(Self.lastNumber.add(1, ordering: .relaxed).newValue)", pageBytes)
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

    /// Fills `part` with the bytes of a page from `offset` on, if that page was added. Returns false after a read error.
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
        let descriptor = state.withLock { state in
            defer { state = State() }
            return state.descriptor
        }
        guard descriptor >= 0 else { return }
        // A leftover is removed at the next start.
        unlink(path)
        close(descriptor)
    }
}
