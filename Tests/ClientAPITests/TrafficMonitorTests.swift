import FoundationEssentials
import InspectProto
import MVCC
import Testing

@testable import APICommon

@Suite("The samples of etclitectl top")
struct TrafficMonitorTests {
    private let monitor = TrafficMonitor()
    private let caller = Caller(address: Array("[::1]:4711".utf8))

    private func read(_ key: String) { monitor.count(.range(RangeRequest(KeyRange(Array(key.utf8)))), by: caller) }

    @Test(arguments: [("/a/b/c/d", "/a/b/"), ("/a/b", "/a/"), ("/a", "/a"), ("a/b", "a/"), ("", "")])
    func aPrefixIsTheFirstDirectoriesOfAKey(key: String, prefix: String) {
        #expect(TrafficMonitor.prefix(of: Array(key.utf8), depth: 2) == Array(prefix.utf8))
    }

    @Test func aBusyPrefixSurvivesManyOthersAndTheTotalStaysExact() throws {
        let sample = try #require(monitor.startSample(depth: 1))
        for number in 0..<3000 { read(number % 10 == 0 ? "/hot/k" : "/\(number)/k") }
        monitor.end(sample)
        read("/hot/k")
        let rows = sample.prefixes.rows
        #expect(rows.count <= 257 && rows.map(\.counts.reads).reduce(0, +) == 3000)
        #expect(rows.first?.name.text == Data("/hot/".utf8) && rows.first?.counts.reads == 300)
        #expect(sample.clients.rows.map(\.name.text) == [Data("[::1]".utf8)])
    }

    @Test func aTransactionCountsOnceForEachPrefix() throws {
        let sample = try #require(monitor.startSample(depth: 1))
        let compares = ["/a/1", "/b/1"].map { Compare(KeyRange(Array($0.utf8)), .equal, .version(1)) }
        let put = Operation.put(PutRequest(key: Array("/a/1".utf8), value: [1, 2]))
        monitor.count(.txn(Txn(compares: compares, success: [put])), by: caller)
        #expect(
            sample.prefixes.rows.map { [$0.counts.reads, $0.counts.writes, $0.counts.writtenBytes] } == [
                [0, 1, 2], [1, 0, 0],
            ])
        #expect(sample.clients.rows.map(\.counts.requests) == [1])
    }
}
