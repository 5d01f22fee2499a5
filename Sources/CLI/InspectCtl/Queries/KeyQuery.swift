import GoCompat
import History
import OperatorText
import Presentation

/// `history`, `diff`, `du` and `dump` of both `etclitectl` and `etcliteutl`, which only parse the flags.
package struct KeyQuery {
    private static let notableOldBytes: Int64 = 1_000_000

    let name: KeyArgument
    let source: any Source
    let isJSON: Bool
    let line: (String) -> Void
    let errorLine: (String) -> Void

    package init(
        _ name: KeyArgument, in source: any Source, isJSON: Bool, line: @escaping (String) -> Void,
        errorLine: @escaping (String) -> Void
    ) {
        self.name = name
        self.source = source
        self.isJSON = isJSON
        self.line = line
        self.errorLine = errorLine
    }

    package func printUsage(at moment: Moment?, depth: Int) async throws {
        let keys: KeySelection = try await name.keys(in: [(source, .keys(at: moment))])
        let prefix: [UInt8] = keys.subtree.map { $0 + [UInt8(ascii: "/")] } ?? keys.range.start
        let report: UsageReport = try await source.usage(
            of: keys, at: moment, PrefixUsage(prefix: prefix, depth: depth))
        line(isJSON ? report.json.adding(["api": keys.space.name]).line : report.text)
        if report.total.keys == 0 { noteEmptyResult("No keys.", in: keys.space) }
        if !isJSON, report.total.oldBytes > max(report.total.bytes, Self.notableOldBytes) {
            errorLine(
                "Old revisions take most of this space. A compaction removes them: see etclitectl compaction --help.")
        }
    }

    func openHistory(from start: Moment?, to end: Moment?, isStrict: Bool = false) async throws -> (
        any HistorySource, KeySelection
    ) {
        let keys: KeySelection = try await name.keys(in: [(source, .changes(from: start, to: end))], isStrict: isStrict)
        return (try await source.history(in: keys.space, from: start, to: end, leadingTo: nil), keys)
    }

    /// - Parameter other: The later side of a comparison.
    func noteEmptyResult(_ text: String, in space: KeySpace, beside other: (any Source)? = nil) {
        if !isJSON {
            errorLine(text + ((other ?? source).traits.isLive && space == .v3 ? " For the v2 key tree, add --v2." : ""))
        }
    }
}
