import NIOCore
import Testing

@testable import HTTPTransport

private final class StubConnection: ConnectionListElement {
    var position = -1
    let number: Int
    var idleSince: NIODeadline? { number < 0 ? nil : .uptimeNanoseconds(UInt64(number)) }

    init(_ number: Int) { self.number = number }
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
            #expect(Set(list.all.map(\.number)) == Set(0..<100).subtracting(removed))
        }
        #expect(list.oldestIdle == nil)
        list.add(all[7])
        #expect(list.count == 1 && list.oldestIdle === all[7])
    }

    @Test func oldestIdleConnectionIsFoundAtAnyPosition() {
        var list = ConnectionList<StubConnection>()
        for number in [-1, 5, 3, 9] { list.add(StubConnection(number)) }
        #expect(list.oldestIdle?.number == 3)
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
