import Foundation
import Testing

@testable import Server

@Suite("Config file")
struct ConfigFileTests {
    private func outcome(_ text: String, _ arguments: [String] = []) -> LaunchResult {
        LaunchResult(["--config-file=c.yml"] + arguments, hostEnvironment: .memory(files: ["c.yml": text]))
    }

    @Test("Keys are flag names, JSON is accepted, and empty values keep the default")
    func keysSetFlagsOfSameName() {
        let yaml = outcome(
            """
            name: solo
            data-dir:
            listen-client-urls: http://127.0.0.1:2,http://127.0.0.1:1
            advertise-client-urls: http://10.0.0.1:1
            heartbeat-interval: 50
            enable-v2: false
            cors: http://a:1
            host-whitelist: a, b
            log-outputs: [stdout]
            log-level: debug
            proxy: off
            v2-max-events: 5000
            history-retention: 90m
            archive-command: cp %p /a/%f
            max-headers: 10
            client-transport-security:
              cert-file:
              client-cert-auth: false
            peer-transport-security:
            """)
        #expect(yaml.code == nil)
        #expect(yaml.configuration.name == "solo")
        #expect(yaml.configuration.history.retention == 5_400_000_000_000)
        #expect(yaml.configuration.history.archiveCommand == "cp %p /a/%f")
        #expect(yaml.configuration.dataDirectory == "solo.etcd")
        #expect(yaml.configuration.listenClientURLs.map(\.text) == ["http://127.0.0.1:1", "http://127.0.0.1:2"])
        #expect(yaml.configuration.heartbeatMilliseconds == 50)
        #expect(!yaml.configuration.clientAPI.isV2Enabled)
        #expect(yaml.configuration.clientAPI.corsOrigins == ["http://a:1"])
        #expect(yaml.configuration.clientAPI.hostWhitelist == ["a", "b"])
        #expect(yaml.configuration.logOutputs == [.standardOutput])
        #expect(yaml.configuration.logLevel == .debug)
        #expect(yaml.configuration.replica.maxV2Events == 5000)
        #expect(yaml.configuration.httpLimits.maxHeadFields == 10)
        #expect(outcome(#"{"name": "j", "heartbeat-interval": 7}"#).configuration.heartbeatMilliseconds == 7)
    }

    @Test("A duration may be a hexadecimal number of nanoseconds")
    func hexadecimalDurationIsRead() {
        #expect(outcome("grpc-keepalive-timeout: 0x77359400").configuration.grpcLimits.keepAliveTimeoutSeconds == 2)
    }

    @Test func durationMayHaveAUnitAndLogOutputMayBeAList() {
        let configuration = outcome("grpc-keepalive-timeout: 5s\nlog-output: [stdout]").configuration
        #expect(configuration.grpcLimits.keepAliveTimeoutSeconds == 5 && configuration.logOutputs == [.standardOutput])
    }

    @Test("An empty file keeps the defaults", arguments: ["", "---\n", "# only words\n", "~\n"])
    func emptyFileKeepsDefaults(text: String) {
        #expect(outcome(text).configuration == LaunchResult([]).configuration)
    }

    @Test("A byte order mark, UTF-16 and CRLF line ends are accepted", arguments: ["\n", "\r\n"])
    func bomUTF16AndCRLFAreAccepted(newline: String) throws {
        let text = ["name: é", "heartbeat-interval: 20", "log-outputs: [stdout]", "cors: 'http://a:1'", ""].joined(
            separator: newline)
        let units = Array(text.utf16)
        for bytes in [
            Array(text.utf8), [0xef, 0xbb, 0xbf] + Array(text.utf8),
            [0xff, 0xfe] + units.flatMap { [UInt8($0 & 0xff), UInt8($0 >> 8)] },
            [0xfe, 0xff] + units.flatMap { [UInt8($0 >> 8), UInt8($0 & 0xff)] },
        ] as [[UInt8]] {
            let path = FileManager.default.temporaryDirectory.path + "/etclite-config-\(UUID().uuidString)"
            try Data(bytes).write(to: URL(fileURLWithPath: path))
            defer { try? FileManager.default.removeItem(atPath: path) }
            var hostEnvironment = HostEnvironment.memory()
            hostEnvironment.readFile = HostEnvironment.live.readFile
            let outcome = LaunchResult(["--config-file", path], hostEnvironment: hostEnvironment)
            #expect(outcome.code == nil, "\(outcome.lines)")
            #expect(outcome.configuration.name == "é")
            #expect(outcome.configuration.heartbeatMilliseconds == 20)
            #expect(outcome.configuration.clientAPI.corsOrigins == ["http://a:1"])
            #expect(outcome.configuration.logOutputs == [.standardOutput])
        }
    }

    @Test("An unknown key causes a warning that names it", arguments: ["foo", "addr", "config-file"])
    func unknownKeyCausesWarning(key: String) {
        #expect(outcome("\(key): 1").notices.contains("W | etcdmain: unknown key \"\(key)\" in the config file"))
    }

