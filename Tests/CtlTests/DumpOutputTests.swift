import History
import Presentation
import Recovery
import Testing

@testable import InspectCtl

@Suite("The writes of a dump")
struct DumpOutputTests {
    /// Three pages, each with one value that fills the buffer.
    private final class Keys: Source, KeyListing {
        let traits = SourceTraits()
        let namedSpace: KeySpace? = .v3
        let keys = KeySelection(.v3, prefix: [])
        let revision: Int64 = 1
        let estimatedCount: UInt64? = nil
        var names = Array("abc".utf8)[...]
        var failure: (any Error)?

        func nextPage() throws -> ListingPage? {
            guard let name = names.popFirst() else { return try failure.map { throw $0 } }
            return ([([name], KeyState(value: Array(repeating: name, count: 300_000), created: 1, modified: 1))], nil)
        }

        func listing(of keys: KeySelection, at moment: Moment?) -> any KeyListing { self }
        func matches(_ keys: KeySelection, in scope: StoreView.Scope) -> Bool? { false }
        func note(_ text: String) {}
        func usage(of keys: KeySelection, at moment: Moment?, _ usage: PrefixUsage) -> UsageReport { usage.report }
        func history(in space: KeySpace, from start: Moment?, to end: Moment?, leadingTo cluster: ClusterSource?)
            throws -> any HistorySource
        { throw CancellationError() }
    }

    /// Returns, for the output after each write, the number of keys that `load` finds; nil if it rejects a line.
    private func keysAfterEachWrite(failure: (any Error)?) async -> [Int?] {
        let source = Keys()
        source.failure = failure
        let query = KeyQuery(KeyArgument("", isPrefix: true), in: source, isJSON: false) { _ in
        } errorLine: { _ in
        }
        var output: [UInt8] = []
        var counts: [Int?] = []
        try? await KeyQuery.dump(into: nil) { bytes in
            output += bytes
            counts.append(
                try? output.split(separator: UInt8(ascii: "\n")).map { try DumpLine(parsing: Array($0)) }.count)
        } select: {
            (query, nil)
        }
        return counts
    }

    @Test func outputOfAKilledDumpDoesNotLoad() async {
        #expect(await keysAfterEachWrite(failure: nil) == [nil, nil, nil, 3])
    }

    @Test func outputOfAFailedDumpNeverLoads() async {
        #expect(await keysAfterEachWrite(failure: CancellationError()) == [nil, nil, nil, nil])
    }
}
