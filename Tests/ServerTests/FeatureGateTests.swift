import Testing

@testable import Server

@Suite("Feature gates and the experimental- prefix")
struct FeatureGateTests {
    private func file(_ text: String) -> LaunchResult {
        LaunchResult(["--config-file=c"], hostEnvironment: .memory(files: ["c": text]))
    }

    @Test(arguments: ["watch-progress-notify-interval", "experimental-watch-progress-notify-interval"])
    func bothNamesWorkAsFlagVariableAndKey(name: String) {
        let variable = "ETCD_" + name.uppercased().replacing("-", with: "_")
        for result in [
            LaunchResult(["--\(name)=2s"]), LaunchResult([], environment: [variable: "2s"]), file("\(name): 2e9"),
        ] {
            #expect(result.configuration.replica.watchProgressNanoseconds == 2_000_000_000)
            #expect(!result.notices.contains { $0.hasPrefix("W") && $0.lowercased().contains("progress") })
        }
    }

    @Test func differentValuesUnderBothNamesAreRejected() {
        let variables = LaunchResult(
            [], environment: ["ETCD_MAX_LEARNERS": "2", "ETCD_EXPERIMENTAL_MAX_LEARNERS": "3"])
        #expect(variables.stderr.contains("have different values"))
        #expect(file("max-learners: 2\nexperimental-max-learners: 3").stderr.contains("sets max-learners twice"))
    }

    @Test(arguments: [
        ("Other=true", "unrecognized feature gate: Other"),
        ("LeaseCheckpoint", "missing bool value for LeaseCheckpoint"),
        (
            "LeaseCheckpoint=on",
            "invalid value of LeaseCheckpoint=on, err: strconv.ParseBool: parsing \"on\": invalid syntax"
        ),
    ])
    func invalidGateIsRejectedWithEtcdMessage(text: String, message: String) {
        let flag = LaunchResult(["--feature-gates=\(text)"])
        #expect(flag.code == 2 && flag.lines.first == "invalid value \"\(text)\" for flag -feature-gates: \(message)")
        #expect(file("feature-gates: \(text)").lines.last == LaunchResult.verifying(message))
        #expect(LaunchResult([], environment: ["ETCD_FEATURE_GATES": text]).code == 1)
    }

    @Test func repeatedGatesAddUpAndNamedOnesOverrideAllAlpha() {
        let repeated = LaunchResult([
            "--feature-gates=InitialCorruptCheck=true,", "--feature-gates= LeaseCheckpoint = true",
        ])
        #expect(repeated.configuration.replica.checksStateAtStart && repeated.configuration.replica.checkpointsLeases)
        let all = LaunchResult(["--feature-gates=InitialCorruptCheck=false,AllAlpha=true"]).configuration
        #expect(!all.replica.checksStateAtStart && all.replica.checkpointsLeases)
    }

    @Test func gateThatContradictsItsFlagIsRejected() {
        let flag = "--experimental-initial-corrupt-check"
        #expect(LaunchResult([flag, "--feature-gates=InitialCorruptCheck=false"]).stderr.contains("contradicts"))
        #expect(
            LaunchResult([flag, "--feature-gates=InitialCorruptCheck=true"]).configuration.replica.checksStateAtStart)
    }

    @Test func onlyGatesWithoutEffectCauseWarning() {
        let notices = LaunchResult(["--feature-gates=LeaseCheckpoint=true,FastLeaseKeepAlive=true,PriorityRequest=true"]
        ).notices
        let expected = "W | etcdmain: --feature-gates: PriorityRequest=true has no effect in this version of etclite"
        #expect(notices.filter { $0.contains("no effect") } == [expected])
    }

    @Test func localAddressIsFirstAdvertisedOneThatIsNotLoopback() {
        let urls = "--initial-advertise-peer-urls=http://127.0.0.1:1,http://192.0.2.1:1,http://node:1"
        let limits = LaunchResult([urls, "--feature-gates=SetMemberLocalAddr=true"]).configuration.peerLimits
        #expect(limits.localAddress?.ipAddress == "192.0.2.1")
        #expect(LaunchResult([urls]).configuration.peerLimits.localAddress == nil)
    }
}
