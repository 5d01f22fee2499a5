import GoCompat
import Testing

@Suite("Go text formats")
struct GoTextTests {
    @Test("JSON strings are escaped as in Go")
    func jsonStringsAreEscapedAsInGo() {
        #expect(GoText.json("<a>&\"\\\n\t\u{1}\u{2028}é😀") == #""\u003ca\u003e\u0026\"\\\n\t\u0001\u2028é😀""#)
    }

    @Test("Paths are cleaned and cannot escape the root")
    func cleanedPathCannotEscapeRoot() {
        #expect(GoText.cleaned(path: "/a//b/../c") == "/a/c")
        #expect(GoText.cleaned(path: "a") == "/a")
        #expect(GoText.cleaned(path: "/a/") == "/a/")
        #expect(GoText.cleaned(path: "../../members") == "/members")
        #expect(GoText.cleaned(path: "/") == "/")
        #expect(GoText.cleaned(path: "/..") == "/")
    }

    @Test("Durations are formatted as in Go")
    func durationsAreFormattedLikeGo() {
        for (nanoseconds, text) in [
            (Int64(0), "0s"), (7, "7ns"), (1_500, "1.5µs"), (12_300_000, "12.3ms"), (59_100_000_000, "59.1s"),
            (60_000_000_000, "1m0s"), (17_365_913_009_175, "4h49m25.913009175s"),
            (3_600_000_000_001, "1h0m0.000000001s"),
        ] {
            #expect(GoFormat.duration(.nanoseconds(nanoseconds)) == text)
        }
    }

    @Test("Paths and forms are escaped as in Go")
    func pathsAndFormsAreEscapedAsInGo() {
        #expect(GoText.pathEscaped("/a b?x%/é*$&+,:;=@~".utf8) == "/a%20b%3Fx%25/%C3%A9%2A$&+,:;=@~")
        #expect(GoText.queryEscaped("a b&c+d%\n~*".utf8) == "a+b%26c%2Bd%25%0A~%2A")
        #expect(GoText.queryEscaped([0xff, 0x00]) == "%FF%00")
    }

    @Test("Without HTML safety, angle brackets and ampersands stay as they are")
    func markupStaysWithoutHTMLSafety() {
        #expect(GoText.json("<a>\n&&\"b>", isHTMLSafe: false) == #""<a>\n&&\"b>""#)
    }

    @Test("Bytes round-trip through hexadecimal, and only pairs of digits decode")
    func bytesRoundTripThroughHex() {
        #expect(Hex.encoded([0, 0xaf]) == "00af")
        #expect(Hex.decoded("00aF".utf8) == [0, 0xaf])
        for text in ["0", "0g", "+1"] { #expect(Hex.decoded(text.utf8) == nil) }
    }
}
