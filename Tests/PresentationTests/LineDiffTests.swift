import Presentation
import Testing

@Suite("Line diff")
struct LineDiffTests {
    @Test func hunksHaveContextAndLineNumbers() {
        let old = (1...20).map(String.init)
        let new = ["0"] + old.filter { $0 != "10" }
        #expect(LineDiff.unified(from: old, to: old).isEmpty)
        #expect(LineDiff.unified(from: [], to: ["a"]) == ["@@ -0,0 +1,1 @@", "+a"])
        #expect(
            LineDiff.unified(from: old, to: new, context: 1) == [
                "@@ -1,1 +1,2 @@", "+0", " 1", "@@ -9,3 +10,2 @@", " 9", "-10", " 11",
            ])
    }

    @Test func distantChangesInALongTextStaySmall() {
        let old = (1...5000).map(String.init)
        let new = ["first"] + old.dropLast() + ["last"]
        #expect(
            LineDiff.unified(from: old, to: new, context: 0).filter { $0.first != "@" } == ["+first", "-5000", "+last"])
    }

    @Test(arguments: [(7, 5, 30), (3, 11, 900), (9973, 2, 20_000)])
    func diffReproducesBothTexts(oldPeriod: Int, newPeriod: Int, count: Int) {
        let old = (0..<count).map { "\($0 % oldPeriod)" }
        let new = (0..<count + 9).map { "\($0 % newPeriod)" }
        let lines = LineDiff.unified(from: old, to: new, context: 3 * count).dropFirst()
        #expect(lines.filter { $0.first != "+" }.map { String($0.dropFirst()) } == old)
        #expect(lines.filter { $0.first != "-" }.map { String($0.dropFirst()) } == new)
    }
}
