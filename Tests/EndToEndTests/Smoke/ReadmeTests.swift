import Foundation
import Testing

@Suite("The sessions in README.md and the guides", .blocking)
struct ReadmeTests {
    @Test func everyPagePrintsTheOutputShown() throws {
        let bin = URL(fileURLWithPath: Program.server).deletingLastPathComponent().path
        let run = try Run(Repository.root + "/Tests/Guides/run", [], environment: ["ETCLITE_BIN": bin], seconds: 900)
        // Some pages lack a prerequisite, and all others have passed.
        if run.termination == .exit(77) { try Test.cancel("\(run.text)") }
        #expect(run.succeeded, "\(run.text)")
    }
}
