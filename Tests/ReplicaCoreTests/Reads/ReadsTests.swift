import Codec
import Testing
import V2Store

@testable import ReplicaCore

@Suite("Pending reads")
struct ReadsTests {
    private let host = FakeHost()
    private let replica: Replica
    private let completed = Shared<[String]>([])
    private let node = TreeNode(isDirectory: false, value: [1], created: 4, modified: 4)

    init() { replica = host.makeReplica(voters: 3) }

    /// Returns the number of the read, or 0 if it was rejected.
    @discardableResult
    private func read(_ name: String, quorum: Bool) -> UInt64 {
        let token = replica.reads.read("/k", recursive: false, quorum: quorum, encoder: nil) { [completed] result in
            let suffix = if case .unavailable(let reason) = result.outcome { " \(reason)" } else { "" }
            completed.change { $0.append(name + suffix) }
        }
        return if case .read(let number) = token { number } else { 0 }
    }

    @Test("A member catches up once, which clears its startup barrier")
    func memberCatchesUpOnceAndBarrierIsCleared() {
        let startup = replica.startup
        replica.start {}
        #expect(!startup.hasCaughtUp && startup.isBarrier(1) && !startup.isBarrier(2))
        replica.work.perform { startup.handleCaughtUp() }
        #expect(startup.hasCaughtUp && !startup.isBarrier(1))
        replica.work.perform { startup.begin {} }
        #expect(startup.hasCaughtUp && !startup.isBarrier(2))
    }

    @Test("A file that was read at a different index than the cache's is returned but not cached")
    func fileOfOtherIndexIsNotCached() {
        let number = read("late", quorum: false)
        replica.receive([.read(number: number, ReadResult(.found(.file(node)), index: 3))])
        #expect(completed.value == ["late"] && replica.reads.cached("/k", recursive: false) == nil)
    }

    @Test("A released quorum read is served from the cache if possible, and otherwise dispatched with its number")
    func releasedReadUsesCacheOrApplyThread() {
        let first = read("first", quorum: true)
        #expect(host.v2Reads.isEmpty)
        replica.work.perform { replica.reads.release(first) }
        #expect(host.v2Reads.map(\.request.number) == [first] && host.v2Reads.first?.request.path == "/k")
        replica.receive([.read(number: first, ReadResult(.found(.file(node)), index: 4))])
        let second = read("second", quorum: true)
        replica.work.perform {
            replica.reads.release(second)
            #expect(completed.value == ["first"])
        }
        replica.work.perform { replica.reads.release(second) }
        #expect(completed.value == ["first", "second"] && host.v2Reads.count == 1)
    }

    @Test("Timed-out reads fail and withdrawn reads do not complete")
    func timedOutReadsFailAndWithdrawnReadsDoNotComplete() {
        let plain = (0..<2).map { _ in read("plain", quorum: false) }
        let quorum = (0..<2).map { _ in read("quorum", quorum: true) }
        replica.withdraw(.read(quorum[0]))
        replica.withdraw(.read(plain[0]))
        #expect(host.v2Reads.map(\.handle.isCancelled) == [true, false])
        replica.work.perform { replica.reads.failTimedOut(at: host.monotonic + replica.context.requestTimeout) }
        #expect(completed.value == ["quorum timedOut"])
        replica.receive([.read(number: plain[0], ReadResult(.rejected(.keyNotFound("/k")), index: 4))])
        #expect(replica.stop())
        #expect(completed.value == ["quorum timedOut", "plain stopped"])
    }
}
