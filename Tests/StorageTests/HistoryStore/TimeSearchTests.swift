import History
import Testing

@testable import HistoryStore

@Suite("Resolving times")
struct TimeSearchTests {
    /// The entries have the indexes from 1 on. Times are in minutes.
    private func resolve(_ time: Int64, in times: [Int64], steps: [Int: Int64] = [:]) -> String {
        let minute: Int64 = 60_000_000_000
        let steps = steps.sorted(by: <).map { ClockStep(index: UInt64($0), time: times[$0 - 1] * minute, size: $1 * minute) }
        do throws(HistoryError) {
            let index = try TimeSearch.index(at: time * minute, steps: steps, last: UInt64(times.count)) { search in
                for (offset, time) in times.enumerated() { search.addEntry(UInt64(offset + 1), time: time * minute) }
            }
            return index.map { "\($0)" } ?? "not retained"
        } catch {
            guard case .unclearTime(let unclear) = error else { return "\(error)" }
            return "\(unclear.reason) \(unclear.choices)"
        }
    }

    @Test func timeThatTheClockPassedTwiceIsAmbiguous() {
        let times: [Int64] = [0, 100, 170, 120, 130, 200]
        #expect(resolve(125, in: times) == "ambiguous [2, 4]")
        #expect(resolve(180, in: times) == "5")
        #expect(resolve(50, in: times) == "beforeFirstEntry [1]")
    }

    @Test func timeAtWhichTheClockMayHaveBeenWrongIsAmbiguous() {
        #expect(resolve(115, in: [100, 170, 180, 121], steps: [4: -60]) == "ambiguous [1, 2]")
        #expect(resolve(115, in: [50, 60, 121, 130], steps: [3: 60]) == "ambiguous [1, 2]")
        #expect(resolve(125, in: [50, 60, 121, 130], steps: [3: 60]) == "3")
    }

    @Test func timeWithinARunWithASlowClockIsAmbiguous() {
        #expect(resolve(105, in: [100, 40, 41, 120], steps: [2: -60, 4: 60]) == "ambiguous [1, 3]")
    }

    @Test func clockThatWasAheadForDaysStillCastsDoubt() {
        #expect(resolve(2000, in: [100, 91_000, 93_000, 5000], steps: [4: -90_000]) == "ambiguous [1, 2]")
    }

    @Test func stepsThatCancelOutOrComeDaysLaterCastNoDoubt() {
        #expect(resolve(105, in: [100, 110, 180, 121], steps: [3: 60, 4: -60]) == "1")
        #expect(resolve(105, in: [100, 110, 9000], steps: [3: 60]) == "1")
    }

    @Test func longPauseBetweenSegmentsCountsAsAShortOne() {
        let modified: [Int64] = [100, 105, 5000, 99_999]
        let ages = SegmentAges(modified: modified, now: 9000, maxPause: 10)
        #expect(modified.map { ages.age(modified: $0) } == [25, 20, 10, 0])
    }
}
