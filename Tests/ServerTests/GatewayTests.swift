import Testing

@testable import Server

@Suite("Gateway command line")
struct GatewayTests {
    private func options(_ arguments: String...) -> GatewayOptions? {
        if case .run(let options) = GatewayLaunch(["start"] + arguments) { options } else { nil }
    }

    private func errorLine(_ arguments: String...) -> String? {
        guard case .exit(1, "", let stderr) = GatewayLaunch(["start"] + arguments) else { return nil }
        return stderr.split(separator: "\n").first.map(String.init)
    }

    @Test("Flags parse in both forms, and positional arguments are ignored")
    func flagsParseAndPositionalsAreIgnored() {
        #expect(options() == GatewayOptions())
        let given = options(
            "x", "--endpoints", "a:1, b:2", "--listen-addr=:9", "--retry-delay", "1m1.5s", "--insecure-discovery",
            "--discovery-srv=d")
        #expect(
            given?.endpoints == ["a:1", "b:2"] && given?.listenAddress == ":9" && given?.retryMilliseconds == 61_500)
        #expect(given?.isInsecureDiscoveryAllowed == true && given?.discoveryDomain == "d")
    }

    @Test("An invalid flag prints an error and the usage")
    func invalidFlagPrintsUsage() {
        #expect(errorLine("--bogus") == "Error: unknown flag: --bogus")
        #expect(errorLine("--endpoints") == "Error: flag needs an argument: --endpoints")
        for value in ["5", "-1s", "0", "1000h"] {
            #expect(
                errorLine("--retry-delay", value)?.hasPrefix(
                    "Error: invalid argument \"\(value)\" for \"--retry-delay\" flag: ")
                    == true)
        }
        #expect(
            GatewayLaunch(["--endpoints", "start", "--retry-delay=1s", "start", "--listen-addr=:1"])
                == GatewayLaunch(["start", "--endpoints=start", "--retry-delay=1s", "--listen-addr=:1"]))
        #expect(GatewayLaunch(["--endpoints", "start"]) == GatewayLaunch([]))
        #expect(GatewayLaunch([]) == .exit(code: 0, stdout: GatewayLaunch.usage, stderr: ""))
        if case .exit(let code, let stdout, _) = GatewayLaunch(["start", "--help"]) {
            #expect(code == 0 && stdout.contains("--retry-delay"))
        }
    }

    @Test("An endpoint needs a port but no scheme")
    func endpointNeedsPortButNoScheme() throws {
        var options = GatewayOptions()
        options.endpoints = ["http://localhost:1", "https://[::1]:2/", "node:3"]
        let remotes = try options.remotes()
        #expect(remotes.map(\.host) == ["localhost", "::1", "node"] && remotes.map(\.port) == [1, 2, 3])
        for endpoint in ["127.0.0.1", ":1", "a:0", "ftp:/x"] {
            options.endpoints = [endpoint]
            #expect(throws: StartupError.plain("error parsing endpoint \"\(endpoint)\"")) { try options.remotes() }
        }
    }
}
