import Glibc
import SQLite

/// Inspects a WAL before SQLite opens it, to tell a torn write from corruption (format:
/// sqlite.org/fileformat2.html#the_write_ahead_log).
///
/// SQLite silently treats a frame with a wrong checksum as the end of the WAL. That is correct after a torn write, but
/// after a bit flip it would drop acknowledged commits.
///
///     header, A A. B B B. C x C. D.          letter: a frame of a transaction; dot: its commit; x: an invalid frame
///
/// Each frame's checksum continues from the previous one. In `log.db`, a commit is synced before the next one starts. D
/// continues from the end of C, so all of C was durable when D began, and x is corruption. Without D, x may be an
/// unfinished write that was never acknowledged. Other later frames prove nothing, because a failed transaction can
/// leave frames with the same salts.
///
/// The last transaction is ambiguous. A power loss can leave a new frame header in front of a page from an earlier WAL
/// generation, and two versions of a page can differ in one bit, such as a term that grew by one. That is
/// indistinguishable from a bit flip. Rejecting it would stop a healthy member just when a whole cluster has lost
/// power. Dropping it loses a transaction only if a bit flipped exactly there, and `Verification` still detects the
/// loss of applied entries. So the transaction is dropped, and this is logged.
///
/// If the file was written since boot, however, no power was lost, unless the volume has come from another host. That
/// and a kill can leave the same pattern, but only in a frame that the WAL index (`-shm`) does not have yet. So in a
/// frame that the index has, a checksum that is off by a single word counts as a bit flip. Without an index,
/// `LogEndMarker` shows whether acknowledged entries were dropped.
package enum WALFile {
    package enum Verdict: Equatable, Sendable {
        /// The WAL is valid. `frames` counts the frames of committed transactions.
        case intact(frames: Int)
        /// The WAL ends with an incomplete transaction, which SQLite drops.
        case torn(frames: Int, droppedFrames: Int)
        case corrupted(location: String, reason: String)

        package var isCorrupted: Bool {
            if case .corrupted = self { true } else { false }
        }

        /// Whether the WAL has committed transactions and nothing after them.
        package var hasOnlyCommits: Bool {
            if case .intact(frames: 1...) = self { true } else { false }
        }
    }

    private static let headerBytes = 32
    private static let frameHeaderBytes = 24

    /// - Parameter afterPowerLoss: Whether the machine may have lost power since the last write; nil infers it from the
    ///   file's mtime.
    package static func inspect(_ path: String, afterPowerLoss: Bool? = nil) throws(StorageError) -> Verdict {
        guard let file = OpenFile(path) else {
            if errno == ENOENT { return .intact(frames: 0) }
            throw .rejected("cannot read \(path): \(FileOperations.errorText(errno))")
        }
        let index = file.isSimulated ? nil : String(path.dropLast("wal".count)) + "shm"
        let verdict = inspect(file, afterPowerLoss: afterPowerLoss ?? !file.wasWrittenSinceBoot, index: index)
        if let failure = file.failure { throw failure }
        return verdict
    }

    /// Inspects the WAL of a state database that is about to be opened for writing. A read error counts as corruption,
    /// so that the WAL is emptied or the member heals: the log has its changes.
    package static func inspect(ofState database: String) throws(StorageError) -> Verdict {
        do { return try inspect(database + "-wal", afterPowerLoss: false) } catch {
            guard case .failed(let reason) = error else { throw error }
            return .corrupted(location: "the file", reason: reason)
        }
    }

    /// The end of the frames that SQLite accepts; nil without a valid header.
    ///
    /// - Parameter verdict: The result of `inspect`, which may save reading the frames again.
    package static func committedEnd(_ path: String, _ verdict: Verdict? = nil) -> WALPosition? {
        guard let wal = OpenFile(path), case .success(let header?) = Header.parse(wal.read(0, headerBytes)) else {
            return nil
        }
        let frames =
            switch verdict {
            case .intact(let frames), .torn(let frames, _): frames
            case .corrupted, nil: scanValidPrefix(header, wal).committed
            }
        return WALPosition(generation: UInt64(header.salts.0) << 32 | UInt64(header.salts.1), frames: frames)
    }

    /// Makes the last commit durable. A killed process may not have synced it, and after a failed fsync the kernel
    /// considers the cached pages clean, so the commit is rewritten first. Call this before acknowledging or writing
    /// anything.
    ///
    /// - Parameter frames: The number of committed frames, as reported by `inspect`.
    package static func syncLastCommit(_ path: String, frames: Int) throws(StorageError) {
        guard frames > 0 else { return }
        if FileSystem.simulated == nil { try writeLastTransaction(path, frames) }
        try FileOperations.synchronize(path)
    }

    private static func writeLastTransaction(_ path: String, _ frames: Int) throws(StorageError) {
        let descriptor = open(path, O_RDWR | O_CLOEXEC)
        guard descriptor >= 0 else { throw .failed("cannot open \(path): \(FileOperations.errorText(errno))") }
        defer { close(descriptor) }
        guard case .success(let header?) = Header.parse(try read(descriptor, 0, headerBytes, of: path)) else { return }
        let frameBytes = frameHeaderBytes + header.pageBytes
        func endsTransaction(_ number: Int) throws(StorageError) -> Bool {
            let bytes = try read(descriptor, headerBytes + number * frameBytes, frameHeaderBytes, of: path)
            return bytes.count < frameHeaderBytes || word(bytes, 4) != 0
        }
        assert(frames > 0, "wal: there is a last transaction")
        var first = frames - 1
        while first > 0, try !endsTransaction(first - 1) { first -= 1 }
        var position = headerBytes + first * frameBytes
        let end = headerBytes + frames * frameBytes
        while position < end {
            let bytes = try read(descriptor, position, min(end - position, 1 << 20), of: path)
            guard !bytes.isEmpty else { throw .failed("\(path) was truncated while it was being read") }
            let count = pwrite(descriptor, bytes, bytes.count, off_t(position))
            guard count > 0 else {
                let code = errno
                if code == EINTR { continue }
                // The disk has no space even to overwrite existing data; the file is unchanged.
                if SQLiteResult.isOutOfSpace(systemError: code) { return }
                throw .failed("cannot write \(path): \(FileOperations.errorText(code))")
            }
            position += count
        }
    }

    /// Whether a checkpoint had begun to copy frames that SQLite will now drop. The WAL is synced before a checkpoint,
    /// so those frames were corrupted later, and the database file mixes pages of two transactions.
    ///
    /// This is for the state database, whose commits are not synced. Frames lost in a power failure were never
    /// checkpointed, and neither were those of an uncommitted transaction left by a killed process. True if a frame or
    /// page cannot be read.
    package static func hasCheckpointedDroppedFrames(_ database: String) -> Bool {
        guard let file = OpenFile(database, readAheadBytes: 0), let wal = OpenFile(database + "-wal"),
            case .success(let header?) = Header.parse(wal.read(0, headerBytes))
        else {
            return false
        }
        let first = scanValidPrefix(header, wal).committed
        var number = first
        var end = first
        while let next = wal.frame(number, header), next.hasCurrentSalts {
            number += 1
            if next.endsTransaction { end = number }
        }
        for number in first..<end {
            guard let next = wal.frame(number, header), next.page > 0 else { continue }
            // In the WAL of a file that is not sealed yet, pages have no checksums.
            let length = header.pageBytes - PageChecksum.bytes
            if let copy = file.read((Int(next.page) - 1) * header.pageBytes, length),
                isNearlyEqual(copy, next.bytes[frameHeaderBytes...].prefix(length))
            {
                return true
            }
        }
        return file.failure != nil || wal.failure != nil
    }

    /// The offset of the last committed version of each page, and the size of the database in pages. Nil without a
    /// valid commit.
    package static func committedPages(_ path: String, pageBytes: Int) -> (offsets: [UInt32: Int], count: UInt32)? {
        guard let wal = OpenFile(path), case .success(let header?) = Header.parse(wal.read(0, headerBytes)),
            header.pageBytes == pageBytes
        else { return nil }
        let bytes = frameHeaderBytes + pageBytes
        var offsets = [UInt32: Int]()
        var count = UInt32(0)
        for number in 0..<scanValidPrefix(header, wal).committed {
            guard let next = wal.frame(number, header) else { return nil }
            count = word(next.bytes, 4)
            offsets[next.page] = headerBytes + number * bytes + frameHeaderBytes
        }
        return count == 0 ? nil : (offsets, count)
    }

    /// Allows one differing byte, which may be the corruption.
    private static func isNearlyEqual(_ one: [UInt8], _ other: ArraySlice<UInt8>) -> Bool {
        guard one.count == other.count else { return false }
        var differences = 0
        for (left, right) in zip(one, other) where left != right {
            differences += 1
            if differences > 1 { return false }
        }
        return true
    }

    private final class OpenFile {
        private let path: String
        private let readAheadBytes: Int
        private let descriptor: Int32
        private var block: [UInt8] = []
        private var start: Int = 0
        /// The error of a read that returned nil before the end of the file.
        private(set) var failure: StorageError?

        /// - Parameter readAheadBytes: The size of each read. A WAL can have tens of thousands of frames, so many are
        ///   read at once, but few enough to stay in the CPU cache and to keep the allocator from mapping new pages
        ///   each time.
        init?(_ path: String, readAheadBytes: Int = 64 << 10) {
            self.path = path
            self.readAheadBytes = readAheadBytes
            descriptor = FileSystem.simulated == nil ? open(path, O_RDONLY | O_CLOEXEC) : -1
            if descriptor < 0, FileSystem.simulated == nil { return nil }
        }

        deinit { if descriptor >= 0 { close(descriptor) } }

        var isSimulated: Bool { descriptor < 0 }

        var wasWrittenSinceBoot: Bool { !isSimulated && WALFile.wasWrittenSinceBoot(descriptor) }

        /// Nil past the end of the file.
        func frame(_ number: Int, _ header: Header) -> Frame? {
            let bytes = frameHeaderBytes + header.pageBytes
            return read(headerBytes + number * bytes, bytes).map { Frame(number, $0, header) }
        }

        /// Nil if the range extends past the end of the file.
        func read(_ offset: Int, _ count: Int) -> [UInt8]? {
            if let files = FileSystem.simulated {
                return files.read(path, offset, count).flatMap { $0.count == count ? $0 : nil }
            }
            if offset < start || offset + count > start + block.count {
                // A bad sector further on must not hide the frames before it from a salvage.
                let ahead =
                    readAheadBytes > count ? try? WALFile.read(descriptor, offset, readAheadBytes, of: path) : nil
                do {
                    block = if let ahead { ahead } else { try WALFile.read(descriptor, offset, count, of: path) }
                } catch {
                    failure = error
                    return nil
                }
                start = offset
            }
            let position = offset - start
            return position + count <= block.count ? Array(block[position..<position + count]) : nil
        }
    }

    private static func inspect(_ wal: OpenFile, afterPowerLoss: Bool, index: String?) -> Verdict {
        let header: Header
        switch Header.parse(wal.read(0, headerBytes)) {
        case .success(let parsed?): header = parsed
        // The WAL was never written, or was preallocated and emptied.
        case .success(nil): return .intact(frames: 0)
        case .failure(let error): return .corrupted(location: "header", reason: error.reason)
        }

        // 1. Find the frames that SQLite will accept.
        let (end, committed, broken) = scanValidPrefix(header, wal)
        var number = end
        guard let broken else {
            return number > committed
                ? .torn(frames: committed, droppedFrames: number - committed) : .intact(frames: committed)
        }

        // 2. Classify the first invalid frame: a leftover of an earlier generation, a torn write, or a bit flip.
        if !afterPowerLoss,
            let reason = corruptionReason(
                broken.frame, broken.link, indexedFrames: index.flatMap { indexedFrames(in: $0, header) })
        {
            return .corrupted(location: "frame \(number + 1)", reason: reason)
        }

        // 3. Scan the later frames for proof that it was durable. Otherwise they are the rest of an unfinished write.
        var last = broken.link
        var newest = broken.frame.hasCurrentSalts ? number : number - 1
        number += 1
        while let next = wal.frame(number, header) {
            if next.hasCurrentSalts {
                let link = Link(after: last, next)
                if link.continuesChain, last.endsTransaction, last.isHeaderAtomic {
                    return .corrupted(
                        location: "frame \(broken.frame.number + 1)",
                        reason: "its checksum is wrong, and acknowledged transactions follow it")
                }
                last = link
                newest = number
            } else {
                last.endsTransaction = false
                // Far past the end there are only frames of older generations, which need not be read.
                if number - max(broken.frame.number, newest + 1) > 4096 { break }
            }
            number += 1
        }
        let dropped = newest + 1 - committed
        assert(dropped >= 0, "wal: no committed frame is dropped")
        return dropped > 0 ? .torn(frames: committed, droppedFrames: dropped) : .intact(frames: committed)
    }

    /// Follows the checksum chain from the header.
    ///
    /// - Returns: The number of valid frames, how many of them are committed, and the first invalid frame.
    private static func scanValidPrefix(_ header: Header, _ wal: OpenFile) -> (
        number: Int, committed: Int, broken: (frame: Frame, link: Link)?
    ) {
        var last = Link(header)
        var number = 0
        var committed = 0
        while let next = wal.frame(number, header) {
            let link = Link(after: last, next)
            guard link.continuesChain, next.hasCurrentSalts else { return (number, committed, (next, link)) }
            if next.endsTransaction { committed = number + 1 }
            last = link
            number += 1
        }
        return (number, committed, nil)
    }

    /// The reason why an invalid frame cannot be a torn write, given that no power was lost; nil if it can be one.
    private static func corruptionReason(_ frame: Frame, _ link: Link, indexedFrames: Int?) -> String? {
        let isIndexed = frame.number < indexedFrames ?? 0
        if link.continuesChain {
            // A torn write can leave the first half of an earlier generation's header, with both of its salts.
            return isIndexed || frame.hasOneCurrentSalt ? "its salts are wrong, but its checksum is correct" : nil
        }
        // The index may be ahead of the WAL in a copy of a running member, so it does not decide alone.
        guard frame.hasCurrentSalts, isIndexed,
            link.computed.differsByOneWord(from: link.stored, words: 2 + frame.pageBytes / 4)
        else { return nil }
        return "its checksum is off by a single word, which indicates corruption rather than a torn write"
    }

    /// The frame count in the WAL index that the previous process left
    /// (sqlite.org/walformat.html#the_wal_index_header). The index is updated only after a commit is fully written. Nil
    /// if there is no index or it belongs to an earlier generation.
    private static func indexedFrames(in index: String, _ header: Header) -> Int? {
        guard let bytes = OpenFile(index, readAheadBytes: 0)?.read(0, 96) else { return nil }
        // The header has two copies, to detect an unfinished update.
        guard bytes[..<48] == bytes[48...], header.salts == (word(bytes, 32), word(bytes, 36)) else { return nil }
        // In native byte order, unlike the salts.
        return Int(bytes.withUnsafeBytes { $0.loadUnaligned(fromByteOffset: 16, as: UInt32.self) })
    }

    private struct Header {
        let pageBytes: Int
        let isBigEndian: Bool
        let salts: (UInt32, UInt32)
        let sum: Checksum

        struct HeaderError: Error { let reason: String }

        /// Returns nil if no header has been written yet.
        static func parse(_ bytes: [UInt8]?) -> Result<Header?, HeaderError> {
            guard let bytes, !bytes.allSatisfy({ $0 == 0 }) else { return .success(nil) }
            let magic = word(bytes, 0)
            guard magic == 0x377f_0682 || magic == 0x377f_0683 else {
                return .failure(HeaderError(reason: "it is not a WAL"))
            }
            let isBigEndian = magic == 0x377f_0683
            let pageBytes = Int(word(bytes, 8))
            guard pageBytes >= 512, pageBytes <= 65536, pageBytes & (pageBytes - 1) == 0 else {
                return .failure(HeaderError(reason: "invalid page size \(pageBytes)"))
            }
            var sum = Checksum()
            sum.add(bytes[0..<24], isBigEndian: isBigEndian)
            guard sum == Checksum(first: word(bytes, 24), second: word(bytes, 28)) else {
                return .failure(HeaderError(reason: "its checksum is wrong"))
            }
            return .success(
                Header(
                    pageBytes: pageBytes, isBigEndian: isBigEndian, salts: (word(bytes, 16), word(bytes, 20)), sum: sum)
            )
        }
    }

    private struct Frame {
        let number: Int
        let bytes: [UInt8]
        let isBigEndian: Bool
        /// Whether the frame belongs to the current WAL generation.
        let hasCurrentSalts: Bool
        /// Whether only one of them is current. They lie in one sector, so no torn write can cause that.
        let hasOneCurrentSalt: Bool

        init(_ number: Int, _ bytes: [UInt8], _ header: Header) {
            assert(bytes.count == frameHeaderBytes + header.pageBytes, "wal: a frame is read whole or not at all")
            self.number = number
            self.bytes = bytes
            isBigEndian = header.isBigEndian
            let isCurrent = (word(bytes, 8) == header.salts.0, word(bytes, 12) == header.salts.1)
            hasCurrentSalts = isCurrent.0 && isCurrent.1
            hasOneCurrentSalt = isCurrent.0 != isCurrent.1
        }

        var page: UInt32 { word(bytes, 0) }
        var endsTransaction: Bool { word(bytes, 4) != 0 }
        var stored: Checksum { Checksum(first: word(bytes, 16), second: word(bytes, 20)) }
        var pageBytes: Int { bytes.count - frameHeaderBytes }
        /// A header within one sector is written atomically.
        var hasHeaderInOneSector: Bool { (headerBytes + number * bytes.count) % 512 <= 512 - frameHeaderBytes }

        func sum(after start: Checksum) -> Checksum {
            var sum = start
            sum.add(bytes[0..<8], isBigEndian: isBigEndian)
            sum.add(bytes[frameHeaderBytes...], isBigEndian: isBigEndian)
            return sum
        }
    }

    /// A frame's link in the checksum chain.
    private struct Link {
        /// The checksum stored in the frame, and the one computed from its contents.
        let stored: Checksum
        let computed: Checksum
        /// Whether the frame header is known to come from a single write.
        let isHeaderAtomic: Bool
        var endsTransaction: Bool

        /// Whether the checksum continues from the previous frame's stored or computed checksum.
        var continuesChain: Bool { computed == stored }

        /// The start of the chain.
        init(_ header: Header) {
            stored = header.sum
            computed = header.sum
            isHeaderAtomic = true
            endsTransaction = false
        }

        init(after previous: Link, _ frame: Frame) {
            stored = frame.stored
            let computed = frame.sum(after: previous.stored)
            if computed != stored, !previous.continuesChain, frame.sum(after: previous.computed) == stored {
                self.computed = stored
            } else {
                self.computed = computed
            }
            isHeaderAtomic = self.computed == stored || frame.hasHeaderInOneSector
            endsTransaction = frame.endsTransaction
        }
    }

    /// Uses the wall clock, which may have been changed since, so an mtime in the future yields false.
    private static func wasWrittenSinceBoot(_ descriptor: Int32) -> Bool {
        var status = stat()
        var now = timespec()
        var sinceBoot = timespec()
        guard fstat(descriptor, &status) == 0, clock_gettime(CLOCK_REALTIME, &now) == 0,
            clock_gettime(CLOCK_BOOTTIME, &sinceBoot) == 0
        else { return false }
        return status.st_mtim.tv_sec <= now.tv_sec && status.st_mtim.tv_sec > now.tv_sec - sinceBoot.tv_sec
    }

    /// SQLite's checksum: two sums over pairs of words, each seeded with the other.
    private struct Checksum: Equatable {
        var first: UInt32 = 0
        var second: UInt32 = 0

        mutating func add(_ bytes: ArraySlice<UInt8>, isBigEndian: Bool) {
            assert(bytes.count.isMultiple(of: 8), "wal: the checksum covers pairs of words")
            // Use locals so that the sums stay in registers; the compiler must assume that `self` may alias the bytes.
            self = bytes.withUnsafeBytes { [self] buffer in
                var first = self.first
                var second = self.second
                var position = 0
                while position &+ 8 <= buffer.count {
                    let one = buffer.loadUnaligned(fromByteOffset: position, as: UInt32.self)
                    let two = buffer.loadUnaligned(fromByteOffset: position &+ 4, as: UInt32.self)
                    first = first &+ (isBigEndian ? UInt32(bigEndian: one) : UInt32(littleEndian: one)) &+ second
                    second = second &+ (isBigEndian ? UInt32(bigEndian: two) : UInt32(littleEndian: two)) &+ first
                    position &+= 8
                }
                return Checksum(first: first, second: second)
            }
        }

        /// Whether changing a single word explains the difference. The word is in the stored checksum, or among the
        /// last `words` words.
        ///
        /// A word `n` words before the end contributes to the two sums with the Fibonacci numbers n and n - 1 as
        /// factors, modulo 2^32. So each position takes one multiplication: of two consecutive factors, one is odd and
        /// therefore invertible.
        func differsByOneWord(from stored: Checksum, words: Int) -> Bool {
            let difference = (first &- stored.first, second &- stored.second)
            if difference.0 == 0 || difference.1 == 0 { return true }
            var factors: (UInt32, UInt32) = (1, 1)
            for position in 0..<words {
                // The last word is in the second sum only; the one before it is in both.
                let (one, two) = position == 0 ? (0, 1) : factors
                let change =
                    one & 1 == 1 ? difference.0 &* Checksum.inverse(one) : difference.1 &* Checksum.inverse(two)
                if change &* one == difference.0, change &* two == difference.1 { return true }
                if position > 0 { factors = (factors.1, factors.0 &+ factors.1) }
            }
            return false
        }

        /// The inverse of an odd number modulo 2^32, by Newton's method. Each step doubles the number of correct bits.
        private static func inverse(_ odd: UInt32) -> UInt32 {
            assert(!odd.isMultiple(of: 2), "wal: one of two consecutive Fibonacci numbers is odd")
            var inverse = odd
            for _ in 0..<4 { inverse = inverse &* (2 &- odd &* inverse) }
            return inverse
        }
    }

    private static func word(_ bytes: [UInt8], _ position: Int) -> UInt32 {
        bytes.withUnsafeBytes { UInt32(bigEndian: $0.loadUnaligned(fromByteOffset: position, as: UInt32.self)) }
    }

    /// Returns fewer than `count` bytes at the end of the file.
    private static func read(_ descriptor: Int32, _ offset: Int, _ count: Int, of path: String) throws(StorageError)
        -> [UInt8]
    {
        var code: Int32 = 0
        let bytes = [UInt8](unsafeUninitializedCapacity: count) { buffer, filled in
            filled = 0
            while filled < count {
                let bytesRead = pread(
                    descriptor, buffer.baseAddress?.advanced(by: filled), count - filled, off_t(offset + filled))
                if bytesRead < 0, errno == EINTR { continue }
                if bytesRead < 0 { code = errno }
                guard bytesRead > 0 else { break }
                filled += bytesRead
            }
        }
        guard code == 0 else { throw .failed("cannot read \(path): \(FileOperations.errorText(code))") }
        return bytes
    }
}