    @Test("Nested and flat security options set the same flags")
    func nestedAndFlatSecurityOptionsSetSameFlags() {
        let nested = outcome(
            """
            client-transport-security: {cert-file: /c, key-file: /k, client-cert-auth: true, trusted-ca-file: /t}
            peer-transport-security: {auto-tls: true}
            peer-crl-file: /r
            peer-trusted-ca-file: /t
            listen-client-urls: https://127.0.0.1:1
            advertise-client-urls: https://127.0.0.1:1
            listen-peer-urls: https://127.0.0.1:2
            cipher-suites: [TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256]
            """
        ).configuration
        #expect(
            nested.clientTLS.certificateFile == "/c" && nested.clientTLS.keyFile == "/k"
                && nested.clientTLS.trustedCAFile == "/t"
        )
        #expect(nested.clientTLS.requiresCertificate && !nested.clientAutoTLS && nested.peerAutoTLS)
        #expect(nested.peerTLS.revocationFile == "/r" && nested.peerTLS.trustsAnyServer)
        #expect(nested.peerTLS.cipherSuites.map(\.name) == ["TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"])
    }

    @Test(
        "A value of the wrong type is rejected with etcd's message",
        arguments: [
            ("heartbeat-interval: foo", "string", "configYAML.heartbeat-interval of type uint"),
            ("heartbeat-interval: '5'", "string", "configYAML.heartbeat-interval of type uint"),
            ("heartbeat-interval: 1.5", "number 1.5", "configYAML.heartbeat-interval of type uint"),
            ("heartbeat-interval: -1", "number -1", "configYAML.heartbeat-interval of type uint"),
            ("name: [a]", "array", "configYAML.name of type string"),
            ("name: {a: b}", "object", "configYAML.name of type string"),
            ("name: 5", "number", "configYAML.name of type string"),
            ("enable-v2: 1", "number", "configYAML.enable-v2 of type bool"),
            ("enable-v2: \"true\"", "string", "configYAML.enable-v2 of type bool"),
            ("listen-client-urls: [foo]", "array", "configYAML.listen-client-urls of type string"),
            ("log-outputs: stderr", "string", "configYAML.log-outputs of type []string"),
            ("grpc-keepalive-timeout: soon", "string", "configYAML.grpc-keepalive-timeout of type time.Duration"),
            (
                "client-transport-security: 5", "number",
                "configYAML.client-transport-security of type embed.securityConfig"
            ),
            (
                "client-transport-security: {cert-file: 5}", "number",
                "securityConfig.client-transport-security.cert-file of type string"
            ),
        ])
    func wrongTypeIsRejected(text: String, given: String, target: String) {
        let failed = outcome(text)
        #expect(failed.code == 1)
        #expect(
            failed.lines.last
                == LaunchResult.verifying(
                    "error unmarshaling JSON: while decoding JSON: json: cannot unmarshal \(given) into Go struct field \(target)"
                ))
    }

    @Test("A file that is not a mapping is rejected", arguments: [("[1, 2]", "array"), ("foo", "string")])
    func nonMappingFileIsRejected(text: String, type: String) {
        #expect(
            outcome(text).lines.last
                == LaunchResult.verifying(
                    "error unmarshaling JSON: while decoding JSON: json: cannot unmarshal \(type) into Go value of type embed.configYAML"
                ))
    }

    @Test("A missing file and malformed YAML are rejected")
    func missingOrMalformedFileIsRejected() {
        #expect(
            LaunchResult(["--config-file=/x.yml"]).lines.last
                == LaunchResult.verifying("open /x.yml: no such file or directory"))
        for text in ["foo: [\n", "a: b: c\n", "\tfoo: 1\n", "a: 1\na: 2\n", "? {a: *b}", "a: \"\u{1}", "&a a: *a\n"] {
            let failed = outcome(text)
            #expect(failed.code == 1 || failed.notices.contains { $0.contains("unknown key") }, "\(text)")
        }
        #expect(outcome("foo: [\n").lines.last?.contains("error converting YAML to JSON: yaml: ") == true)
    }

    @Test("Deep nesting is rejected, also when it is built from aliases")
    func deepNestingIsRejected() {
        let aliases = (1...100).map { "k\($0): &a\($0) [*a\($0 - 1)]\n" }.joined()
        for text in ["a: " + String(repeating: "[", count: 500_000), "k0: &a0 []\n" + aliases] {
            #expect(outcome(text).lines.last?.contains("nested too deeply") == true)
        }
    }

    @Test("An alias repeats its anchor's value")
    func aliasesAreResolved() {
        let configuration = outcome("name: &n one\ndata-dir: *n\n").configuration
        #expect(configuration.name == "one" && configuration.dataDirectory == "one")
        #expect(outcome("name: !!str 5").configuration.name == "5")
    }

    @Test(arguments: [
        "name: a\nname: b\n", "name: 5\nName: b\n", "name: b\n---\n", "---\nname: b\n...\n", "name: b\n---\nname: a\n",
        "base: &base {name: b}\n<<: *base\n", "name: b\n<<: {name: a}\n", "<<: [{name: b}, {name: a}]\n",
    ])
    func repeatedKeysDocumentsAndMergesAreReadAsByEtcd(text: String) {
        let result = outcome(text)
        #expect(result.configuration.name == "b", "\(result.stderr)")
    }

    @Test func advertisedClientURLsAreRequiredOnlyOutsideTheFile() {
        #expect(outcome("listen-client-urls: http://127.0.0.1:1").code == nil)
        #expect(LaunchResult(["--listen-client-urls=http://127.0.0.1:1"]).code == 1)
    }

    @Test(arguments: ["archive-dir", "archive-command", "initial-restore", "initial-root-password-file"])
    func archiveOrRootPasswordIsNotDroppedWithAWarning(name: String) {
        #expect(outcome("name: a", ["--\(name)=/x"]).stderr.contains("would be ignored"))
        #expect(outcome("\(name.replacing("-", with: "_")): /x").stderr.contains("Check its spelling"))
    }

    @Test func onlyEtcdsDurationsAreNumbersOfNanoseconds() {
        #expect(outcome("scrub-interval: 3600").stderr.contains("such as 90m or 7d"))
        #expect(outcome("scrub-interval: 0").configuration.scrubIntervalNanoseconds == 0)
        #expect(outcome("corrupt-check-time: 3600").configuration.settings.duration("corrupt-check-time") == 3600)
    }

    @Test func tokenThatLooksLikeAnOverflowingFloatIsAString() {
        #expect(outcome("initial-cluster-token: 7e654321").configuration.clusterName == "7e654321")
    }

    @Test func valueThatDoesNotCountCausesWarning() {
        let expected = "W | etcdmain: a value of \"name\" in the config file is ignored, because the key is repeated"
        #expect(outcome("name: a\nname: b\n").notices.contains(expected))
    }

    @Test(arguments: ["8589934592", "8.589934592e+09", "8589934592.0", "8_589_934_592", "0x200000000"])
    func wholeNumberMayBeWrittenAsFloat(text: String) {
        #expect(outcome("quota-backend-bytes: \(text)").configuration.replica.quotaBytes == 8_589_934_592)
    }

    @Test func mergesThatMultiplyAreRejected() {
        let keys = (1...1000).map { "k\($0): 1" }.joined(separator: ", ")
        let text = "a: &a {\(keys)}\n<<: [" + String(repeating: "*a, ", count: 1000) + "]"
        #expect(outcome(text).lines.last?.contains("too many merged keys") == true)
    }

    @Test("Invalid URLs and choices are rejected with etcd's messages")
    func invalidURLsAndChoicesAreRejected() {
        #expect(
            outcome("listen-client-urls: foo").lines.last
                == "unexpected error setting up listen-client-urls: URL scheme must be http, https, unix, or unixs: foo"
        )
        #expect(
            outcome("listen-client-urls: http://127.0.0.1").lines.last
                == "unexpected error setting up listen-client-urls: URL address does not have the form \"host:port\": http://127.0.0.1"
        )
        #expect(
            outcome("initial-cluster-state: foo").lines.last
                == LaunchResult.verifying("unexpected clusterState \"foo\""))
        #expect(outcome("proxy: foo").lines.last == "unexpected error setting up proxyFlag: invalid value")
    }

    @Test("Random and deeply nested files do not crash the parser")
    func hostileFileDoesNotCrash() {
        var generator = SplitMix(state: 20_260_101)
        let tokens = [
            "name", ":", " ", "\n", "[", "]", "{", "}", "&a", "*a", "!!binary", "-", "'", "\"", "|", "0x", "~", "\t",
            "é", "\0", "log-outputs", "%TAG", "<<",
        ]
        for _ in 0..<2000 {
            let text = (0..<Int(generator.next() % 12)).map { _ in tokens[Int(generator.next() % UInt64(tokens.count))]
            }.joined()
            let code = outcome(text).code
            #expect(code == nil || code == 1, "\(text)")
        }
        for bracket in ["[", "{a: ", "- "] {
            #expect(outcome("foo: \n " + String(repeating: bracket, count: 20_000)).code != 2)
        }
    }
}

/// A small seeded generator, so that a failure is reproducible.
struct SplitMix {
    var state: UInt64

    mutating func next() -> UInt64 {
        state &+= 0x9e37_79b9_7f4a_7c15
        var mixed = (state ^ (state >> 30)) &* 0xbf58_476d_1ce4_e5b9
        mixed = (mixed ^ (mixed >> 27)) &* 0x94d0_49bb_1331_11eb
        return mixed ^ (mixed >> 31)
    }
}
