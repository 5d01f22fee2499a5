import CNghttp2
import Glibc
import HTTPTransport
import NIOCore
import Primitives

typealias StreamID = Int32

/// The error code of a RST_STREAM or GOAWAY frame (RFC 9113 §7).
struct HTTP2ErrorCode: Equatable {
    let value: UInt32

    static let none = HTTP2ErrorCode(value: NGHTTP2_NO_ERROR.rawValue)
    static let protocolError = HTTP2ErrorCode(value: NGHTTP2_PROTOCOL_ERROR.rawValue)
    static let internalError = HTTP2ErrorCode(value: NGHTTP2_INTERNAL_ERROR.rawValue)
    static let refusedStream = HTTP2ErrorCode(value: NGHTTP2_REFUSED_STREAM.rawValue)
    static let cancel = HTTP2ErrorCode(value: NGHTTP2_CANCEL.rawValue)
    static let enhanceYourCalm = HTTP2ErrorCode(value: NGHTTP2_ENHANCE_YOUR_CALM.rawValue)
}

/// One end of an HTTP/2 connection (RFC 9113), without I/O. nghttp2 does its frames, HPACK, stream states and windows.
///
/// The library's callbacks only record events, which the owner takes after the library has returned. So no other code
/// runs inside the library, or can re-enter it. The session may thus be ahead of its owner: an operation on a stream
/// that has closed meanwhile does nothing. Confined to one thread.
///
/// See https://nghttp2.org/documentation/programmers-guide.html.
final class HTTP2Session {
    /// A server opens the window of a stream with `openWindow`. A client opens it as the data arrives.
    enum Role { case client, server }

    struct Settings {
        /// The receive window of a new stream.
        var streamWindow: Int
        var connectionWindow: Int
        /// A stream with larger headers is reset. See `HeaderBlock.listBytes`.
        var maxHeaderListBytes: Int
        /// Nil announces no limit. nghttp2 ends the connection of a peer that exceeds an announced one.
        var maxConcurrentStreams: Int?
    }

    enum Event {
        case headers(StreamID, HeaderBlock)
        case data(StreamID, ByteBuffer)
        /// A DATA frame has ended the peer's side of the stream.
        case endOfData(StreamID)
        /// So many bytes of the stream's queue have gone into the output.
        case sent(StreamID, bytes: Int)
        case closed(StreamID, HTTP2ErrorCode)
        case settings(isAcknowledgement: Bool)
        /// The library has acknowledged it.
        case ping
        case goAway(lastStream: StreamID)
    }

    let events = WorkQueue<Event>()

    private let session: OpaquePointer
    private let role: Role
    private let maxHeaderListBytes: Int
    private var hasFailed = false
    /// The block that is being decoded, and the length of the frames that have begun to carry it.
    private var partialBlock = HeaderBlock()
    private var partialFrameBytes = 0
    /// The argument of the running `receive`, and the result of the running `takeOutput`.
    private var input = ByteBuffer()
    private var output = ByteBuffer()
    private var maxOutputBytes = 0
    /// The queues that have bytes to send. Each has one DATA frame in the library, or waits in `nextRound`.
    private var queues: [StreamID: SendQueue] = [:]
    /// Streams take turns frame by frame. Left to itself, a newer nghttp2 would finish an older stream's data first.
    private var nextRound: [StreamID] = []

    static let frameHeaderBytes = 9

    /// A server expects input after the client's preface, which `ProtocolSniffer` has consumed.
    init(_ role: Role, _ settings: Settings) {
        let options = Self.makeOptions(for: role)
        let callbacks = Self.makeCallbacks()
        var created: OpaquePointer?
        switch role {
        case .client: nghttp2_session_client_new2(&created, callbacks, nil, options)
        case .server: nghttp2_session_server_new2(&created, callbacks, nil, options)
        }
        nghttp2_option_del(options)
        nghttp2_session_callbacks_del(callbacks)
        session = Self.allocated(created)
        self.role = role
        maxHeaderListBytes = settings.maxHeaderListBytes
        nghttp2_session_set_user_data(session, Unmanaged.passUnretained(self).toOpaque())
        submit(settings)
    }

