import Presentation
import Testing

@Suite("The preview on a terminal")
struct ShortPreviewTests {
    @Test func fewItemsKeepTheirOrder() {
        var preview = ShortPreview()
        preview.addWarning(["conflict"])
        preview.add("restore", key: bytes("/a"), lines: ["a"])
        #expect(preview.lines == ["conflict", "a"])
    }

    @Test func manyItemsAreCountedAndHideNeitherARareActionNorAWarning() {
        var preview = ShortPreview()
        preview.addWarning(["early"])
        for number in 0..<300 {
            preview.add("restore", key: bytes("/\(number < 100 ? "a" : "b")/\(number)/k"), lines: ["\(number)"])
        }
        preview.add("restore", key: bytes("plain"), lines: ["plain"])
        preview.add("remove", key: bytes("/c/k"), lines: ["rare"])
        preview.addWarning(["late"])
        let expected = [
            "301 to restore:", "  200 in /b/", "  100 in /a/", "  1 elsewhere", "1 to remove:", "  1 in /c/",
            "For example:",
            "0", "1", "2", "rare", "To see all, run the command with `--dry-run | less`.", "early", "late",
        ]
        #expect(preview.lines == expected)
    }
}
