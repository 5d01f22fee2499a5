import Testing

@testable import Server

@Suite("Command line syntax")
struct CommandLineTests {
    @Test(
        "A flag takes one or two dashes, and its value after an equals sign or a space",
        arguments: [
            ["-name", "x"], ["--name", "x"], ["-name=x"], ["--name=x"], ["-n", "x"], ["--name", "y", "-name=x"],
        ])
    func dashAndValueFormsAreEquivalent(arguments: [String]) {
        #expect(LaunchResult(arguments).configuration.name == "x")
    }

    @Test(
        "Booleans are parsed as in Go",
        arguments: [
            ("--enable-v2", true), ("--enable-v2=true", true), ("-enable-v2=1", true), ("--enable-v2=t", true),
            ("--enable-v2=T", true), ("--enable-v2=TRUE", true), ("--enable-v2=True", true),
            ("--enable-v2=false", false), ("--enable-v2=0", false), ("--enable-v2=f", false),
            ("--enable-v2=F", false), ("--enable-v2=FALSE", false), ("--enable-v2=False", false),
        ])
    func booleansParseAsInGo(argument: String, value: Bool) {
        #expect(LaunchResult([argument]).configuration.clientAPI.isV2Enabled == value)
    }

    @Test(
        "A syntax error prints a message and the usage, and exits with 2",
        arguments: [
            (["-bogus"], "flag provided but not defined: -bogus"),
            (["--bogus=1"], "flag provided but not defined: -bogus"),
            (["--name"], "flag needs an argument: -name"),
            (["---name", "x"], "bad flag syntax: ---name"),
            (["-=x"], "bad flag syntax: -=x"),
            (["--=x"], "bad flag syntax: --=x"),
            (["--snapshot-count=abc"], #"invalid value "abc" for flag -snapshot-count: parse error"#),
            (["--snapshot-count", "-1"], #"invalid value "-1" for flag -snapshot-count: parse error"#),
            (["--snapshot-count="], #"invalid value "" for flag -snapshot-count: parse error"#),
            (["--snapshot-count=0x"], #"invalid value "0x" for flag -snapshot-count: parse error"#),
            (
                ["--snapshot-count=99999999999999999999999"],
                #"invalid value "99999999999999999999999" for flag -snapshot-count: value out of range"#
            ),
            (["--enable-v2=maybe"], #"invalid boolean value "maybe" for -enable-v2: parse error"#),
            (
                ["--initial-cluster-state=bogus"],
                #"invalid value "bogus" for flag -initial-cluster-state: invalid value"#
            ),
            (["--proxy=foo"], #"invalid value "foo" for flag -proxy: invalid value"#),
            (["--grpc-keepalive-timeout=5"], #"invalid value "5" for flag -grpc-keepalive-timeout: parse error"#),
            (
                ["--cors=foo"],
                #"invalid value "foo" for flag -cors: URL scheme must be http, https, unix, or unixs: foo"#
            ),
            (["-addr=foo"], #"invalid value "foo" for flag -addr: not of the form host:port"#),
            (["-version", "-bogus"], "flag provided but not defined: -bogus"),
        ])
    func syntaxErrorExitsWithUsage(arguments: [String], message: String) {
        let outcome = LaunchResult(arguments)
        #expect(outcome.code == 2)
        #expect(outcome.lines.first == message)
        #expect(outcome.stderr == message + "\n" + HelpText.usage)
        #expect(outcome.stdout.isEmpty)
    }

    @Test(
        "A misspelt flag gets a suggestion",
        arguments: [
            ("--inital-cluster=a=http://x:1", "-inital-cluster", "--initial-cluster"),
            ("--data-dri", "-data-dri", "--data-dir"),
        ])
    func misspeltFlagGetsSuggestion(argument: String, typed: String, meant: String) {
        let outcome = LaunchResult([argument])
        #expect(outcome.code == 2)
        #expect(outcome.lines.prefix(2) == ["flag provided but not defined: \(typed)", "did you mean \(meant)?"])
    }

    @Test(
        "A positional argument exits with 1",
        arguments: [
            (["foo"], "foo"), (["--enable-v2", "true"], "true"), (["--name", "x", "--", "--name"], "--name"),
            (["-"], "-"), (["--version", "foo"], "foo"), (["foo", "--bogus"], "foo"), ([""], ""),
        ])
    func positionalArgumentIsRejected(arguments: [String], word: String) {
        let outcome = LaunchResult(arguments)
        #expect(outcome.code == 1)
        #expect(outcome.lines == [LaunchResult.verifying("'\(word)' is not a valid flag")])
    }

    @Test("A bare -- ends the flags")
    func doubleDashEndsFlags() {
        #expect(LaunchResult(["--name", "x", "--"]).configuration.name == "x")
    }

    @Test("An unsupported etcd subcommand is rejected", arguments: ["grpc-proxy"])
    func unsupportedSubcommandIsRejected(word: String) {
        let outcome = LaunchResult([word, "start"])
        #expect(outcome.code == 1)
        #expect(outcome.lines == [LaunchResult.verifying("'\(word)' is not supported by this version of etclite")])
    }

    @Test(
        "Help prints the usage on standard error and every flag on standard output",
        arguments: ["-h", "-help", "--help"])
    func helpPrintsUsageAndAllFlags(flag: String) {
        let outcome = LaunchResult(["--name", "x", flag, "--bogus"])
        #expect(outcome.code == 0)
        #expect(outcome.stderr.hasPrefix("Usage:\n"))
        for option in OptionTable.all where option.support != .retired {
            #expect(outcome.stdout.contains("  --\(option.name) '\(option.defaultValue)'\n"))
        }
    }

    @Test("The version has five lines, the first as in etcd")
    func versionStartsWithEtcdLine() {
        let outcome = LaunchResult(["--version"])
        #expect(outcome.code == 0)
        #expect(outcome.stdout.hasPrefix("etcd Version: 3.7.1\n"))
        #expect(outcome.stdout.split(separator: "\n").count == 5)
        #expect(outcome.stderr.isEmpty)
    }

    @Test("URL lists are trimmed, sorted and deduplicated, and the last flag wins")
    func urlListsAreNormalized() {
        let outcome = LaunchResult([
            "--listen-client-urls=http://127.0.0.1:9",
            "--listen-client-urls", " http://127.0.0.1:2 , http://127.0.0.1:1,http://127.0.0.1:2",
            "--advertise-client-urls=HTTP://h:1",
        ])
        #expect(outcome.configuration.listenClientURLs.map(\.text) == ["http://127.0.0.1:1", "http://127.0.0.1:2"])
        #expect(outcome.configuration.advertiseClientURLs.map(\.text) == ["http://h:1"])
    }

    @Test(
        "Numbers are parsed as in Go",
        arguments: [
            ("0x10", 16), ("010", 8), ("0b11", 3), ("0o17", 15), ("18446744073709551615", UInt64.max), ("0", 100_000),
        ])
    func numbersParseAsInGo(text: String, value: UInt64) {
        #expect(LaunchResult(["--snapshot-count", text]).configuration.snapshotCount == value)
    }

    @Test("Retired flags of etcd 0.4.6 are ignored with a warning")
    func retiredFlagsAreIgnoredWithWarning() {
        let outcome = LaunchResult(["-v", "-cluster-active-size", "9", "-force", "-peer-heartbeat-interval=50"])
        #expect(outcome.code == nil)
        for name in ["v", "cluster-active-size", "force", "peer-heartbeat-interval"] {
            #expect(outcome.notices.contains("W | pkg/flags: flag \"-\(name)\" is no longer supported - ignoring."))
        }
    }

    @Test("Option names are unique, defaults are valid and aliases resolve")
    func optionTableIsConsistent() {
        #expect(Set(OptionTable.all.map(\.name)).count == OptionTable.all.count)
        for option in OptionTable.all where !option.defaultValue.isEmpty {
            #expect(OptionValue.validationError(option.defaultValue, option.kind) == nil, "\(option.name)")
        }
        for (alias, name) in OptionTable.aliases {
            #expect(OptionTable.option(alias)?.name == name)
        }
    }
}
