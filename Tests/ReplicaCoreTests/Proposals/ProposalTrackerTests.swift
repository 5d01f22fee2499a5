import Codec
import Testing
import V2Store

@testable import ReplicaCore

@Suite("Proposal tracker")
struct ProposalTrackerTests {
    private var tracker = ProposalTracker(maxPending: 4, maxBytes: 10_000, lastRequest: 100)
    private let results = Shared<[String]>([])

    private func command(_ bytes: Int) -> Command {
        var command = Command(.set, "/k")
        command.value = [UInt8](repeating: 1, count: bytes)
        return command
    }

    @discardableResult
    private mutating func add(_ bytes: Int = 10, start: Int64 = 0) -> UInt64 {
        let request = tracker.newRequest()
        let payload = CommandCodec.encode(command(bytes), time: 0, client: [], request: request)
        tracker.add(
            payload, start: MonotonicTime(start), timeout: 10,
            .v2 { [results] result in results.change { $0.append("\(request): \(result)") } })
        _ = tracker.addToBatch(payload)
        return request
    }

    private func perform(_ callbacks: [DeferredCallback?]) {
        for case .proposal(let reply) in callbacks { reply.complete() }
    }

    @Test(
        "Admission is bounded by count and bytes, finished proposals free their share, and a single proposal may have any size"
    )
    mutating func admissionIsBoundedByCountAndBytes() {
        #expect(tracker.hasCapacity(for: 1_000_000))
        let first = add(6000)
        #expect(!tracker.hasCapacity(for: 6000) && tracker.hasCapacity(for: 2000))
        _ = tracker.complete(first, .nothing)
        #expect(tracker.bytes == 0 && tracker.hasCapacity(for: 6000))
        let requests = (0..<4).map { _ in add() }
        #expect(!tracker.hasCapacity(for: 1) && tracker.count == 4)
        if case .notPending = tracker.withdraw(requests[0]) { Issue.record("the proposal should have been pending") }
        #expect(tracker.hasCapacity(for: 1))
        #expect(tracker.takeTimedOut(at: MonotonicTime(10)).map(\.request) == Array(requests[1...]))
        #expect(tracker.bytes == 0 && tracker.count == 0)
    }

    @Test mutating func writesDoNotTakeTheCapacityOfLogins() {
        tracker = ProposalTracker(maxPending: 100, maxBytes: 1 << 20, lastRequest: 0)
        for _ in 0..<100 { add() }
        for _ in 0..<100 {
            #expect(tracker.hasAdminCapacity)
            let payload = CommandCodec.encode(command(1), time: 0, client: [], request: tracker.newRequest())
            tracker.add(payload, start: .zero, timeout: 10, .admin { _ in })
        }
        #expect(!tracker.hasAdminCapacity)
    }

    @Test("Each proposal completes once, and only through a deferred callback")
    mutating func proposalCompletesOnceThroughDeferredCallback() {
        let one = add()
        let two = add()
        let callback = tracker.complete(one, .rejected(.keyNotFound("/k"), index: 3))
        #expect(results.value.isEmpty)
        perform([callback, tracker.complete(one, .nothing), tracker.fail(two, .noLeader), tracker.fail(two, .noLeader)])
        #expect(results.value.count == 2)
        #expect(results.value.last == "\(two): unavailable(ReplicaCore.Unavailable.noLeader)")
        let three = add()
        add()
        #expect(tracker.takeAll().count == 2)
        #expect(tracker.complete(three, .nothing) == nil)
        // A proposal that has been failed must not be proposed afterwards.
        #expect(!tracker.takeBatch(at: .zero).contains { $0.request == three })
    }

    @Test("A withdrawn proposal is dropped from its batch, or reported as proposed if the batch has left")
    mutating func withdrawnProposalIsDroppedFromBatch() {
        let requests = (0..<3).map { _ in add() }
        guard case .notYetProposed = tracker.withdraw(requests[1]) else { return #expect(Bool(false)) }
        #expect(tracker.takeBatch(at: .zero).map(\.request) == [requests[0], requests[2]])
        guard case .proposed = tracker.withdraw(requests[0]) else { return #expect(Bool(false)) }
        guard case .notPending = tracker.withdraw(requests[0]) else { return #expect(Bool(false)) }
        #expect(tracker.complete(requests[0], .nothing) == nil)
    }

    @Test("The proposals of one tick share a bounded batch")
    mutating func proposalsOfOneTickShareBoundedBatch() {
        func payload(_ request: UInt64) -> EntryPayload {
            CommandCodec.encode(command(1), time: 0, client: [], request: request)
        }
        var now = 0
        func isNow(_ due: ProposalTracker.Schedule) -> Bool { if case .now = due { true } else { false } }
        for number in 0..<1024 where isNow(tracker.addToBatch(payload(UInt64(number)))) {
            now += 1
            #expect(tracker.takeBatch(at: .zero).count == 512)
        }
        #expect(now == 2)
        var scheduled = 0
        for number in 0..<100 {
            if case .endOfTick = tracker.addToBatch(payload(UInt64(number))) {
                scheduled += 1
            }
        }
        #expect(scheduled == 0, "the task of the previous tick has not run yet")
        tracker.handleEndOfTick()
        #expect(tracker.takeBatch(at: .zero).count == 100)
        if case .endOfTick = tracker.addToBatch(payload(1)) { scheduled += 1 }
        #expect(scheduled == 1)
    }
}
