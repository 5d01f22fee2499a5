import NIOCore

/// The buffers that an HTTP connection has written to its channel and that the socket may not have accepted yet.
///
/// The channel reports only the number of unsent bytes. A buffer stays allocated until its last byte is sent, so this
/// list maps that number to memory. It avoids a promise for each write.
struct PendingWrites {
    private struct Write {
        /// The value of `writtenBytes` after this buffer.
        let end: Int
        let allocatedBytes: Int
        let hold: OutputPiece.Hold?
    }

    /// As of the last `update`.
    private(set) var unsentBytes = 0
    /// The `Listener.second` in which the socket last accepted bytes, or in which the backlog began.
    private(set) var lastProgress = 0

    private let account: MemoryAccount
    private var writes: [Write] = []
    private var writtenBytes = 0
    private var sentBytes = 0
    private var unsharedBytes = 0

    /// Bounds the list for a connection whose writes all succeed at once.
    private static let maxWritesBetweenUpdates = 32

    init(account: MemoryAccount) { self.account = account }

    /// True when everything is known to be sent.
    var isEmpty: Bool { writes.isEmpty }

    /// An upper bound on the unsent bytes that needs no `update`.
    var maxUnsentBytes: Int { writtenBytes - sentBytes }

    /// The memory that only this connection holds. Writes since the last `update` count only if there is a known
    /// backlog.
    var allocatedBytes: Int { unsentBytes == 0 ? 0 : unsharedBytes }

    var needsUpdate: Bool { unsentBytes > 0 || account.sharedBytes > 0 || writes.count >= Self.maxWritesBetweenUpdates }

    mutating func append(_ piece: OutputPiece) {
        writtenBytes += piece.bytes.readableBytes
        let bytes = piece.hold == nil ? piece.bytes.allocatedBytes : 0
        unsharedBytes += bytes
        writes.append(Write(end: writtenBytes, allocatedBytes: bytes, hold: piece.hold))
    }

    /// Releases the buffers that are sent.
    ///
    /// - Parameter unsent: the bytes that the channel still holds.
    mutating func update(unsent: Int, second: Int) {
        // TLS overhead makes the unsent bytes slightly more than were written, so this value can also decrease.
        let sent = writtenBytes - unsent
        if unsentBytes == 0 || sent > sentBytes { lastProgress = second }
        account.recordTransfer(max(0, sent - sentBytes))
        unsentBytes = unsent
        sentBytes = max(sent, sentBytes)
        var count = 0
        for write in writes {
            guard write.end <= sent else { break }
            count += 1
            unsharedBytes -= write.allocatedBytes
        }
        if count == writes.count, count > Self.maxWritesBetweenUpdates {
            writes = []
        } else {
            writes.removeFirst(count)
        }
    }
}
