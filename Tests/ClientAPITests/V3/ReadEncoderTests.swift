import EtcdProto
import Foundation
import NIOCore
import Testing

@testable import V3API

@Suite("Padded lengths of nested messages")
struct ReadEncoderTests {
    @Test(arguments: [0, 1 << 7, 1 << 14, 1 << 21])
    func protobufDecodesNestedMessagesOfAnyLength(valueBytes: Int) throws {
        var state = Etcdserverpb_RangeResponse()
        if valueBytes > 0 { state.kvs = [.with { $0.value = Data(count: valueBytes) }] }
        var body = ByteBuffer()
        // responses, response_txn, responses, response_range
        let starts = [3, 4, 3, 1].map { body.beginMessage($0) }
        body.writeImmutableBuffer(state.encoded)
        for start in starts.reversed() { body.endMessage(at: start) }
        body.writeField(2, true)
        let decoded = try Etcdserverpb_TxnResponse(serializedBytes: Array(body.readableBytesView))
        #expect(
            decoded.succeeded && decoded.responses.first?.responseTxn.responses.first?.response == .responseRange(state)
        )
    }
}
