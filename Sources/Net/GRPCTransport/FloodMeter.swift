import NIOCore

/// Measures what a client's bytes will cost before `NIOHTTP2Handler` gets them. It reads only the nine-byte frame headers.
///
/// The library drops some frames without reporting them, buffers incomplete ones, and visits every open stream for each entry
/// of a SETTINGS frame. One frame with thousands of entries would block the event loop before its receiver could object.
///
/// The library also reuses its input buffer only when it has consumed all of it. A client whose reads always end inside a frame
/// would grow that buffer without bound, so the input is cut into pieces that end between frames.
struct FloodMeter {
    struct Piece {
        var length = 0
        /// Frames that make no progress: all but HEADERS, CONTINUATION, WINDOW_UPDATE and DATA that has bytes or ends a stream.
        var overheadFrames = 0
        var settingsEntries = 0
    }

    /// The bytes so far of an incomplete frame or header block.
    private(set) var pendingBytes = 0
    /// The memory that the library keeps for good after an unusually large header block. An ordinary input buffer is part of the
    /// fixed cost of a connection.
    var retainedBytes: Int { maxPieceBytes > 2 * GRPCLimits.maxFrameBytes ? 2 * maxPieceBytes : 0 }

    /// The bytes since the library last consumed all of its input, and their maximum.
    private var pieceBytes = 0
    private var maxPieceBytes = 0

    /// The length, type and flags of the current frame, as far as they have arrived.
    private var header: UInt64 = 0
    private var headerBytes = 0
    /// The bytes of the current frame after its flags that have not arrived yet.
    private var remainingBytes = 0
    private var isInHeaderBlock = false

    private static let minPieceBytes = 4 << 10
    // Frame types and flags (RFC 9113 §6).
    private static let data: UInt8 = 0
    private static let headers: UInt8 = 1
    private static let settings: UInt8 = 4
    private static let windowUpdate: UInt8 = 8
    private static let continuation: UInt8 = 9
    private static let endStream: UInt8 = 1
    private static let endHeaders: UInt8 = 4

    /// Measures the next piece of `bytes`. It is empty only if `bytes` is.
    mutating func nextPiece(of bytes: Span<UInt8>) -> Piece {
        var piece = Piece()
        while piece.length < bytes.count {
            var count = 1
            if remainingBytes > 0 {
                count = min(remainingBytes, bytes.count - piece.length)
                remainingBytes -= count
            } else {
                header = header << 8 | UInt64(bytes[piece.length])
                headerBytes += 1
                if headerBytes == 5 { beginFrame(in: &piece) }
            }
            piece.length += count
            pendingBytes += count
            guard remainingBytes == 0, headerBytes == 0, !isInHeaderBlock else { continue }
            pendingBytes = 0
            if pieceBytes + piece.length >= Self.minPieceBytes { break }
        }
        maxPieceBytes = max(maxPieceBytes, pieceBytes + piece.length)
        pieceBytes = pendingBytes == 0 ? 0 : pieceBytes + piece.length
        return piece
    }

    private mutating func beginFrame(in piece: inout Piece) {
        let (length, type, flags) = (Int(header >> 16), UInt8(truncatingIfNeeded: header >> 8), UInt8(truncatingIfNeeded: header))
        // The stream identifier precedes the payload.
        (header, headerBytes, remainingBytes) = (0, 0, 4 + length)
        switch type {
        case Self.headers, Self.continuation: isInHeaderBlock = flags & Self.endHeaders == 0
        case Self.data: if length == 0, flags & Self.endStream == 0 { piece.overheadFrames += 1 }
        case Self.windowUpdate: break
        default: piece.overheadFrames += 1
        }
        if type == Self.settings { piece.settingsEntries += length / 6 }
    }
}
