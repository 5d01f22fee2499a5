import Testing

@testable import Server

@Suite("Option precedence: only the config file, or else flag, variable, default")
struct PrecedenceTests {
    @Test func flagWinsOverVariable() {
        let outcome = LaunchResult(["--name=a"], environment: ["ETCD_NAME": "e", "ETCD_HEARTBEAT_INTERVAL": "20"])
        #expect(outcome.configuration.name == "a")
        #expect(outcome.configuration.heartbeatMilliseconds == 20)
        #expect(
            outcome.notices.prefix(2) == [
                "I | pkg/flags: recognized and used environment variable ETCD_HEARTBEAT_INTERVAL=20",
                "W | pkg/flags: environment variable ETCD_NAME=e is shadowed by the command-line flag --name",
            ])
    }

    @Test func configFileReplacesAllFlagsAndVariables() {
        let outcome = LaunchResult(
            ["--name=a", "--snapshot-count=7", "--config-file", "/c.yml"],
            environment: [
                "ETCD_NAME": "e", "ETCD_HEARTBEAT_INTERVAL": "not a number", "ETCD_CLIENT_CERT_AUTH": "false",
            ],
            hostEnvironment: .memory(files: ["/c.yml": "name: f\nheartbeat-interval: 30"]))
        #expect(outcome.configuration.name == "f")
        #expect(outcome.configuration.heartbeatMilliseconds == 30)
        #expect(outcome.configuration.snapshotCount == 100_000)
        let ignored = [
            "flag --name", "environment variable ETCD_NAME", "flag --snapshot-count",
            "environment variable ETCD_HEARTBEAT_INTERVAL",
            "environment variable ETCD_CLIENT_CERT_AUTH",
        ]
        #expect(
            outcome.notices.filter { $0.contains("is ignored") }
                == ignored.map { "W | etcdmain: \($0) is ignored, because only the config file is used" })
    }

    @Test("The config file may be named by a variable")
    func configFileCanBeNamedByVariable() {
        let outcome = LaunchResult(
            [], environment: ["ETCD_CONFIG_FILE": "c"], hostEnvironment: .memory(files: ["c": "name: n"]))
        #expect(outcome.configuration.name == "n")
    }

    @Test("Unknown ETCD_ variables cause a warning; empty and unrelated ones are ignored")
    func unknownAndEmptyVariablesAreIgnored() {
        let outcome = LaunchResult(
            ["--name=x"],
            environment: [
                "ETCD_BOGUS": "1", "ETCD_NAME": "", "ETCDCTL_API": "2", "ETCD_HELP": "1", "ETCD_VERSION": "1",
            ])
        #expect(outcome.configuration.name == "x")
        #expect(outcome.notices.first == "W | pkg/flags: unrecognized environment variable ETCD_BOGUS=1")
        #expect(!outcome.notices.contains { $0.contains("ETCDCTL") || $0.contains("ETCD_NAME") })
    }

    @Test func passwordInUnknownVariableIsNotLogged() {
        let outcome = LaunchResult([], environment: ["ETCD_ROOT_PASSWORD": "hunter2"])
        #expect(outcome.notices.first == "W | pkg/flags: unrecognized environment variable ETCD_ROOT_PASSWORD=***")
    }

    @Test(arguments: ["ETCD_S3_SECRET_KEY": "hunter2", "ETCD_DISCOVERY_PROXY": "http://ann:hunter2@127.0.0.1:1"])
    func keyOrPasswordOfURLIsNotLogged(name: String, value: String) {
        let notices = LaunchResult([], environment: [name: value]).notices
        #expect(
            notices.contains { $0.hasSuffix(name + "=***") } && !notices.contains { $0.contains("hunter2") },
            "\(notices)")
    }

    @Test(
        "An invalid variable exits with 1",
        arguments: [
            ("ETCD_HEARTBEAT_INTERVAL", "zz", "parse error"),
            ("ETCD_ENABLE_V2", "maybe", "parse error"),
            ("ETCD_LISTEN_CLIENT_URLS", "foo", "URL scheme must be http, https, unix, or unixs: foo"),
            ("ETCD_PROXY", "foo", "invalid value"),
            ("ETCD_INITIAL_CLUSTER_STATE", "x", "invalid value"),
            ("ETCD_SNAPSHOT_COUNT", "9999999999999999999999999", "value out of range"),
            ("ETCD_MAX_CONCURRENT_STREAMS", "4294967296", "value out of range"),
        ])
    func invalidVariableIsRejected(name: String, value: String, problem: String) {
        let outcome = LaunchResult([], environment: [name: value])
        #expect(outcome.code == 1)
        #expect(outcome.lines == [LaunchResult.verifying("invalid value \"\(value)\" for \(name): \(problem)")])
    }

    @Test("A byte order mark and carriage returns from an environment file are stripped")
    func bomAndCarriageReturnsAreStripped() {
        let outcome = LaunchResult(
            [], environment: ["\u{feff}ETCD_NAME": "n\r", "ETCD_HEARTBEAT_INTERVAL": "20\r", "ETCD_DATA_DIR": "\r"])
        #expect(outcome.configuration.name == "n")
        #expect(outcome.configuration.heartbeatMilliseconds == 20)
        #expect(outcome.configuration.dataDirectory == "n.etcd")
        #expect(LaunchResult([], environment: ["\u{feff}ETCD_NAME": "m", "ETCD_NAME": "n"]).configuration.name == "n")
    }

    @Test func variablesOfEtcd04YieldToCurrentAddresses() {
        let shared = ["ETCD_ADDR": "http://a:1,http://b:1", "ETCD_PEERS": "http://10.0.0.9:2379"]
        let outcome = LaunchResult(["--initial-cluster=default=http://localhost:2380"], environment: shared)
        #expect(outcome.code == nil && outcome.configuration.joinPeers.isEmpty, "\(outcome.lines)")
        #expect(outcome.notices.contains { $0.contains("ETCD_PEERS of etcd 0.4 is ignored") })
    }

    @Test("Every flag has a variable, including hidden flags")
    func everyFlagHasVariable() throws {
        #expect(
            try #require(OptionTable.option("initial-advertise-peer-urls")).variable
                == "ETCD_INITIAL_ADVERTISE_PEER_URLS")
        #expect(
            LaunchResult([], environment: ["ETCD_ADDR": "127.0.0.1:7"]).configuration.listenClientURLs.map(\.text) == [
                "http://127.0.0.1:7"
            ])
        #expect(
            LaunchResult([], environment: ["ETCD_V": "1"]).notices.first
                == "W | pkg/flags: flag \"-v\" is no longer supported - ignoring.")
    }
}
