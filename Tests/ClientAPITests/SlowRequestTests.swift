import Codec
import MVCC
import ReplicaCore
import ReplicaRuntime
import Testing

@testable import APICommon

@Suite("The slow-request log")
struct SlowRequestTests {
    @Test("The steps of a request add up by stage, and a step of an earlier request is ignored")
    func stepsAddUpByStage() {
        func time(_ nanoseconds: Int64) -> MonotonicTime { MonotonicTime(nanoseconds) }
        var write = RequestTrace(start: time(100))
        write.add(RequestTiming(submitted: time(99), proposed: time(99), dispatched: time(120), completed: time(130)))
        var timing = RequestTiming(
            submitted: time(110), proposed: time(120), dispatched: time(170), completed: time(190))
        timing.fsync = 30
        timing.execution = 5
        write.add(timing)
        let send = write.send(ready: time(195), end: time(200))
        #expect([write.consensus, write.fsync, write.apply, send] == [20, 30, 20, 10])
        #expect(write.applyDuration(ready: time(195)) == 5)

        var read = RequestTrace(start: time(100))
        read.isReadOnly = true
        read.add(RequestTiming(submitted: time(100), proposed: time(100), completed: time(140)))
        read.add(RequestTiming(submitted: time(141), dispatched: time(141), completed: time(150)))
        read.add(RequestTiming(submitted: time(153), dispatched: time(153), completed: time(160)))
        #expect(
            [read.consensus, read.fsync, read.apply, read.send(ready: time(162), end: time(170))] == [40, 0, 16, 13])
        #expect(read.applyDuration(ready: time(162)) == 62)
    }

    @Test("A transaction is shown as etcd shows it, without values")
    func transactionTextHasNoValues() {
        let key = Array("a\n".utf8)
        let secret = Array("secret".utf8)
        let txn = Txn(
            compares: [Compare(KeyRange(key), .notEqual, .value(secret))],
            success: [.put(PutRequest(key: key, value: secret))],
            failure: [.range(RangeRequest(KeyRange(key, .open)))])
        #expect(
            RequestText(.txn(txn)).text
                == #"compare:<result:NOT_EQUAL target:VALUE key:"a\n" value_size:6 > success:<request_put:<key:"a\n" value_size:6 > > "#
                + #"failure:<request_range:<key:"a\n" range_end:"\x00" > >"#)
    }

    @Test("The text of a wide and deep transaction with long keys is bounded")
    func textIsBounded() {
        let key = [UInt8](repeating: 0xff, count: 10_000)
        var operation = MVCC.Operation.delete(DeleteRequest(KeyRange(key, .before(key))))
        for _ in 1...100 { operation = .txn(Txn(success: [operation, operation], failure: [operation])) }
        #expect(RequestText(operation).text.utf8.count < 6000)
    }

    @Test("The budget admits a burst of 100 lines, and then one every 100 ms")
    func budgetLimitsTheRate() {
        var budget = LogLineBudget()
        let start = MonotonicTime(1_000_000_000_000)
        #expect((1...500).count { _ in budget.take(at: start) } == 100)
        #expect((1...500).count { _ in budget.take(at: start + 1_000_000_000) } == 10)
    }

    @Test("Requests beyond the budget are counted but not logged, and a report is logged once")
    func floodIsCountedNotLogged() {
        var thresholds = SlowRequestThresholds()
        var lines = 0
        thresholds.unaryNanoseconds = 1
        let log = SlowRequestLog(thresholds) { _ in lines += 1 }
        let start = WallClock.monotonic
        for _ in 1...1000 {
            let report = RequestReport(
                method: "m", RequestTrace(start: start - 10), ready: start, address: [], user: nil, log: log)
            report.finish()
            report.finish()
        }
        #expect(log.total == 1000 && lines >= 100 && lines <= 101 + (WallClock.monotonic - start) / 100_000_000)
    }

    @Test(
        "A very large response is logged even if it was fast, unless the time limit was raised",
        arguments: [false, true])
    func largeResponseIsLogged(isRaised: Bool) {
        var thresholds = SlowRequestThresholds()
        if isRaised { thresholds.unaryNanoseconds *= 2 }
        let log = SlowRequestLog(thresholds) { _ in }
        // A start in the future makes the request fast on any machine.
        var trace = RequestTrace(start: WallClock.monotonic + 3_600_000_000_000)
        trace.responseBytes = 36_000_000
        RequestReport(method: "m", trace, ready: trace.start, address: [], user: nil, log: log).finish()
        #expect(log.total == (isRaised ? 0 : 1))
    }
}
