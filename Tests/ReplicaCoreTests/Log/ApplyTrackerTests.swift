import Codec
import Raft
import Testing

@testable import ReplicaCore
@testable import Replication

@Suite("Apply tracker")
struct ApplyTrackerTests {
    private var tracker = ApplyTracker(applied: 10)
    private var isSingleVoter = false

    private func entries(_ range: ClosedRange<UInt64>, bytes: Int = 1) -> [LogEntry] {
        range.map {
            LogEntry(
                index: Index($0), term: 1,
                payload: EntryPayload(kind: .keys, value: [UInt8](repeating: 0, count: bytes)))
        }
    }

    /// Describes the next dispatch to the apply thread. `firstInMemory` is the first entry that is still in memory.
    private mutating func next(
        _ committed: UInt64, firstInMemory: UInt64 = 0, bytes: Int = 1, isBacklogged: Bool = false
    )
        -> String
    {
        guard
            let end = tracker.dispatchTarget(
                committed: Index(committed), isBacklogged: isBacklogged, isSingleVoter: isSingleVoter)
        else { return "nothing" }
        let first = tracker.dispatched.value + 1
        guard first >= firstInMemory else {
            guard let last = tracker.beginRead(upTo: end, isSingleVoter: isSingleVoter) else { return "nothing" }
            return "chunk \(first)...\(last.value)"
        }
        tracker.dispatch(entries(first...end.value, bytes: bytes))
        return "entries \(first)...\(end.value)"
    }

    /// Returns whether the entries that the log thread has read are dispatched.
    private mutating func completeRead(_ range: ClosedRange<UInt64>) -> Bool {
        let read = entries(range)
        guard tracker.completeRead(read) else { return false }
        tracker.dispatch(read)
        return true
    }

    private func request(_ range: ClosedRange<UInt64>, bytes: Int = 1) -> PersistRequest {
        PersistRequest(
            hardState: nil, entries: entries(range, bytes: bytes), ticket: PersistTicket(number: range.upperBound))
    }

    @Test("Entries in memory are dispatched once and in order as they are committed")
    mutating func committedEntriesAreDispatchedOnceInOrder() {
        #expect(next(10) == "nothing")
        #expect(next(12) == "entries 11...12")
        #expect(next(12) == "nothing")
        #expect(next(15) == "entries 13...15")
    }

    @Test("Entries that are no longer in memory are read from the file in chunks, and nothing overtakes a chunk")
    mutating func evictedEntriesAreReadInChunksThatNothingOvertakes() {
        #expect(next(5000, firstInMemory: 5000) == "chunk 11...2058")
        #expect(next(5000) == "nothing")
        #expect(completeRead(11...2058))
        tracker.recordProgress(applied: 2000)
        #expect(next(6000) == "nothing")
        tracker.recordProgress(applied: 2058)
        #expect(next(5000, firstInMemory: 5000) == "chunk 2059...4106")
        // The size limit ends this chunk early.
        #expect(completeRead(2059...4000))
        tracker.recordProgress(applied: 4000)
        #expect(next(5000) == "entries 4001...5000")
    }

    @Test("Nothing is dispatched while the apply thread has a backlog, and each dispatch is bounded")
    mutating func dispatchPausesDuringBacklogAndIsBounded() {
        #expect(next(14, isBacklogged: true) == "nothing")
        #expect(next(14) == "entries 11...14")
        #expect(next(10_000) == "entries 15...4110")
    }

    @Test("While the state database's disk is full, only a bounded amount is dispatched, and only from memory")
    mutating func fullStateDiskLimitsDispatch() {
        tracker.updateStateDisk(isFull: true)
        #expect(next(12, bytes: 9 << 20) == "entries 11...12")
        #expect(next(14) == "nothing")
        tracker.updateStateDisk(isFull: true)
        #expect(next(14) == "nothing")
        tracker.updateStateDisk(isFull: false)
        #expect(next(14) == "entries 13...14")
        tracker.updateStateDisk(isFull: true)
        #expect(next(20, firstInMemory: 99) == "nothing")
        tracker.updateStateDisk(isFull: false)
        #expect(next(20, firstInMemory: 99) == "chunk 15...20")
    }

    @Test("Deferred work is returned in order when its persist request completes, and its bytes count until then")
    mutating func deferredWorkIsReturnedWhenPersistCompletes() {
        tracker.beginPersist(
            request(11...11, bytes: 1000), then: .init(messages: [], completedRequests: [1]))
        tracker.beginPersist(request(12...12), then: .init(messages: [], completedRequests: []))
        tracker.beginPersist(request(13...13), then: .init(messages: [], completedRequests: [3]))
        #expect(tracker.bytesUnwritten > 1000)
        #expect(tracker.completePersists(2).map(\.completedRequests) == [[1]])
        #expect(tracker.bytesUnwritten < 1000)
        #expect(tracker.completePersists(1).map(\.completedRequests) == [[3]])
        #expect(tracker.bytesUnwritten == 0)
    }

    @Test("A snapshot skips the entries in flight")
    mutating func snapshotSkipsChunkInFlight() {
        #expect(next(5000, firstInMemory: 5000) == "chunk 11...2058")
        tracker.install(9000)
        #expect(!completeRead(11...2058))
        #expect(next(9000) == "nothing")
        tracker.recordProgress(applied: 9000)
        #expect(next(9001) == "entries 9001...9001")
        #expect(next(9005, firstInMemory: 9005) == "chunk 9002...9005")
        #expect(!completeRead(11...2058))
        #expect(completeRead(9002...9005))
    }

    @Test("A single voter applies its whole log even while the state database's disk is full")
    mutating func singleVoterIgnoresFullStateDisk() {
        isSingleVoter = true
        tracker.updateStateDisk(isFull: true)
        #expect(next(12, bytes: 9 << 20) == "entries 11...12")
        #expect(next(14) == "entries 13...14")
        #expect(next(20, firstInMemory: 99) == "chunk 15...20")
    }
}
