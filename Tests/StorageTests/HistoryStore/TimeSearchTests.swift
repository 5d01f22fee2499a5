import History
import Testing

@testable import Archiving
@testable import HistoryStore

@Suite("Resolving times")
struct TimeSearchTests {
    /// The entries have the indexes from 1 on. Times are in minutes.
    private func resolve(_ time: Int64, in times: [Int64], steps: [Int: Int64] = [:]) -> String {
        let minute: Int64 = 60_000_000_000
        let steps = steps.sorted(by: <).map {
            ClockStep(index: UInt64($0), time: times[$0 - 1] * minute, size: $1 * minute)
        }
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

    @Test func timesBetweenAStepAndItsReversalAreCorrected() {
        let times: [Int64] = [100, 9110, 9120, 130, 140, 150]
        let steps: [Int: Int64] = [2: 9000, 4: -9000]
        #expect([105, 115, 145, 200].map { resolve($0, in: times, steps: steps) } == ["1", "2", "5", "6"])
        #expect(resolve(9115, in: times, steps: steps).hasPrefix("ambiguous"))
    }

    @Test func bootWithAnOldClockSpoilsNoEarlierTime() {
        // The first step is shorter by the ten minutes for which the member was down.
        let times: [Int64] = [8000, 8500, 9000, 10, 11, 9012, 9020]
        #expect([8200, 8700, 9015].map { resolve($0, in: times, steps: [4: -8990, 6: 9000]) } == ["1", "2", "6"])
    }

    @Test func bootWithAClockThatIsAheadSpoilsNoLaterTime() {
        #expect(resolve(145, in: [100, 9110, 9120, 130, 140, 150], steps: [4: -9000]) == "5")
        #expect(resolve(145, in: [9110, 9120, 130, 140, 150], steps: [3: -9000]) == "4")
        // Until the clock has passed the time again, the step may be the error.
        #expect(resolve(200, in: [100, 9110, 9120, 130, 140, 150], steps: [4: -9000]) == "ambiguous [1, 6]")
    }

    @Test func entryThatWasProposedBeforeAStepAndLoggedAfterItSpoilsNothing() {
        let times: [Int64] = [90, 100, 9110, 110, 9120, 130, 9130, 131, 140, 150]
        #expect([95, 145].map { resolve($0, in: times, steps: [3: 9000, 6: -9000]) } == ["1", "9"])
    }

    @Test func smallStepsThatLieDaysApartAreNoExcursion() {
        #expect(resolve(107, in: [100, 110, 2990, 3001, 9000, 9001], steps: [2: 5, 6: -5]) == "1")
    }

    @Test func longPauseBetweenSegmentsCountsAsAShortOne() {
        let modified: [Int64] = [100, 105, 5000, 99_999]
        let ages = SegmentAges(modified: modified, now: 9000, maxPause: 10)
        #expect(modified.map { ages.age(modified: $0) } == [25, 20, 10, 0])
    }
}
