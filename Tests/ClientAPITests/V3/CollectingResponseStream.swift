import HTTPTransport
import NIOCore
import NIOEmbedded
import SwiftProtobuf

@testable import APICommon
@testable import V3API

/// A response stream that collects messages and whose writability the test controls.
final class CollectingResponseStream: ResponseStream {
    var isWritable = true
    var onFinish: () -> Void = {}
    private(set) var messages: [ByteBuffer] = []
    private(set) var pauses = 0
    private(set) var end: V3Error??

    func send(_ message: ByteBuffer) { messages.append(message) }
    func flush() {}
    func pauseRequests() { pauses += 1 }
    func resumeRequests() { pauses -= 1 }
    func send(_ message: ByteBuffer, events: [OutputPiece]) {
        send(events.reduce(into: message) { $0.writeImmutableBuffer($1.bytes) })
    }
    func finish(_ error: V3Error?) {
        end = .some(error)
        onFinish()
    }

    func takeMessages<Response: SwiftProtobuf.Message>(as _: Response.Type) throws -> [Response] {
        defer { messages = [] }
        return try messages.map { try Response(serializedBytes: Array($0.readableBytesView)) }
    }
}

extension Caller {
    convenience init(chargedTo budget: MemoryBudget, on loop: EmbeddedEventLoop = EmbeddedEventLoop()) {
        self.init(address: [])
        account = MemoryAccount(ConnectionMemory(budget, of: EmbeddedChannel(loop: loop)))
    }
}