    deinit { nghttp2_session_del(session) }

    /// Whether there is output that flow control lets through.
    var hasOutput: Bool { nghttp2_session_want_write(session) != 0 || !nextRound.isEmpty }

    /// The frames other than DATA that wait for `takeOutput`.
    var queuedFrameCount: Int { nghttp2_session_get_outbound_queue_size(session) }

    /// The approximate memory of a header block that has not ended. The library buffers an incomplete field.
    var partialBlockBytes: Int { max(partialBlock.allocatedBytes, partialFrameBytes) }

    /// Whether the connection is to be closed: after an error, or after a GOAWAY and the last stream.
    var hasEnded: Bool { hasFailed || nghttp2_session_want_read(session) == 0 && !hasOutput }

    // MARK: Input and output

    /// Decodes all the bytes into `events`. A violation of the protocol resets its stream, or leads to `hasEnded`.
    func receive(_ bytes: ByteBuffer) {
        if hasFailed { return }
        input = bytes
        let result = bytes.withUnsafeReadableBytes {
            nghttp2_session_mem_recv(session, $0.baseAddress?.assumingMemoryBound(to: UInt8.self), $0.count)
        }
        input = ByteBuffer()
        if result < 0 { hasFailed = true }
    }

    /// Appends the frames that may be sent now to an empty buffer, until that has about `maxBytes`.
    func takeOutput(into buffer: consuming ByteBuffer, maxBytes: Int) -> ByteBuffer {
        // A second reference would make the first write copy the buffer.
        swap(&output, &buffer)
        maxOutputBytes = maxBytes
        while !hasFailed, output.readableBytes < maxBytes {
            var frame: UnsafePointer<UInt8>?
            let count = nghttp2_session_mem_send(session, &frame)
            if count < 0 { hasFailed = true }
            if count > 0 { output.writeBytes(UnsafeRawBufferPointer(start: frame, count: count)) }
            guard count == 0, output.readableBytes < maxBytes else { continue }
            if nextRound.isEmpty { break }
            for stream in nextRound where queues[stream] != nil { submitDataFrame(on: stream) }
            nextRound.removeAll(keepingCapacity: nextRound.count <= 64)
        }
        return exchange(&output, with: ByteBuffer())
    }

    // MARK: Streams

    /// Opens a stream as a client. Returns nil if the connection takes no more.
    func sendRequest(_ fields: HTTPFieldList, body queue: SendQueue) -> StreamID? {
        var provider = Self.dataProvider
        let stream = OutgoingHeaders(fields).withPairs { nghttp2_submit_request(session, nil, $0, $1, &provider, nil) }
        guard stream > 0 else { return nil }
        queues[stream] = queue
        return stream
    }

    func sendHeaders(_ fields: OutgoingHeaders, on stream: StreamID, endsStream: Bool) {
        let flags = endsStream ? Self.flag(NGHTTP2_FLAG_END_STREAM) : 0
        _ = fields.withPairs { nghttp2_submit_headers(session, flags, stream, nil, $0, $1, nil) }
    }

    /// Sends the queue's bytes as the windows allow, and then its ending. Must be called after each addition to the
    /// queue.
    func send(_ queue: SendQueue, on stream: StreamID) {
        guard queues[stream] == nil else { return }
        switch queue.ending {
        case nil where queue.unsentBytes == 0:
            return
        case .headers(let fields) where queue.unsentBytes == 0:
            sendHeaders(fields, on: stream, endsStream: true)
        default:
            queues[stream] = queue
            nextRound.append(stream)
        }
    }

    /// Whether a DATA frame of the stream is still to be sent. Even an empty one waits for an open window.
    func isSendingData(on stream: StreamID) -> Bool { queues[stream] != nil }

    /// Whether the library keeps any state of the stream.
    func remembers(_ stream: StreamID) -> Bool { nghttp2_session_find_stream(session, stream) != nil }

    /// Ends the stream at once. Its unsent frames are dropped.
    func reset(_ stream: StreamID, _ code: HTTP2ErrorCode) {
        queues[stream] = nil
        nghttp2_submit_rst_stream(session, 0, stream, code.value)
    }

