import Testing
import WriteCtl

@testable import Ctl

@Suite("The choice of API")
struct APIChoiceTests {
    private func choice(_ line: String, _ environment: [String: String] = [:]) throws -> APIChoice {
        try APIChoice(
            line.split(separator: " ").map(String.init), extra: OwnCommands.all, environment: environment)
    }

    @Test(arguments: [
        "", "help", "help get", "put k v", "compact 5", "get k", "get k extra", "get --prefix k", "watch k",
        "watch k -- ls -r",
        "member list", "member remove 1", "member add n --peer-urls=http://a:1", "member add n --learner",
        "user add root:pw",
        "user grant root root", "role revoke app /k", "auth enable", "--endpoint http://a:1 member list",
        "-u root:pw auth enable",
        "--no-sync -C a:1 get k", "nosuch",
    ])
    func sharedAndV3CommandsMeanV3(line: String) throws {
        #expect(try choice(line) == .v3(isExplicit: false))
        #expect(try choice(line, ["ETCDCTL_API": "2"]) == .v2)
    }

    @Test(arguments: [
        "set k v", "help ls", "cluster-health", "--version", "get -q k", "get k --sort", "-o extended get k",
        "watch --recursive /d",
        "--endpoint http://a:1 member add n http://a:2", "member update 1 http://a:2", "user grant bob --roles rw",
        "user remove bob",
        "role grant --path /a --read rw",
    ])
    func formsThatOnlyV2HasMeanV2(line: String) throws {
        #expect(try choice(line) == .v2)
        #expect(try choice(line, ["ETCDCTL_API": "3"]) == .v3(isExplicit: true))
    }

    @Test(arguments: [
        "--data-dir backup snapshot restore f", "snapshot --name n restore f", "--debug snapshot restore f",
    ])
    func valuesOfACommandsFlagsAreNotCommands(line: String) throws {
        let words = line.split(separator: " ").map(String.init)
        #expect(V3.Runner.operands(of: words).map(\.word) == ["snapshot", "restore", "f"])
        #expect(try choice(line) == .v3(isExplicit: false))
    }

    @Test func translationLeavesValuesAndProgramsAlone() {
        #expect(
            V2Spelling.translated([
                "-C", "a", "--no-sync", "--password", "-u", "-ca-file=c", "lock", "l", "--", "ls", "-o",
            ])
                == ["--endpoints", "a", "--password", "-u", "--cacert=c", "lock", "l", "--", "ls", "-o"])
    }
}
