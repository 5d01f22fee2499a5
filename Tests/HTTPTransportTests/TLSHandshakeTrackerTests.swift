import Testing

@testable import HTTPTransport

private final class StubConnection: ConnectionListElement {
    var position = -1
    var sequenceNumber: UInt64 = 0
    let deadline: Int

    init(_ deadline: Int) { self.deadline = deadline }
}

@Suite("TLS handshakes in progress")
struct TLSHandshakeTrackerTests {
    @Test("ConnectionList keeps positions correct after removals and ignores repeated removals")
    func connectionListKeepsPositionsAfterRemovals() {
        var list = ConnectionList<StubConnection>()
        let all = (0..<100).map { StubConnection($0) }
        for connection in all { list.add(connection) }
        var removed = Set<Int>()
        for step in 0..<300 {
            let number = step * 37 % 100
            list.remove(all[number])
            removed.insert(number)
            #expect(list.count == 100 - removed.count)
            #expect(list.all.indices.allSatisfy { list.all[$0].position == $0 })
            #expect(Set(list.all.map(\.deadline)) == Set(0..<100).subtracting(removed))
        }
        #expect(list.nextToExpire == nil)
        list.add(all[7])
        #expect(list.count == 1 && list.nextToExpire === all[7])
    }

    @Test func oldestHandshakeExpiresFirst() {
        var handshakes = TLSHandshakeTracker<StubConnection>()
        for deadline in [5, 3, 9] { handshakes.inProgress.add(StubConnection(deadline)) }
        #expect(handshakes.inProgress.nextToExpire?.deadline == 3)
        // With equal deadlines the oldest goes first, even after a removal has moved the newest into its slot.
        let same = (0..<4).map { _ in StubConnection(3) }
        for connection in same { handshakes.inProgress.add(connection) }
        for _ in 0..<2 { if let next = handshakes.inProgress.nextToExpire { handshakes.inProgress.remove(next) } }
        #expect(handshakes.inProgress.nextToExpire === same[1])
    }

    @Test("One rejection per second is reported, with the number of suppressed ones")
    func rejectionsAreReportedOncePerSecondWithSuppressedCount() {
        var handshakes = TLSHandshakeTracker<StubConnection>()
        #expect(handshakes.recordRejection(second: 0) == 0)
        for _ in 0..<5 { #expect(handshakes.recordRejection(second: 0) == nil) }
        #expect(handshakes.recordRejection(second: 1) == 5)
        #expect(handshakes.recordRejection(second: 3) == 0)
        #expect(handshakes.rejectedTotal == 8)
    }
}
