import Testing

@Suite("Files")
struct FileTests {
    @Test("No run-time check is turned off: exclusivity, overflow, bounds")
    func runTimeChecksStayOn() throws {
        let off = [
            "enforce-exclusivity=" + "unchecked", "enforce-exclusivity=" + "none", "@exclusivity(" + "unchecked)",
            "-O" + "unchecked",
            "unsafe" + "Flags",
        ]
        let tools = SourceTree.names(in: "tools").filter { !$0.contains(".") }.map { "tools/" + $0 }
        let scripts = tools.filter { (try? SourceTree.text($0)) != nil }
        #expect(scripts.contains("tools/run") && scripts.contains("tools/setup"))
        for file in ["Package.swift"] + scripts
            + ["Sources", "Tests", "tools", "migrations"].flatMap({ SourceTree.files(in: $0) })
        {
            let text = try SourceTree.text(file)
            for word in off { #expect(!text.contains(word), "\(file): \(word)") }
        }
    }

    @Test("No file has a to-do mark, a conflict marker or stray white space")
    func filesHaveNoLeftovers() throws {
        let marks = ["TO" + "DO", "FIX" + "ME", "XX" + "X:", "<<<" + "<<<<", ">>>" + ">>>>"]
        for file in ["Sources", "Tests", "tools", "migrations"].flatMap({ SourceTree.files(in: $0) }) {
            let text = try SourceTree.text(file)
            for mark in marks { #expect(!text.contains(mark), "\(file): \(mark)") }
            #expect(text.hasSuffix("\n") && !text.contains("\t") && !text.contains(" \n"), "\(file): white space")
        }
    }
}
