import Storage
import Testing

@Suite("When the log's WAL is copied")
struct LogCheckpointPolicyTests {
    private func policy(megabytes: Int, isAlone: Bool) -> LogCheckpointPolicy {
        LogCheckpointPolicy(wal: megabytes << 20, entries: megabytes << 20, usual: 64 << 20, isAlone: isAlone)
    }

    @Test("The less a cut has left, the sooner; without a cut at a bound; and the tree is warned before that", arguments: [false, true])
    func behindCuts(isAlone: Bool) {
        let due = [0, 1 << 20, 30 << 20, nil].map { policy(megabytes: 20, isAlone: isAlone).due(leftByCut: $0, wasHeldUp: false) >> 20 }
        #expect(due == (isAlone ? [32, 64, 144, 160] : [64, 64, 80, 96]))
        #expect((1...200).first { policy(megabytes: $0, isAlone: isAlone).isNear } == (isAlone ? 120 : 48))
    }

    @Test("Early where little is to be copied, and where a reader was in the way")
    func early() {
        let small = LogCheckpointPolicy(wal: 4 << 20, entries: 500 << 10, usual: 64 << 20, isAlone: true)
        #expect(small.hasPortion && small.due(leftByCut: nil, wasHeldUp: false) == 8 << 20)
        let large = policy(megabytes: 4, isAlone: true)
        #expect(!large.hasPortion && large.due(leftByCut: nil, wasHeldUp: true) == 8 << 20)
    }
}
