import MVCC
import TestDoubles
import Testing

@testable import ReplicaCore

@Suite("The v3 reads of one event loop")
struct V3ReadsTests {
    /// Records what the reads ask for. The test supplies the results.
    private final class Host: V3ReadHost {
        var store = MVCCStore(table: MemoryMVCCTable())
        var rejection: Unavailable?
        var isLinearizable = false
        var barriers: [(Unavailable?) -> Void] = []
        var withdrawnBarriers: [RequestToken] = []
        var steps: [(cursor: ReadCursor, number: UInt64)] = []
        var withdrawnSteps: [UInt64] = []

        var readView: ReadView {
            ReadView(revisions: store.readableRevisions, rejection: rejection, isLinearizable: isLinearizable)
        }

        func waitForReadIndex(completion: @escaping (Unavailable?) -> Void) -> RequestToken {
            barriers.append(completion)
            return .proxied(UInt64(barriers.count))
        }

        func withdraw(_ token: RequestToken) { if token != .completed { withdrawnBarriers.append(token) } }
        func startStep(of cursor: ReadCursor, number: UInt64, isFirst: Bool) { steps.append((cursor, number)) }
        func withdrawStep(_ number: UInt64) { withdrawnSteps.append(number) }
        func put(_ key: UInt8) { _ = store.apply(.operation(.put(PutRequest(key: [key], value: [key])))) }
    }

    private let host = Host()
    private let loop = FakeHost()
    private let reads: V3Reads
    private let results = Shared<[String]>([])

    init() { reads = V3Reads(host: host, timers: loop) }

    @discardableResult
    private func read(isSerializable: Bool = false) -> UInt64 {
        let token = reads.read(ReadCursor(.range(RangeRequest(KeyRange([1])))), isSerializable: isSerializable) {
            [results] result in
            results.change {
                if case .done(_, let revision) = result { $0.append("revision \(revision)") }
                if case .unavailable(let reason) = result { $0.append("\(reason)") }
            }
        }
        return if case .v3Read(let number) = token { number } else { 0 }
    }

    private func endTick() { while !loop.endOfTick.isEmpty { loop.endOfTick.removeFirst()() } }

    private func runSteps() {
        while !host.steps.isEmpty {
            let (cursor, number) = host.steps.removeFirst()
            reads.complete(number, MVCCResult(cursor.step(host.store.table), revision: cursor.revisions?.current ?? 0))
        }
    }

    @Test(arguments: [false, true])
    func readNeedsNoReadIndexIfItIsSerializableOrTheMemberIsAlone(isAlone: Bool) {
        host.isLinearizable = isAlone
        read(isSerializable: !isAlone)
        endTick()
        runSteps()
        #expect(host.barriers.isEmpty && results.value == ["revision 1"])
    }

    @Test func readsOfOneTickShareAReadIndexAndTakeTheRevisionAfterIt() {
        for _ in 1...3 { read() }
        endTick()
        #expect(host.barriers.count == 1 && host.steps.isEmpty)
        host.put(1)
        host.barriers[0](nil)
        runSteps()
        #expect(results.value == ["revision 2", "revision 2", "revision 2"])
    }

    @Test func readDoesNotJoinAReadIndexThatWasRequestedBeforeIt() {
        read()
        endTick()
        read()
        endTick()
        host.barriers[0](nil)
        runSteps()
        #expect(host.barriers.count == 2 && results.value.count == 1)
    }

    @Test func failedReadIndexFailsItsReadsExceptWithdrawnOnes() {
        let numbers = (1...3).map { _ in read() }
        endTick()
        reads.withdraw(numbers[1])
        host.barriers[0](.noLeader)
        #expect(results.value == ["noLeader", "noLeader"] && host.steps.isEmpty && host.withdrawnBarriers.isEmpty)
    }

    @Test func readIndexIsWithdrawnWithItsLastRead() {
        reads.withdraw(read())
        endTick()
        #expect(host.barriers.isEmpty)
        let numbers = [read(), read()]
        endTick()
        reads.withdraw(numbers[0])
        #expect(host.withdrawnBarriers.isEmpty)
        reads.withdraw(numbers[1])
        #expect(host.withdrawnBarriers == [.proxied(1)] && results.value.isEmpty)
    }

    @Test func withdrawnStepIsCancelledAndDoesNotComplete() {
        let numbers = [read(isSerializable: true), read(isSerializable: true)]
        reads.withdraw(numbers[1])
        runSteps()
        #expect(host.withdrawnSteps == [numbers[1]] && results.value.count == 1)
    }

    @Test func memberThatCeasesToServeFailsWaitingRunningAndNewReads() {
        read()
        read(isSerializable: true)
        endTick()
        host.rejection = .corrupt
        reads.handleNewView()
        read(isSerializable: true)
        runSteps()
        #expect(results.value == ["corrupt", "corrupt", "corrupt"] && host.withdrawnBarriers.count == 1)
    }

    private func hash(keysPerPage: Int, restartsAtStep: Int? = nil) throws -> MVCCHash {
        let found = Shared<MVCCHash?>(nil)
        reads.hash(revision: 0) { if case .done(let hash, _) = $0 { found.change { $0 = hash } } }
        for step in 0..<20 where found.value == nil {
            let (cursor, number) = host.steps.removeFirst()
            cursor.pageLimit = RangeLimit(keys: keysPerPage)
            let page = step == restartsAtStep ? .success(cursor.restart()) : cursor.step(host.store.table)
            reads.complete(number, MVCCResult(page, revision: host.store.current))
        }
        return try #require(found.value)
    }

    @Test func hashDependsNeitherOnPagesNorOnARestart() throws {
        for key: UInt8 in 1...5 { host.put(key) }
        let whole = try hash(keysPerPage: 10)
        let paged = try hash(keysPerPage: 2, restartsAtStep: 2)
        #expect(whole.hash == paged.hash && whole.revision == 6 && paged.revision == 6)
    }
}
