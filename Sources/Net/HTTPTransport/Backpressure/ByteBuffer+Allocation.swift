import NIOCore

extension ByteBuffer {
    /// The memory that holding this buffer keeps allocated: its whole storage, also for a slice, and the storage's header.
    ///
    /// Capacities are powers of two. The unwritten tail of a large buffer has no pages behind it and is not counted.
    package var allocatedBytes: Int {
        let (storage, largeBytes, overheadBytes) = (storageCapacity, 256 << 10, 128)
        if storage == 0 { return 0 }
        return (storage > largeBytes && capacity == storage ? max(writerIndex, largeBytes) : storage) + overheadBytes
    }
}
