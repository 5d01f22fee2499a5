import Codec
import DequeModule
import NIOCore

/// The messages waiting to be sent to one peer, in two priorities.
///
/// Heartbeats, votes, acknowledgements and queries overtake entries and forwarded proposals. Otherwise a 10 MB entry on
/// a slow link would block them long enough to trigger an election and stall reads.
///
/// ```
///             small, or allowed to overtake
///   message ─────────────────────────────────> batch: one frame per tick ────────┐
///      │      large, or ordered after a large one                               ├──> socket
///      └─────────────────────────────────────> bulk: split into parts ──────────┘    (bulk only while writable)
/// ```
///
/// Appends keep their relative order, and so do forwarded proposals.
struct PeerSendQueue {
    /// The small messages of this event-loop tick, as one frame body; empty if there are none.
    private var batch = ByteWriter()
    private var batchMessages = 0
    /// One frame body per message.
    private var bulk: Deque<[UInt8]> = []
    /// The bytes of the first body in `bulk` that have already been taken.
    private var offset = 0
    private var bulkBytes = 0

    /// The number of queued bytes.
    var bytes: Int { batch.count + bulkBytes }
    var hasBulk: Bool { !bulk.isEmpty }
    /// The number of queued messages, including a partly sent one.
    var messages: Int { batchMessages + bulk.count }

    /// - Parameter size: An upper bound on the encoded size of the message.
    mutating func add(_ message: PeerMessage, size: Int) {
        let isBulk = message.mayBeLarge && (hasBulk || batch.count + size > PeerLimits.partBytes)
        guard isBulk else {
            if batch.count == 0 { batch.write(FrameKind.messages.rawValue) }
            PeerMessageCodec.encode(message, into: &batch)
            batchMessages += 1
            return
        }
        var writer = ByteWriter()
        writer.write(FrameKind.messages.rawValue)
        PeerMessageCodec.encode(message, into: &writer)
        bulk.append(writer.bytes)
        bulkBytes += writer.count
    }

    /// Whether the batch should be sent before the end of the tick.
    var isBatchFull: Bool {
        batch.count >= PeerLimits.batchBytesTarget || batchMessages >= PeerLimits.frameMessagesTarget
    }

    /// Removes the batched small messages and returns them as one frame.
    mutating func takeBatch() -> ByteBuffer? {
        guard batch.count > 0 else { return nil }
        let frame = Frame.wrap(batch.bytes)
        batch.removeAll(keepingUpTo: PeerLimits.maxRetainedBatchBytes)
        batchMessages = 0
        return frame
    }

    /// Removes and returns the next bulk frame: a whole message, or its next part.
    mutating func takeBulk() -> ByteBuffer? {
        guard let body = bulk.first else { return nil }
        guard body.count > PeerLimits.partBytes else {
            removeFirst(body.count)
            return Frame.wrap(body)
        }
        // Skip the kind byte, which the `part` kind implies.
        let start = max(1, offset)
        let end = min(body.count, start + PeerLimits.partBytes)
        let isLast = end == body.count
        let frame = Frame.wrap([FrameKind.part.rawValue, isLast ? 1 : 0] + body[start..<end])
        if isLast {
            removeFirst(body.count - offset)
        } else {
            bulkBytes -= end - offset
            offset = end
        }
        return frame
    }

    private mutating func removeFirst(_ count: Int) {
        bulk.removeFirst()
        bulkBytes -= count
        offset = 0
    }

    mutating func removeAll() {
        batch.removeAll(keepingUpTo: PeerLimits.maxRetainedBatchBytes)
        batchMessages = 0
        bulk = []
        offset = 0
        bulkBytes = 0
    }
}

/// Reassembles a message from `part` frames.
struct PartAssembler {
    private var bytes: [UInt8] = []

    enum Next {
        case incomplete
        case complete([UInt8])
        case invalid(String)
    }

    /// - Parameter body: The body of a `part` frame, including the kind.
    mutating func append(_ body: [UInt8], maxBytes: Int) -> Next {
        guard body.count > 2, body[1] <= 1 else { return .invalid("malformed part frame") }
        guard bytes.count + body.count <= maxBytes else { return .invalid("fragmented message exceeds the size limit") }
        bytes.append(contentsOf: body[2...])
        guard body[1] == 1 else { return .incomplete }
        defer { bytes = [] }
        return .complete(bytes)
    }
}

extension PeerMessage {
    var isAppend: Bool {
        if case .raft(let message, _) = self, case .append = message.body { true } else { false }
    }

    /// Whether the message carries entry payloads. Such messages keep their relative order.
    var mayBeLarge: Bool {
        if case .forward = self { true } else { isAppend }
    }
}
