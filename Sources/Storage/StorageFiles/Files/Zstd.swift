import CZstd
import Glibc

/// Compresses a SQLite file into one zstd frame with a content size and a checksum (RFC 8878), and back.
///
/// Both directions use bounded memory. The target must not exist yet; it is private, is not synced, and is removed
/// after an error.
package enum Zstd {
    private static let chunkBytes = 1 << 18
    /// Decompression leaves this much of the volume free.
    private static let reservedBytes = 1 << 20

    package static func compress(_ path: String, to target: String, _ cancellation: CancellationToken? = nil)
        throws(StorageError)
    {
        try compress(try Source(path).input, to: target, cancellation)
    }

    /// Bytes that are read in order, and need not exist as a file.
    package struct Input {
        let path: String
        let size: Int
        fileprivate let readBytes: (_ offset: Int, _ count: Int) throws(StorageError) -> [UInt8]

        /// - Parameter path: Names the bytes in errors.
        package init(
            path: String, size: Int, read: @escaping (_ offset: Int, _ count: Int) throws(StorageError) -> [UInt8]
        ) {
            self.path = path
            self.size = size
            readBytes = read
        }

        /// The next chunk; empty at the end.
        fileprivate func read(at offset: Int) throws(StorageError) -> [UInt8] {
            guard offset < size else { return [] }
            return try readBytes(offset, min(Zstd.chunkBytes, size - offset))
        }
    }

    package static func compress(_ source: Input, to target: String, _ cancellation: CancellationToken?)
        throws(StorageError)
    {
        let path = source.path
        guard let context = ZSTD_createCCtx() else { throw .failed("cannot compress \(path): out of memory") }
        defer { ZSTD_freeCCtx(context) }
        ZSTD_CCtx_setParameter(context, ZSTD_c_checksumFlag, 1)
        ZSTD_CCtx_setPledgedSrcSize(context, UInt64(source.size))
        try convert(source, to: target, cancellation) { (input, output) throws(StorageError) in
            let isLast = input.size == 0
            let result = ZSTD_compressStream2(context, &output, &input, isLast ? ZSTD_e_end : ZSTD_e_continue)
            if let reason = errorText(result) { throw .failed("cannot compress \(path): \(reason)") }
            return isLast && result == 0
        }
    }

    /// The file is untrusted. No more is written than it declares, and nothing unless that fits and begins like a
    /// database.
    ///
    /// - Throws: `corrupted`, with `path`, if the file is truncated, corrupt or anything but such a frame.
    package static func decompress(_ path: String, to target: String, _ cancellation: CancellationToken? = nil)
        throws(StorageError)
    {
        func corruption(_ reason: String) -> StorageError {
            .corrupted(file: path, location: "its zstd frame", reason: reason + "; replace it with an intact copy")
        }
        guard let context = ZSTD_createDCtx() else { throw .failed("cannot decompress \(path): out of memory") }
        defer { ZSTD_freeDCtx(context) }
        let source = try Source(path).input
        let start = try source.read(at: 0)
        let declared = ZSTD_getFrameContentSize(start, start.count)
        // The two largest numbers stand for "unknown" and "invalid".
        guard declared != .max else { throw .rejected("\(path) does not declare its size; decompress it with zstd -d") }
        guard let size = Int(exactly: declared), size > 0 else {
            throw corruption("the header is truncated or invalid")
        }
        let directory = FileOperations.directoryOf(target)
        if let free = FileOperations.freeBytes(directory), size > free - reservedBytes {
            throw .diskFull(
                "\(path) expands to \(size) bytes, but \(directory) has \(free); free some space if that size is plausible"
            )
        }
        var consumed = 0
        var produced = 0
        try convert(source, to: target, cancellation) { (input, output) throws(StorageError) in
            let before = input.pos
            let result = ZSTD_decompressStream(context, &output, &input)
            if let reason = errorText(result) { throw corruption(reason) }
            let bytes = UnsafeRawBufferPointer(start: output.dst, count: output.pos)
            guard zip(bytes, "SQLite format 3\0".utf8.dropFirst(produced)).allSatisfy({ $0 == $1 }) else {
                throw corruption("it does not hold a SQLite file")
            }
            consumed += input.pos - before
            produced += output.pos
            guard produced <= size else { throw corruption("it expands beyond the size that it declares") }
            if result == 0, consumed < source.size { throw corruption("other data follows it") }
            if result == 0 ? produced < size : input.size == 0 && output.pos == 0 {
                throw corruption("it is truncated")
            }
            return result == 0
        }
    }

    private static func errorText(_ result: Int) -> String? {
        ZSTD_isError(result) == 0 ? nil : String(cString: ZSTD_getErrorName(result)).lowercased()
    }

    /// Writes the output of `step` until it returns true. Its input is empty at the end of the source.
    private static func convert(
        _ source: Input, to path: String, _ cancellation: CancellationToken?,
        step: (inout ZSTD_inBuffer, inout ZSTD_outBuffer) throws(StorageError) -> Bool
    ) throws(StorageError) {
        let files = FileSystem.simulated
        let target = files == nil ? open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600) : -1
        guard target >= 0 || files != nil else { throw FileOperations.makeError("cannot create \(path)", errno) }
        let inputBytes = UnsafeMutableRawBufferPointer.allocate(byteCount: chunkBytes, alignment: 1)
        let outputBytes = UnsafeMutableRawBufferPointer.allocate(byteCount: chunkBytes, alignment: 1)
        var input = ZSTD_inBuffer(src: inputBytes.baseAddress, size: 0, pos: 0)
        var offset = 0
        var isDone = false
        defer {
            inputBytes.deallocate()
            outputBytes.deallocate()
            if target >= 0 { close(target) }
            if !isDone { try? FileOperations.remove(path) }
        }
        while !isDone {
            if cancellation?.isCancelled == true { throw .failed("the copy of \(source.path) was cancelled") }
            if input.pos == input.size {
                let chunk = try source.read(at: offset)
                precondition(chunk.count <= chunkBytes, "zstd: a chunk fits the input buffer")
                chunk.withUnsafeBytes { inputBytes.copyMemory(from: $0) }
                input.size = chunk.count
                input.pos = 0
                offset = offset + chunk.count
            }
            var output = ZSTD_outBuffer(dst: outputBytes.baseAddress, size: chunkBytes, pos: 0)
            let isLast = try step(&input, &output)
            let bytes = [UInt8](UnsafeRawBufferPointer(start: output.dst, count: output.pos))
            if let files {
                guard bytes.isEmpty || files.append(path, bytes) else { throw .failed("cannot write \(path)") }
            } else {
                try FileOperations.writeAll(bytes[...], to: target, name: path)
            }
            isDone = isLast
        }
    }

    /// A regular file, real or simulated, that is open for reading.
    private final class Source {
        let path: String
        let size: Int
        private let descriptor: Int32

        init(_ path: String) throws(StorageError) {
            guard !FileOperations.isAbsent(path) else { throw .removed(file: path) }
            try FileOperations.requireFile(path, followLinks: true)
            let size = FileOperations.size(path) ?? 0
            let descriptor = FileSystem.simulated == nil ? open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK) : -1
            guard descriptor >= 0 || FileSystem.simulated != nil else {
                throw FileOperations.makeError("cannot open \(path)", errno)
            }
            self.path = path
            self.size = size
            self.descriptor = descriptor
        }

        deinit { if descriptor >= 0 { close(descriptor) } }

        var input: Input { Input(path: path, size: size, read: read) }

        private func read(at offset: Int, wanted: Int) throws(StorageError) -> [UInt8] {
            if let files = FileSystem.simulated {
                guard let bytes = files.read(path, offset, wanted) else { throw .failed("cannot read \(path)") }
                return bytes
            }
            var bytes = [UInt8](repeating: 0, count: wanted)
            let count = pread(descriptor, &bytes, wanted, offset)
            guard count >= 0 else { throw FileOperations.makeError("cannot read \(path)", errno) }
            bytes.removeLast(wanted - count)
            return bytes
        }
    }
}
