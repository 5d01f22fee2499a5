import GoCompat
import Testing

@Suite("Go-compatible flag parsing")
struct FlagParserTests {
    private let parser = FlagParser(flags: [
        Flag("ttl", kind: .int, usage: ""), Flag("recursive", "r", kind: .bool, usage: ""),
        Flag("with-value", kind: .string(), usage: ""),
    ])

    @Test(
        "Flags are parsed before and after the arguments, up to --",
        arguments: [
            (["/k", "v"], 0, ["/k", "v"]),
            (["--ttl", "5", "/k"], 5, ["/k"]),
            (["-ttl=5", "/k"], 5, ["/k"]),
            (["/k", "v", "--ttl", "5"], 5, ["/k", "v"]),
            (["/k", "--ttl", "-5", "v"], -5, ["/k", "v"]),
            (["/k", "-dash"], 0, ["/k", "-dash"]),
            (["--", "/k", "-dash"], 0, ["/k", "-dash"]),
            (["/k", "--", "x"], 0, ["/k", "x"]),
            (["--", "-k", "--ttl", "5"], 0, ["-k", "--ttl", "5"]),
            (["-r", "/k", "--ttl=5"], 5, ["/k"]),
            (["-", "v"], 0, ["-", "v"]),
        ] as [([String], Int64, [String])])
    func flagsAreParsedAroundArgumentsUpToDoubleDash(words: [String], ttl: Int64, arguments: [String]) throws {
        let parsed = try parser.parseAnywhere(words)
        #expect(parsed.int("ttl") == ttl)
        #expect(parsed.arguments == arguments)
    }

    @Test(
        "Error messages match Go's flag package",
        arguments: [
            (["-x", "/k"], "flag provided but not defined: -x"),
            (["-5"], "flag provided but not defined: -5"),
            (["--ttl"], "flag needs an argument: -ttl"),
            (["--ttl", "x", "/k"], "invalid value \"x\" for flag -ttl: parse error"),
            (
                ["--ttl", "99999999999999999999"],
                "invalid value \"99999999999999999999\" for flag -ttl: value out of range"
            ),
            (["-r=maybe"], "invalid boolean value \"maybe\" for -r: parse error"),
            (["---ttl"], "bad flag syntax: ---ttl"),
            (["--=x"], "bad flag syntax: --=x"),
        ] as [([String], String)])
    func errorsMatchGoFlagPackage(words: [String], text: String) {
        #expect(throws: FlagError(text: text)) { try parser.parseAnywhere(words) }
    }

    @Test("The flags of the program that exec-watch starts are not parsed")
    func execWatchProgramFlagsAreNotParsed() throws {
        let parsed = try parser.parseAnywhere(["/k", "-r", "ls", "-r", "--", "x"], operandsBeforeRest: 1)
        #expect(parsed.bool("recursive"))
        #expect(parsed.arguments == ["/k", "ls", "-r", "--", "x"])
        let separated = try parser.parseAnywhere(["/k", "--", "ls", "-r"], operandsBeforeRest: 1)
        #expect(!separated.bool("recursive"))
        #expect(separated.arguments == ["/k", "ls", "-r"])
    }
}
