import GoCompat
import OperatorText
import Presentation
import Testing

@Suite("Displaying values")
struct ValueDisplayTests {
    private let configMap = stored(
        kind: "ConfigMap",
        field(
            1, field(1, "web"), field(2, ""), field(3, "shop"), field(8, [0x08, 60]),
            field(11, field(1, "app"), field(2, "a")))
            + field(2, field(1, "conf"), field(2, "one\ntwo\n")) + field(2, field(1, "empty"), field(2, "")))

    @Test func kubernetesObjectIsNamedAndShownAsYAML() {
        let display = ValueDisplay(configMap)
        #expect(display.format == .kubernetes && display.summary == "v1 ConfigMap shop/web (\(configMap.count) B)")
        #expect(
            display.lines == [
                "apiVersion: v1", "data:", "  conf: |", "    one", "    two", "  empty: \"\"", "kind: ConfigMap",
                "metadata:",
                "  creationTimestamp: \"1970-01-01T00:01:00Z\"", "  labels:", "    app: a", "  name: web",
                "  namespace: shop",
            ])
    }

    @Test func unknownFieldsAreNumberedAndStringsAreNotTakenForMessages() {
        // "hi" is also a well-formed message: field 13 with the value 105.
        let display = ValueDisplay(
            stored(kind: "Thing", field(2, field(1, "hi"), [0x10, 7], [0x1d, 1, 0, 0, 0], field(4, [0, 255]))))
        #expect(
            display.lines.prefix(5) == [
                #""2":"#, #"  "1": hi"#, #"  "2": 7"#, #"  "3": "0x00000001""#, #"  "4": "0x00ff""#,
            ])
    }

    @Test func customResourceIsNamed() {
        let text = #"{"apiVersion":"example.com/v1","kind":"Widget","metadata":{"name":"w","namespace":"shop"}}"#
        #expect(ValueDisplay(bytes(text)).object?.summary == "example.com/v1 Widget shop/w")
    }

    @Test func encryptedValueIsNamedWithoutItsCiphertext() {
        let display = ValueDisplay(bytes("k8s:enc:aescbc:v1:key1:a:b") + [0, 255])
        #expect(display.lines == ["encrypted by Kubernetes with aescbc:v1:key1 (28 B)"])
    }

    @Test func jsonKeepsTheOrderOfMembersAndTheDigitsOfNumbers() {
        let display = ValueDisplay(bytes(#"{"z":1.50,"a":[123456789012345678901234567890,{}],"q":"\""}"#))
        #expect(
            display.lines == [
                "{", #"  "z": 1.50,"#, #"  "a": ["#, "    123456789012345678901234567890,", "    {}", "  ],",
                #"  "q": "\"""#,
                "}",
            ])
    }

    @Test func otherValuesAreTextOrADump() {
        #expect(ValueDisplay(bytes("{not json\né")).lines == ["{not json", "é"])
        #expect(ValueDisplay([]).summary == "\"\"" && ValueDisplay([0, 255]).summary == "X'00FF'")
        #expect(ValueDisplay([0, 255, 65]).lines == ["000000  00ff41" + String(repeating: " ", count: 31) + "..A"])
    }

    @Test(arguments: ["\u{1b}[2J", "\u{9b}2J", "a\rb", "\u{202e}txt", "\u{2066}", "\u{7f}", "\u{2028}"])
    func controlCharactersNeverReachTheOutput(hostile: String) {
        let entry = field(11, field(1, hostile), field(2, hostile))
        let values = [
            bytes(hostile), bytes(String(repeating: hostile, count: 99)), bytes("k8s:enc:\(hostile):"),
            bytes("{\(GoText.json(hostile)):\(GoText.json(hostile))}"),
            stored(kind: hostile, field(1, field(1, hostile), entry)),
        ]
        for value in values {
            let display = ValueDisplay(value)
            let output = display.lines.joined() + display.summary + JSONValue.string(value).line
            #expect(
                output.unicodeScalars.allSatisfy { (" "..."~").contains($0) || $0 == "…" }, "\(output.debugDescription)"
            )
        }
    }

    @Test func truncatedAndAlteredObjectsAreStillShown() {
        for position in configMap.indices {
            #expect(!ValueDisplay(Array(configMap[...position])).lines.isEmpty)
            for byte: UInt8 in [0, 0x7f, 0xff] {
                var altered = configMap
                altered[position] = byte
                #expect(!ValueDisplay(altered).lines.isEmpty)
            }
        }
        #expect(ValueDisplay(bytes("k8s\0") + [0x0a] + repeatElement(0xff, count: 9) + [1]).format == .binary)
    }

    @Test func depthAndLengthAreBounded() {
        let nested = (0..<2000).reduce(bytes("x")) { inner, _ in field(2, inner) }
        #expect(ValueDisplay(stored(kind: "Deep", nested)).lines.count < 30)
        #expect(ValueDisplay(bytes(String(repeating: "[", count: 100_000))).format == .text)
        let lines = ValueDisplay(bytes(String(repeating: "\n", count: 60_000))).lines
        #expect(lines.count == 50_001 && lines.last?.contains("not shown") == true)
    }

    @Test func shellWordsAreQuotedOnlyIfNeeded() {
        #expect(
            ["/a/b-c", "", "a b", "it's $(x)"].map(SafeText.shellQuoted) == [
                "/a/b-c", "''", "'a b'", #"'it'\''s $(x)'"#,
            ])
    }
}
