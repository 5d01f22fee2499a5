import Testing

@testable import TLS

@Suite("The queue of certificate verifications")
struct VerificationQueueTests {
    @Test(
        "An address that fills the queue neither excludes another one nor makes it wait for more than one turn",
        arguments: [1, 8])
    func addressesTakeTurns(placesPerJob: Int) async {
        let (bytes, count) = (placesPerJob * VerificationQueue.bytesPerPlace - 1, VerificationQueue.maxWaiting / placesPerJob)
        let queue = VerificationQueue()
        let (events, record) = AsyncStream<String>.makeStream()
        let (gate, opener) = AsyncStream<Void>.makeStream()
        var iterator = events.makeAsyncIterator()
        queue.submit(from: "flood", bytes: bytes) {
            record.yield("started")
            for await _ in gate {}
        } reject: {
            record.yield("rejected at once")
        }
        #expect(await iterator.next() == "started")
        for address in Array(repeating: "flood", count: count) + ["other"] {
            queue.submit(from: address, bytes: bytes) {
                record.yield(address)
            } reject: {
                record.yield("rejected " + address)
            }
        }
        opener.finish()
        var order: [String?] = []
        for _ in 0...count { order.append(await iterator.next()) }
        #expect(Array(order.prefix(3)) == ["rejected flood", "flood", "other"])
        #expect(order.dropFirst(3).allSatisfy { $0 == "flood" })
    }
}
