import Testing

@testable import ProcessSupport

@Suite("The line of progress")
struct ProgressLineTests {
    @Test func terminalHasOneLineThatFitsAndIsErased() {
        var line = ProgressLine("reading")
        let texts = [line.tick(seconds: 1, columns: 6), line.tick(seconds: 2, columns: 6), line.erase(), line.erase()]
        #expect(texts == ["[1 s]", "\r     \r[2 s]", "\r     \r", ""])
    }

    @Test func barHasTheShareTheSizesAndTheTimeLeft() {
        var line = ProgressLine("reading")
        func tick(_ done: UInt64, at seconds: Int64, columns: Int) -> Substring? {
            line.progress = Progress(stage: "copying", done: { done }, total: 100_000_000, isInBytes: true)
            return line.tick(seconds: seconds, columns: columns).split(separator: "\r").last
        }
        #expect(tick(5_000_000, at: 7, columns: 60) == "copying [----------] 5 %  5.0 MB of 100 MB")
        #expect(tick(50_000_000, at: 16, columns: 60) == "copying [#####-----] 50 %  50 MB of 100 MB, 10 s left")
        #expect(tick(50_000_000, at: 160, columns: 35) == "copy [#####-----] 50 %, 2 min left")
    }

    @Test(arguments: [true, false]) func progressResumesAfterAResultButNotDuringAQuestion(endsLine: Bool) {
        var line = ProgressLine("reading")
        line.progress = Progress(stage: "reading", done: { 1 }, total: 4)
        line.noteOutput(endsLine: endsLine)
        let texts = [line.tick(seconds: 1, columns: nil), line.tick(seconds: 2, columns: nil)]
        #expect(texts == ["", endsLine ? "reading: 1 of 4 (25 %) [2 s]\n" : ""])
    }
}
