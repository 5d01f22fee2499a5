import Discovery
import HTTPTransport
import Testing

@testable import Server

@Suite("The options of v3 discovery")
struct V3DiscoveryOptionsTests {
    private static let required = ["--discovery-token=t", "--discovery-endpoints=h:1"]

    @Test("The discovery-config block sets what the flags set")
    func blockMatchesFlags() throws {
        let file = """
            discovery-config:
              token: t
              client:
                endpoints: ["h:1"]
                dial-timeout: 3000000000
                secure: {cacert: ca.pem, insecure-transport: false}
                auth: {username: u, password: p}
            """
        let flags = [
            "--discovery-dial-timeout=3s", "--discovery-cacert=ca.pem", "--discovery-insecure-transport=false",
            "--discovery-user=u:p",
        ]
        let expected = try #require(LaunchResult(Self.required + flags).configuration.discovery.v3)
        #expect(expected.dialTimeout == .seconds(3) && expected.user == "u" && expected.password == "p")
        #expect(
            LaunchResult(["--config-file=f"], hostEnvironment: .memory(files: ["f": file])).configuration.discovery.v3
                == expected
        )
        let misspelt = LaunchResult(
            ["--config-file=f"], hostEnvironment: .memory(files: ["f": file.replacing("cacert", with: "ca")]))
        #expect(misspelt.code == 1 && misspelt.stderr.contains("discovery-config.client.secure.ca"))
    }

    @Test(
        "Incomplete or conflicting flags fail the start",
        arguments: [
            ["--discovery-token=t"], ["--discovery-endpoints=h:1"],
            required + ["--initial-cluster=default=http://localhost:2380"],
            required + ["--discovery=http://h/t"], required + ["--initial-cluster-state=existing"],
            required + ["--discovery-cert=c"],
            ["--discovery-token=t", "--discovery-endpoints=ftp://h"],
        ])
    func badFlagsFail(arguments: [String]) {
        let result = LaunchResult(arguments)
        #expect(result.code == 1 && result.stderr.contains("discovery-"))
    }

    @Test("An endpoint without a scheme uses TLS if a TLS option is set")
    func schemeFollowsTLSOptions() throws {
        var settings = V3DiscoverySettings()
        settings.endpoints = ["h:1", "http://h:1", "https://h:1", "unix:///s", "unixs:s"]
        #expect(try settings.urls().map(\.isEncrypted) == [false, false, true, false, true])
        settings.tls.trustedCAFile = "ca.pem"
        #expect(try settings.urls().map(\.isEncrypted) == [true, false, true, true, true])
    }

    @Test("The password is not logged")
    func passwordIsRedacted() {
        let result = LaunchResult(
            Self.required, environment: ["ETCD_DISCOVERY_USER": "u:s3cret", "ETCD_DISCOVERY_PASSWORD": "s3cret"])
        #expect(result.code == nil && !result.notices.joined().contains("s3cret"))
    }
}
