import Raft
import Testing

@testable import ReplicaHost

extension LeaseDesk {
    /// A renewal that is confirmed at once.
    mutating func renew(_ lease: Int64, at now: Int64, committed: Index = 0) -> LeaseTime? {
        beginRenewal(lease, at: now) ? finishRenewal(lease, at: now, committed: committed) : nil
    }
}

@Suite("The desk of leases")
struct LeaseDeskTests {
    private static let second: Int64 = 1_000_000_000

    @Test("Nothing ends where nobody leads; a new leader gives each lease its whole time anew, and a grace")
    func leading() {
        var desk = LeaseDesk([(1, 10), (2, 20)])
        #expect(!desk.hasDue(at: .max) && desk.renew(1, at: 0) == nil && desk.time(1, at: 0) == nil)
        desk.lead(at: 100 * Self.second, grace: Self.second)
        #expect(!desk.hasDue(at: 110 * Self.second))
        #expect(desk.time(1, at: 100 * Self.second)?.leftSeconds == 11)
        #expect(desk.takeDue(at: 111 * Self.second, countMax: 10) == [1])
        desk.stopLeading()
        #expect(desk.takeDue(at: .max, countMax: 10).isEmpty && desk.ids == [1, 2])
    }

    @Test func leaseThatRanOutWhileRenewalsWereRefusedGetsItsFullTimeAgain() {
        var desk = LeaseDesk([(1, 10)])
        desk.lead(at: 0, grace: 0)
        desk.extendAll(from: 60 * Self.second)
        #expect(desk.takeDue(at: 69 * Self.second, countMax: 10).isEmpty)
        #expect(desk.takeDue(at: 70 * Self.second, countMax: 10) == [1])
    }

    @Test("A renewal puts the end off; what is not renewed ends, and is asked for again only after a while")
    func renewing() {
        var desk = LeaseDesk([])
        desk.lead(at: 0, grace: 0)
        desk.granted(7, seconds: 5, at: 0)
        desk.granted(8, seconds: 5, at: 0)
        #expect(desk.renew(7, at: 4 * Self.second) == LeaseTime(grantedSeconds: 5, leftSeconds: 5))
        #expect(desk.takeDue(at: 5 * Self.second, countMax: 10) == [8])
        // Its end is on its way: nobody can bring it back.
        #expect(desk.renew(8, at: 5 * Self.second) == nil)
        #expect(desk.takeDue(at: 6 * Self.second, countMax: 10).isEmpty)
        #expect(desk.takeDue(at: 8 * Self.second, countMax: 10) == [8])
        desk.revoked([8])
        #expect(desk.takeDue(at: 9 * Self.second, countMax: 10) == [7])
        #expect(desk.ids == [7])
    }

    @Test("Revoked leases are not kept until their time, and an id that was granted again ends once")
    func revoking() {
        var desk = LeaseDesk([(1, 5)])
        desk.lead(at: 0, grace: 0)
        for lease in Int64(100)..<10_000 {
            desk.granted(lease, seconds: 1_000_000, at: 0)
            desk.revoked([lease])
        }
        #expect(desk.orderCount < 2000)
        for seconds: Int64 in [5, 9, 6, 6] {
            desk.revoked([7])
            desk.granted(7, seconds: seconds, at: 0)
        }
        #expect(desk.takeDue(at: 5 * Self.second, countMax: 10) == [1])
        #expect(desk.takeDue(at: 10 * Self.second, countMax: 10) == [7, 1])
    }

    @Test("As many as are wanted at a time, the oldest first; times beyond all counting do not trap")
    func bounds() {
        var desk = LeaseDesk([])
        desk.lead(at: 0, grace: .max / 2)
        for lease in 1...10 { desk.granted(Int64(lease), seconds: Int64(lease), at: 0) }
        desk.granted(99, seconds: .max, at: 5)
        #expect(desk.takeDue(at: 100 * Self.second, countMax: 3) == [1, 2, 3])
        #expect(desk.takeDue(at: 100 * Self.second, countMax: 100) == [4, 5, 6, 7, 8, 9, 10])
        #expect(desk.time(99, at: 0)?.grantedSeconds == .max)
        desk.granted(50, seconds: 1, at: 0)
        #expect(desk.ids == [1, 50, 2, 3, 4, 5, 6, 7, 8, 9, 10, 99], "in the order of their ends")
    }
}
