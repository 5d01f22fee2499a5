import OperatorText
import Testing

@Suite("Quoting of suggested commands", .blocking)
struct ShellQuotingTests {
    @Test(arguments: ["bash", "zsh", "fish"]) func shellReadsEachWordBackUnchanged(shell: String) throws {
        try Program.skipUnlessInstalled(shell)
        let words = [
            #"\';echo injected;#"#, #"a\\b\"#, "'\u{301};echo injected;#", "\u{d4e};", "=ls", "", "$(id) `id` ~ *\n",
        ]
        let quoted = words.map(SafeText.shellQuoted)
        let run = try Run(
            shell, ["-c", "printf '<%s>' " + quoted.joined(separator: " ")], environment: ["LC_ALL": "C.UTF-8"])
        #expect(run.text.hasSuffix(words.map { "<\($0)>" }.joined()), "\(run.text)")
    }
}
