import NIOCore

/// A request whose body is arriving.
final class PartialRequest {
    var request: HTTPRequest
    /// The `Listener.second` after which the body is overdue.
    var deadline: Int
    /// Nil if the length is unknown.
    private let announcedBytes: Int?
    private let maxBytes: Int

    init(_ request: HTTPRequest, length: BodyLength, maxBytes: Int, deadline: Int) {
        self.request = request
        self.deadline = deadline
        self.maxBytes = maxBytes
        announcedBytes = if case .bytes(let count) = length { count } else { nil }
    }

    var isAnnouncedTooLarge: Bool { announcedBytes ?? 0 > maxBytes }

    /// The size to reserve memory for. It doubles while the length is unknown.
    var expectedBytes: Int { announcedBytes ?? 2 * request.body.readableBytes }

    /// Returns false if the body would exceed its limit.
    func append(_ part: ByteBuffer) -> Bool {
        guard part.readableBytes <= maxBytes - request.body.readableBytes else { return false }
        // A small body arrives in one part, and needs no copy unless it would keep a large read buffer allocated.
        if request.body.readableBytes == 0, !part.isMostlyUnused {
            request.body = part
        } else {
            request.body.writeImmutableBuffer(part)
        }
        return true
    }

    /// Spares the copies of a growing buffer, once the memory is reserved.
    func allocateAnnouncedBytes() {
        guard let announcedBytes else { return }
        let missing = announcedBytes - request.body.readableBytes
        if missing > 0 { request.body.reserveCapacity(minimumWritableBytes: missing) }
    }
}
