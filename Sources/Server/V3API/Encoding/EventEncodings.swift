import Codec
import MVCC
import NIOCore
import ReplicaCore
import ReplicaRuntime

/// Encodes a run of events once for all watches that are sending it. Confined to the event loop.
///
/// An encoding is found by its contents, because the watchers of one event are served in many batches.
final class EventEncodings {
    final class Encoding {
        let bytes: ByteBuffer
        private let forget: () -> Void

        fileprivate init(_ bytes: ByteBuffer, forget: @escaping () -> Void) {
            self.bytes = bytes
            self.forget = forget
        }
        deinit { forget() }
    }

    /// The first event and the watch's selection determine the others. The size tells whether they have previous
    /// values.
    private struct Key: Hashable {
        let keys: [[UInt8]]
        let flags: [Bool]
        let revision: Int64
        let count: Int
        let bytes: Int

        /// An array would hash its bytes one by one.
        func hash(into hasher: inout Hasher) {
            for key in keys { key.withUnsafeBytes { hasher.combine(bytes: $0) } }
            hasher.combine(revision)
            hasher.combine(bytes)
        }
    }

    private struct Entry { weak var encoding: Encoding? }

    private var entries: [Key: Entry] = [:]
    /// Kept, since a socket may take all of it before the next watch asks.
    private var latest: Encoding?

    /// - Parameter events: Consecutive events of `watch`; not empty.
    func encoding(of events: ArraySlice<SharedMVCCEvent>, for watch: MVCCWatch, as json: JSONTranscoder?) -> Encoding {
        let first = events[events.startIndex].event
        let bytes = events.encodedBytes(for: watch)
        let key = Key(
            keys: [first.state.key] + (events.count > 1 ? watch.selection : []),
            flags: [first.isDeletion, json == nil],
            revision: first.state.modified, count: events.count, bytes: bytes)
        if let known = entries[key]?.encoding { return known }
        var buffer = events[events.startIndex].field(for: watch)
        buffer.reserveCapacity(bytes)
        for event in events.dropFirst() { buffer.writeImmutableBuffer(event.field(for: watch)) }
        if let json {
            buffer = json.encodeResponse(buffer)
            buffer.moveReaderIndex(forwardBy: #"{"events":["#.utf8.count)
            buffer.moveWriterIndex(to: buffer.writerIndex - "]}".utf8.count)
        }
        let encoding = Encoding(buffer) { [weak self] in self?.entries[key] = nil }
        entries[key] = Entry(encoding: encoding)
        latest = encoding
        return encoding
    }
}

extension ArraySlice<SharedMVCCEvent> {
    func encodedBytes(for watch: MVCCWatch) -> Int { reduce(0) { $0 + $1.field(for: watch).readableBytes } }
}

/// An event encoded as field 11 of `WatchResponse`. The first watch that needs it encodes and caches it.
extension SharedMVCCEvent {
    func field(for watch: MVCCWatch) -> ByteBuffer {
        let withPrevious = watch.wantsPrevious && event.previous != nil
        if let cached = withPrevious ? encoded.withPrevious : encoded.plain { return cached.buffer }
        let buffer = encode(withPrevious: withPrevious)
        if withPrevious { encoded.withPrevious = buffer } else { encoded.plain = buffer }
        return buffer
    }

    private func encode(withPrevious: Bool) -> ByteBuffer {
        // A delete event has only the key and its revision.
        let state = event.isDeletion ? KeyValue(key: event.state.key, modified: event.state.modified) : event.state
        let previous = withPrevious ? event.previous : nil
        let bytes =
            ProtobufSize.field(event.isDeletion) + ProtobufSize.message(state.encodedBytes)
            + (previous.map { ProtobufSize.message($0.encodedBytes) } ?? 0)
        var buffer = ByteBufferAllocator().buffer(capacity: ProtobufSize.message(bytes))
        buffer.writeMessageHead(Field.WatchResponse.events, bytes: bytes)
        buffer.writeField(Field.Event.type, event.isDeletion)
        buffer.writeKeyValue(Field.Event.kv, state)
        if let previous { buffer.writeKeyValue(Field.Event.prevKV, previous) }
        return buffer
    }
}
