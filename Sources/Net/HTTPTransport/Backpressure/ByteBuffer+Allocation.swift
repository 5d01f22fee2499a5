import NIOCore

extension ByteBuffer {
    /// The memory that holding this buffer keeps allocated: its whole storage, also for a slice, and the storage's
    /// header.
    ///
    /// Capacities are powers of two. The unwritten tail is counted unless the buffer is so large that it has new pages.
    package var allocatedBytes: Int {
        let storage = storageCapacity
        let largeBytes = 4 << 20
        let overheadBytes = 128
        if storage == 0 { return 0 }
        return (storage > largeBytes && capacity == storage ? max(writerIndex, largeBytes) : storage) + overheadBytes
    }

    /// Whether the readable bytes keep a much larger buffer allocated.
    package var isMostlyUnused: Bool { storageCapacity > 2 * readableBytes + 4096 }
}