    /// Lets the peer send `bytes` more on the stream than have arrived so far, unless over half of that is still open.
    func openWindow(of stream: StreamID, to bytes: Int) {
        guard nghttp2_session_get_stream_remote_close(session, stream) == 0 else { return }
        // The library's own figure for the open window is never negative, although SETTINGS can make it so.
        let size = Int(nghttp2_session_get_stream_effective_local_window_size(session, stream))
        let open = size - Int(nghttp2_session_get_stream_effective_recv_data_length(session, stream))
        guard open < bytes, 2 * open <= bytes else { return }
        nghttp2_submit_window_update(session, 0, stream, Int32(clamping: bytes - open))
    }

    // MARK: The connection

    func sendPing() { nghttp2_submit_ping(session, 0, nil) }

    /// Tells the peer that the streams after `lastStream` have not been processed, and will not be.
    func sendGoAway(lastStream: StreamID, _ code: HTTP2ErrorCode = .none, reason: String = "") {
        nghttp2_submit_goaway(session, 0, lastStream, code.value, Array(reason.utf8), reason.utf8.count)
    }

    private func submit(_ settings: Settings) {
        let values: [(id: nghttp2_settings_id, value: Int?)] = [
            (NGHTTP2_SETTINGS_ENABLE_PUSH, role == .client ? 0 : nil),
            (NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, settings.maxConcurrentStreams),
            (NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, settings.streamWindow),
            (NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, settings.maxHeaderListBytes),
        ]
        let entries = values.compactMap { id, value in
            value.map { nghttp2_settings_entry(settings_id: Int32(id.rawValue), value: UInt32(clamping: $0)) }
        }
        nghttp2_submit_settings(session, 0, entries, entries.count)
        nghttp2_session_set_local_window_size(session, 0, 0, Int32(clamping: settings.connectionWindow))
    }

    private func submitDataFrame(on stream: StreamID) {
        var provider = Self.dataProvider
        // `planData` withholds the flag from all frames but the last.
        let result = nghttp2_submit_data(session, Self.flag(NGHTTP2_FLAG_END_STREAM), stream, &provider)
        if result != 0 { queues[stream] = nil }
    }

    // MARK: Callbacks of the library

    /// The result of a callback that makes the library reset the stream.
    private static let streamFailure = NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE.rawValue

    private func addField(name: UnsafeBufferPointer<UInt8>, value: UnsafeBufferPointer<UInt8>, of stream: StreamID)
        -> Int32
    {
        guard nghttp2_check_header_name(name.baseAddress, name.count) != 0,
            nghttp2_check_header_value(value.baseAddress, value.count) != 0,
            partialBlock.append(
                name: UnsafeRawBufferPointer(name), value: UnsafeRawBufferPointer(value),
                maxListBytes: maxHeaderListBytes)
        else {
            partialBlock = HeaderBlock()
            reset(stream, .protocolError)
            return Self.streamFailure
        }
        return 0
    }

    private func addData(_ bytes: UnsafeRawBufferPointer, of stream: StreamID) {
        // The connection's window is always reopened, or waiting streams would block the admitted ones.
        if role == .server { nghttp2_session_consume_connection(session, bytes.count) }
        // The library passes a part of the input, so a slice needs no copy.
        let offset = input.withUnsafeReadableBytes {
            Int(bitPattern: bytes.baseAddress) - Int(bitPattern: $0.baseAddress)
        }
        let slice = input.getSlice(at: input.readerIndex &+ offset, length: bytes.count)
        events.append(.data(stream, slice ?? ByteBuffer(bytes: bytes)))
    }

    private func handleBeginning(of header: nghttp2_frame_hd) {
        switch nghttp2_frame_type(UInt32(header.type)) {
        case NGHTTP2_HEADERS: partialFrameBytes = header.length
        case NGHTTP2_CONTINUATION: partialFrameBytes += header.length
        default: partialFrameBytes = 0
        }
    }

