import Testing

@testable import ProcessSupport

@Suite("The line of progress")
struct ProgressLineTests {
    @Test func terminalHasOneLineThatFitsAndIsErased() {
        var line = ProgressLine("reading")
        let texts = [line.tick(seconds: 1, columns: 6), line.tick(seconds: 2, columns: 6), line.erase(), line.erase()]
        #expect(texts == ["[1 s]", "\r     \r[2 s]", "\r     \r", ""])
    }

    @Test(arguments: [true, false]) func progressResumesAfterAResultButNotDuringAQuestion(endsLine: Bool) {
        var line = ProgressLine("reading")
        line.done = 1
        line.total = 4
        line.noteOutput(endsLine: endsLine)
        let texts = [line.tick(seconds: 1, columns: nil), line.tick(seconds: 2, columns: nil)]
        #expect(texts == ["", endsLine ? "reading: 1 of 4 (25 %) [2 s]\n" : ""])
    }
}
