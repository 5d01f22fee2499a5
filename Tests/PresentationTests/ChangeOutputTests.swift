import GoCompat
import History
import Presentation
import Testing

@Suite("Printing changes")
struct ChangeOutputTests {
    private func state(_ value: String, lease: Int64 = 0) -> KeyState {
        KeyState(value: bytes(value), created: 2, modified: 3, version: 1, lease: lease)
    }

    private func change(_ before: KeyState?, _ after: KeyState?, key: [UInt8] = bytes("/a")) -> KeyChange {
        KeyChange(
            space: .v3, key: key, index: 9, revision: 3, time: 1_500_000_000, user: bytes("ann"),
            client: bytes("10.0.0.7"),
            action: after == nil ? .delete : .put, before: before, after: after)
    }

    @Test func shortValuesFitOnOneLine() {
        #expect(
            change(state("old"), state("new")).text
                == #"1970-01-01T00:00:01.500000Z  index 9  @3  ann from 10.0.0.7  put  /a  "old" -> "new""#)
        #expect(change(state("old"), nil).text.hasSuffix(#"delete  /a  "old" -> (none)"#))
        #expect(change(state("x"), state("x", lease: 255)).text.hasSuffix(#""x" -> "x" [lease 00000000000000ff]"#))
        #expect(KeyDifference(before: nil, last: change(state("a"), state("b"))).text == #"added    /a  (none) -> "b""#)
    }

    @Test func longValuesAreComparedByLine() {
        let padding = String(repeating: "p", count: 70)
        let text = change(state(#"{"pad":"\#(padding)","n":1}"#), state(#"{"pad":"\#(padding)","n":2}"#)).text
        #expect(text.hasSuffix("\n    -  \"n\": 1\n    +  \"n\": 2\n     }"))
        let spaced = Transition(from: state(#"["\#(padding)"]"#), to: state(#"[ "\#(padding)"]"#), of: [])
        #expect(spaced.diff.first?.contains("differ only") == true)
        let removed = Transition(from: state(String(repeating: "line\n", count: 300)), to: nil, of: []).diff
        #expect(removed.count == 201 && removed[0] == "-line" && removed[200].contains("100 more lines"))
    }

    @Test func jsonKeepsBinaryKeysAndValues() {
        let binary = KeyState(value: [0xfb, 0xff, 0xfe, 1], created: 2, modified: 3, version: 1)
        #expect(
            change(nil, binary, key: [0xff, 0]).json.line == """
                {"api":"v3","index":9,"revision":3,"time":"1970-01-01T00:00:01.500000000Z","user":"ann","client":"10.0.0.7",\
                "action":"put","key":"\u{fffd}\\u0000","keyBase64":"/wA=","before":null,"after":{\
                "value":"\u{fffd}\u{fffd}\u{fffd}\\u0001","valueBase64":"+//+AQ==","createRevision":2,"modRevision":3,"version":1}}
                """)
    }

    @Test func queryBeyondTheHistoryNamesTheWindowsAndTheGap() {
        func at(_ index: UInt64) -> HistoryPosition {
            HistoryPosition(index: index, time: 0, revision: 1, keysIndex: 0)
        }
        let message = HistoryError.notRetained([.init(start: at(5), end: at(8)), .init(start: at(20), end: at(30))])
            .message
        #expect(
            message.contains("index 5 (revision 1) to index 8 (revision 1), then a gap after index 8, then index 20"))
        #expect(HistoryError.notRetained([]).message.contains("--history-retention"))
    }
}

@Suite("Usage by prefix")
struct PrefixUsageTests {
    private func groups(_ prefix: String, depth: Int = 1) -> [String] {
        var usage = PrefixUsage(prefix: bytes(prefix), depth: depth)
        for key in ["/a", "/a/b/1", "/a/b/2", "/a/c", "/z/1"] where key.hasPrefix(prefix) {
            usage.add(key: bytes(key), valueBytes: 0)
        }
        return usage.report.groups.map { "\(KeyFormat.format($0.prefix)) \($0.amount.keys)" }
    }

    @Test func keysAreGroupedByTheNextComponents() {
        #expect(groups("") == ["/a/ 3", "/z/ 1", "/a 1"])
        #expect(groups("/a") == ["/a/b/ 2", "/a/c 1", "/a 1"])
        #expect(groups("/", depth: 2) == ["/a/b/ 2", "/a/c 1", "/z/1 1", "/a 1"])
    }

    @Test func largestGroupsAndTheTotalAreExactWhenSmallOnesAreDropped() {
        var usage = PrefixUsage(prefix: [], maxGroups: 1)
        for group in 100..<200 {
            for key in 0..<3 { usage.add(key: bytes("\(group)/\(key)"), valueBytes: group == 150 ? 495 : 0) }
        }
        #expect(
            usage.report.text == """
                 BYTES  SHARE  KEYS  PREFIX
                1.5 kB    50%     3  150/
                1.5 kB    49%   297  (other)
                3.0 kB   100%   300  (total)
                """)
        #expect(
            usage.report.json.line.hasPrefix(
                #"{"prefix":"","keys":300,"bytes":2985,"oldRevisionBytes":0,"groups":[{"prefix":"150/","keys":3,"#))
    }

    @Test func diffOfLargeBinaryValuesShowsTheFirstDifferences() {
        func diff(changing offsets: some Sequence<Int>) -> [String] {
            let old = [UInt8](repeating: 0, count: 20_000)
            var new = old
            for offset in offsets { new[offset] = 1 }
            let states = [old, new].map { KeyState(value: $0, created: 1, modified: 1) }
            return Transition(from: states[0], to: states[1], of: []).diff
        }
        #expect(
            diff(changing: [0, 19_999]).filter { $0.hasPrefix("+") }.map { $0.prefix(7) } == ["+000000", "+004e10"])
        let long = diff(changing: 4096..<20_000)
        #expect(long.count == 201 && long[4].hasPrefix("-001000") && long[200].hasPrefix("… (more lines"))
    }
}