    private func handleReceived(_ frame: UnsafePointer<nghttp2_frame>) {
        let header = frame.pointee.hd
        let endsStream = header.flags & Self.flag(NGHTTP2_FLAG_END_STREAM) != 0
        let isAcknowledgement = header.flags & Self.flag(NGHTTP2_FLAG_ACK) != 0
        switch nghttp2_frame_type(UInt32(header.type)) {
        case NGHTTP2_HEADERS:
            partialFrameBytes = 0
            partialBlock.endsStream = endsStream
            events.append(.headers(header.stream_id, exchange(&partialBlock, with: HeaderBlock())))
        case NGHTTP2_DATA where endsStream: events.append(.endOfData(header.stream_id))
        case NGHTTP2_SETTINGS: events.append(.settings(isAcknowledgement: isAcknowledgement))
        case NGHTTP2_PING where !isAcknowledgement: events.append(.ping)
        case NGHTTP2_GOAWAY: events.append(.goAway(lastStream: frame.pointee.goaway.last_stream_id))
        default: break
        }
    }

    /// After a complete response, tells the client to stop sending the rest of its request (RFC 9113 §8.1). An earlier
    /// reset would drop the response.
    private func handleSent(_ header: nghttp2_frame_hd) {
        let type = nghttp2_frame_type(UInt32(header.type))
        guard role == .server, type == NGHTTP2_HEADERS || type == NGHTTP2_DATA,
            header.flags & Self.flag(NGHTTP2_FLAG_END_STREAM) != 0,
            nghttp2_session_get_stream_remote_close(session, header.stream_id) == 0
        else { return }
        reset(header.stream_id, .none)
    }

    private func handleClose(of stream: StreamID, _ code: HTTP2ErrorCode) {
        queues[stream] = nil
        events.append(.closed(stream, code))
    }

    /// Returns the length of the stream's next DATA frame. The library then calls `writeData`.
    private func planData(of stream: StreamID, maxBytes: Int, flags: inout UInt32) -> Int {
        guard let queue = queues[stream] else { return Int(Self.streamFailure) }
        let count = min(queue.unsentBytes, maxBytes, maxOutputBytes)
        // Each submission is one frame.
        flags |= NGHTTP2_DATA_FLAG_NO_COPY.rawValue | NGHTTP2_DATA_FLAG_EOF.rawValue
        if case .data = queue.ending, count == queue.unsentBytes { return count }
        flags |= NGHTTP2_DATA_FLAG_NO_END_STREAM.rawValue
        return count
    }

    private func writeData(of stream: StreamID, header: UnsafePointer<UInt8>?, count: Int) -> Int32 {
        guard let queue = queues[stream] else { return Self.streamFailure }
        output.writeBytes(UnsafeRawBufferPointer(start: header, count: Self.frameHeaderBytes))
        queue.move(count, to: &output)
        events.append(.sent(stream, bytes: count))
        if queue.unsentBytes > 0 {
            nextRound.append(stream)
        } else {
            queues[stream] = nil
            if case .headers(let fields) = queue.ending { sendHeaders(fields, on: stream, endsStream: true) }
        }
        return output.readableBytes < maxOutputBytes ? 0 : NGHTTP2_ERR_PAUSE.rawValue
    }
}

// MARK: - The interface of the library

