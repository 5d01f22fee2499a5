import History
import Presentation

extension FuzzTarget {
    /// Input: one line of a dump. It is also written as a key and a value, which must come back unchanged.
    static let dump = FuzzTarget(name: "dump") {
        [#"{"key":"/a","value":"\u00e9\n","lease":"1"}"#, #"{"keyBase64":"/w==","dir":true,"ttl":5,"api":"v2"}"#].map {
            bytes($0)
        }
    } run: { input in
        var line: [UInt8] = []
        DumpLine.append(input, KeyState(value: input, created: 1, modified: 1), in: .v3, to: &line)
        let parsed = try? DumpLine(parsing: line)
        precondition(
            input.isEmpty || parsed?.key == input && parsed?.value == input, "the round trip changes the bytes")
        return (try? DumpLine(parsing: input)) != nil
    }
}
