import History
import Testing

@testable import Presentation

@Suite("A line of a dump")
struct DumpLineTests {
    private static func line(_ key: String, _ state: KeyState, in space: KeySpace = .v3) -> String {
        var text: [UInt8] = []
        DumpLine.append(Array(key.utf8), state, in: space, to: &text)
        return String(decoding: text.dropLast(), as: UTF8.self)
    }

    @Test func textIsReadableAndAllElseIsBase64() {
        let text = KeyState(value: Array("é\n\u{1b}".utf8), created: 1, modified: 2, lease: 255)
        #expect(Self.line("/a", text) == #"{"key":"/a","value":"é\n\u001b","lease":"00000000000000ff"}"#)
        #expect(
            Self.line("L2E=", KeyState(value: [0xa9], created: 1, modified: 1))
                == #"{"keyBase64":"TDJFPQ==","valueBase64":"qQ=="}"#)
        let directory = KeyState(value: [], created: 1, modified: 1, isDirectory: true, expiration: 0)
        #expect(
            Self.line("/d", directory, in: .v2)
                == #"{"key":"/d","dir":true,"expiration":"1970-01-01T00:00:00Z","api":"v2"}"#)
    }

    @Test(arguments: [
        "\u{feff}{\"key\":\"/a\",\"value\":\"é\"}\r\n", #" { "value" : "\u00e9", "key" : "\/a" } "#,
        #"{"keyBase64":"L2E=","valueBase64":"w6k=","lease":null,"modRevision":7}"#,
    ])
    func spellingsOfEditorsGiveTheSameKey(text: String) throws {
        #expect(try DumpLine(parsing: Array(text.utf8)) == DumpLine(parsing: Array(#"{"key":"/a","value":"é"}"#.utf8)))
    }

    @Test(arguments: ["\n", " \t\r\n", "\u{feff}\r\n"])
    func emptyLineHasNoKey(text: String) throws { #expect(try DumpLine(parsing: Array(text.utf8)) == nil) }

    @Test(arguments: [
        (#"{"key":"/a"}"#, "value is missing"), (#"{"key":"","value":""}"#, "key is missing"),
        (#"{"key":"/a","value":1}"#, "must be a string"),
        (#"{"key":"/a","value":"1","value":"2"}"#, "twice"),
        (#"{"key":"/a","value":"MQ==","flags":0}"#, "valueBase64"),
        (#"{"key":"/a","value":"","x":0}"#, "unknown field"),
        (#"{"key":"/a","value":[[["#, "must be a string"), (#"{"error":""}"#, "has failed"),
        (#"{"key":"/a","valueBase64":"M Q"}"#, "not valid base64"),
        (#"{"key":"/a","value":"2","valueBase64":"MQ=="}"#, "differ"),
        (#"{"key":"/a","value":"\udca9"}"#, "surrogate"), (#"{"key":"/a","value":""}{"#, "one JSON object"),
        ("{", "one JSON object"), (" [", "jq -c"),
        (#"{"header":{}}"#, "JSON of etcdctl"), (#"{"key":"YQ==","create_revision":2}"#, "JSON of etcdctl"),
        (#"{"key":"L2E=","value":"MQ=="}"#, "JSON of etcdctl"), (#"{"key":"/a","value":"","api":"v4"}"#, "v2 or v3"),
    ])
    func doubtfulLineIsRejectedWithItsCause(text: String, cause: String) {
        #expect(
            #expect(throws: DumpLine.Invalid.self) { try DumpLine(parsing: Array(text.utf8)) }?.reason.contains(cause)
                == true)
    }

    @Test func otherEncodingIsRejected() {
        let line = Array(#"{"key":"/a","value":""#.utf8) + [0xe9] + Array(#""}"#.utf8)
        #expect(throws: DumpLine.Invalid(reason: "it is not UTF-8; save the file as UTF-8")) {
            try DumpLine(parsing: line)
        }
    }
}