extension HTTP2Session {
    private static func makeOptions(for role: Role) -> OpaquePointer {
        var created: OpaquePointer?
        nghttp2_option_new(&created)
        let options = allocated(created)
        // The library's rules for HTTP messages reject an `:authority` such as `#initially=[127.0.0.1:2379]`, which
        // etcd's own client has sent, and the path of a Unix domain socket. `StreamHead` has the rules that matter
        // here.
        nghttp2_option_set_no_http_messaging(options, 1)
        // It would keep closed streams for their priorities: 4 MB after 17,000 calls.
        nghttp2_option_set_no_closed_streams(options, 1)
        // A redirection repeats a long path, and a larger block would be dropped silently.
        nghttp2_option_set_max_send_header_block_length(options, 1 << 20)
        if role == .server {
            nghttp2_option_set_no_recv_client_magic(options, 1)
            nghttp2_option_set_no_auto_window_update(options, 1)
        }
        // These limits end a connection after 1,000 cancellations, or as many frames for streams that have just ended.
        // An API server that closes its watches causes more. Older versions have neither the limits nor the functions.
        typealias SetRateLimit = @convention(c) (OpaquePointer, _ burst: UInt64, _ rate: UInt64) -> Void
        for name in ["nghttp2_option_set_stream_reset_rate_limit", "nghttp2_option_set_glitch_rate_limit"] {
            guard let function = dlsym(nil, name) else { continue }
            unsafeBitCast(function, to: SetRateLimit.self)(options, UInt64(UInt32.max), UInt64(UInt32.max))
        }
        // The default of 8 is too few for long headers in small frames. It also counts each read that ends in the
        // header of such a frame.
        typealias SetLimit = @convention(c) (OpaquePointer, Int) -> Void
        if let function = dlsym(nil, "nghttp2_option_set_max_continuations") {
            unsafeBitCast(function, to: SetLimit.self)(options, 128)
        }
        // Since 1.71, a connection ends with 5,000 queued frames, as when many calls end while its client reads slowly.
        // The limits on streams and on unread output bound that queue.
        if let function = dlsym(nil, "nghttp2_option_set_max_outbound_queue_size") {
            unsafeBitCast(function, to: SetLimit.self)(options, .max)
        }
        return options
    }

    private static func makeCallbacks() -> OpaquePointer {
        var created: OpaquePointer?
        nghttp2_session_callbacks_new(&created)
        let callbacks = allocated(created)
        nghttp2_session_callbacks_set_on_begin_frame_callback(callbacks) { _, header, context in
            if let header { HTTP2Session.from(context).handleBeginning(of: header.pointee) }
            return 0
        }
        nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks) { _, _, context in
            // The library abandons the block of a stream that is reset meanwhile.
            HTTP2Session.from(context).partialBlock = HeaderBlock()
            return 0
        }
        nghttp2_session_callbacks_set_on_header_callback(callbacks) {
            _, frame, name, nameBytes, value, valueBytes, _, context in
            HTTP2Session.from(context).addField(
                name: UnsafeBufferPointer(start: name, count: nameBytes),
                value: UnsafeBufferPointer(start: value, count: valueBytes), of: frame?.pointee.hd.stream_id ?? 0)
        }
        nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks) { _, _, stream, data, count, context in
            HTTP2Session.from(context).addData(UnsafeRawBufferPointer(start: data, count: count), of: stream)
            return 0
        }
        nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks) { _, frame, context in
            if let frame { HTTP2Session.from(context).handleReceived(frame) }
            return 0
        }
        nghttp2_session_callbacks_set_on_frame_send_callback(callbacks) { _, frame, context in
            if let frame { HTTP2Session.from(context).handleSent(frame.pointee.hd) }
            return 0
        }
        nghttp2_session_callbacks_set_on_stream_close_callback(callbacks) { _, stream, code, context in
            HTTP2Session.from(context).handleClose(of: stream, HTTP2ErrorCode(value: code))
            return 0
        }
        nghttp2_session_callbacks_set_send_data_callback(callbacks) { _, frame, header, count, _, context in
            HTTP2Session.from(context).writeData(of: frame?.pointee.hd.stream_id ?? 0, header: header, count: count)
        }
        return callbacks
    }

    private static var dataProvider: nghttp2_data_provider {
        nghttp2_data_provider(source: nghttp2_data_source()) { _, stream, _, maxBytes, flags, _, context in
            guard let flags else { return 0 }
            return HTTP2Session.from(context).planData(of: stream, maxBytes: maxBytes, flags: &flags.pointee)
        }
    }

    private static func from(_ context: UnsafeMutableRawPointer?) -> HTTP2Session {
        guard let context else { preconditionFailure("http2: every session has its user data") }
        return Unmanaged<HTTP2Session>.fromOpaque(context).takeUnretainedValue()
    }

    /// Like any allocation in Swift, a failed one ends the process.
    private static func allocated(_ object: OpaquePointer?) -> OpaquePointer {
        guard let object else { fatalError("http2: out of memory") }
        return object
    }

    private static func flag(_ flag: nghttp2_flag) -> UInt8 { UInt8(flag.rawValue) }
}
