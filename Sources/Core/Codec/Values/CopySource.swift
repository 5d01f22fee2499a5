/// The bytes of a backup or a snapshot, for the transfer that sends them. They need not exist as a file.
package struct CopySource: Sendable {
    package typealias Read = @Sendable (_ offset: UInt64, _ count: Int) throws -> [UInt8]

    package let size: UInt64
    /// Returns exactly `count` bytes, which must lie within `size`, and the same ones each time. It blocks, and only
    /// one call may run at a time.
    package let read: Read
    /// Releases what the bytes come from. It does not wait for a running `read`, and may be called more than once.
    package let close: @Sendable () -> Void

    package init(size: UInt64, read: @escaping Read, close: @escaping @Sendable () -> Void) {
        self.size = size
        self.read = read
        self.close = close
    }
}
