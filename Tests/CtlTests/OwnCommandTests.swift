import ArgumentParser
import OperatorText
import Testing
import WriteCtl

@testable import Ctl
@testable import Utl

@Suite("The help, version and hints that etcd's tools lack")
struct OwnCommandTests {
    private static let paths: [String] = OwnCommands.all.flatMap { command -> [String] in
        guard case .group(let members) = command.action else { return [command.name] }
        return members.map { "\(command.name) \($0.name)" }
    }

    private func run(_ line: String, as program: String = "etclitectl", api: String = "") async -> Outcome {
        await etcdctl(words(line), flags: [], environment: ["ETCDCTL_API": api], program: program)
    }

    /// Without a redirection.
    private func words(_ line: String) -> [String] {
        Array(line.matches(of: /'([^']*)'|\S+/).map { String($0.1 ?? $0.0) }.prefix { $0 != ">" })
    }

    /// The lines between a heading and the next empty line, without their indentation.
    private func section(_ heading: String, in page: String) -> [String] {
        let lines = page.split(separator: "\n", omittingEmptySubsequences: false).map {
            String($0.drop(while: \.isWhitespace))
        }
        return Array(lines.drop { $0 != heading }.dropFirst().prefix { !$0.isEmpty })
    }

    @Test(arguments: paths)
    func clientCommandHasTwoValidExamplesInHelpAndManual(path: String) async {
        let examples = section("EXAMPLES:", in: await run(path + " --help").out)
        let manual = await run("completion man").out.replacing("\\-", with: "-").replacing("\\(aq", with: "'")
        #expect(examples.count == 2)
        for example in examples {
            #expect(manual.contains("\n\(example)\n"))
            // The command checks its arguments, and then fails at the cluster or the files.
            let line = example.replacing("etclitectl", with: "--endpoints nowhere://x").replacing(
                "/var/lib", with: "/nowhere"
            ).replacing(/config\.jsonl|backup\.db/, with: "/nowhere")
            let outcome = await run(line)
            #expect(outcome.err.contains("nowhere"), "\(example)")
        }
    }

    @Test func recoveryCommandsHaveTwoValidExamples() throws {
        for command in Etcliteutl.configuration.subcommands {
            let examples = section("EXAMPLES:", in: Etcliteutl.helpMessage(for: command, columns: 78))
            #expect(examples.count == 2, "\(command)")
            for example in examples {
                let parsed = try Etcliteutl.parseAsRoot(Array(words(example).dropFirst()))
                #expect("\(type(of: parsed))" == "\(command)")
            }
        }
    }

    @Test func mistypedWordGetsAShortError() async {
        let outcome = await run("get --prefx k", api: "3")
        #expect(outcome.out.isEmpty)
        #expect(outcome.err == "Error: unknown flag: --prefx\nRun 'etclitectl get --help' for usage.\n")
        let error = #expect(throws: ValidationError.self) { try Etcliteutl.requireKnownCommand("stauts") }
        #expect(error?.message == "unknown command 'stauts'; did you mean 'status'?")
    }

    @Test func helpListsOurCommandsApart() async {
        let page = await run("--help").out
        func names(_ heading: String) -> [String] {
            section(heading, in: page).map { String($0.prefix { $0 != "\t" }) }
        }
        #expect(names("COMMANDS OF ETCLITE:") == Self.paths)
        #expect(Set(names("COMMANDS:")).isDisjoint(with: Self.paths))
    }

    @Test(arguments: ["version", "--version", "--help", "completion man"])
    func releaseIsShownExceptAsEtcdctl(line: String) async {
        #expect(await run(line).out.replacing("\\-", with: "-").contains(BuildVersion.etclite))
        #expect(await !run(line, as: "etcdctl-3.5").out.contains(BuildVersion.etclite))
    }

    @Test(arguments: ["", "2", "3"])
    func undeleteNamesTheCommandsThatDoIt(api: String) async {
        #expect(await run("undelete /k", api: api).err.contains("etclitectl kube undelete"))
        #expect(await !run("undelete /k", as: "etcdctl", api: api).err.contains("kube"))
    }

    @Test(arguments: ["", "2", "3"], ["ui", "backup"])
    func commandOfTheRecoveryToolPointsToIt(api: String, command: String) async {
        #expect(await run(command + " file", api: api).err.contains("etcliteutl " + command))
        #expect(await !run(command + " file", as: "etcdctl", api: api).err.contains("etcliteutl"))
    }

    @Test(arguments: [true, false])
    func lsWithoutAResultPointsToV3UnlessV2WasChosen(exists: Bool) async throws {
        let empty = #"{"action":"get","node":{"key":"/app","dir":true}}"#
        let missing = #"{"errorCode":100,"message":"Key not found","cause":"/app","index":1}"#
        for api in ["", "2"] {
            let outcome = try await StubServer.run(respond: { _, _ in exists ? .json(200, empty) : .json(404, missing) }
            ) {
                server in
                await run("--timeout 60s --total-timeout 60s --no-sync --endpoints \(server.url) ls /app", api: api)
            }
            #expect(outcome.out == "")
            #expect(outcome.status == (exists ? 0 : 4))
            #expect(outcome.err.contains("etclitectl get /app --prefix --keys-only") == api.isEmpty)
        }
    }

    @Test(arguments: ["history /k", "revert /k --to 1", "forget --before 1", "top", "status", "upgrade status"])
    func bothStoresAtOnceAreRejected(line: String) async {
        #expect(await run(line + " --v2 --v3") == Outcome(err: "Error: give either --v2 or --v3\n", status: 128))
    }

    @Test func invalidDurationShowsAValidOne() async {
        #expect(await run("top --duration 5").err.contains("such as 3s"))
    }

    @Test func recorderTakesASizeWithAUnit() throws {
        #expect(try RecordCommand.parse(["--data-dir=d", "--history-max-bytes=2KiB"]).historyMaxBytes == 2048)
    }
}
