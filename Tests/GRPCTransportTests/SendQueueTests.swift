import HTTPTransport
import NIOCore
import Testing

@testable import GRPCTransport

@Suite("The queue of a stream")
struct SendQueueTests {
    @Test(arguments: [1, 2, 3, 7, 100_000])
    func messagesGetTheirPrefixesInFramesOfAnySize(frameBytes: Int) {
        let queue = SendQueue()
        var expected = ByteBuffer()
        for count in [0, 3, 70_000, 0, 300] {
            let message = ByteBuffer(repeating: UInt8(count % 251), count: count)
            queue.append(OutputPiece(message), beginningMessageOf: count)
            expected.writeMessagePrefix(count)
            expected.writeImmutableBuffer(message)
        }
        var output = ByteBuffer()
        while queue.unsentBytes > 0 { queue.move(min(frameBytes, queue.unsentBytes), to: &output) }
        #expect(output == expected && queue.allocatedBytes == 0)
    }
}
