import Foundation
import TestSupport
import Testing

@Suite(
    "Undoing whole accidents", .blocking,
    .enabled(
        if: ControlPlane.isAvailable && ControlPlane.hasHelm,
        "needs Kubernetes and Helm, which tools/setup installs with micromamba"))
struct KubernetesAccidentTests {
    /// `tools/release` runs them all.
    private let scenarios =
        ["helm:finished", "namespace:stopping"]
        + (Soak.isEnabled
            ? ["files:begun", "helm:begun", "files:finished", "namespace:begun", "namespace:finished"] : [])

    @Test func oneCommandMakesTheWorkloadsRunAgain() throws {
        let store = try RevertFixture()
        let kubernetes = try ControlPlane(in: store.testDir, store: [store.server.port], startsControllers: false)
        // The stand-in for the kubelet sends no heartbeats.
        try kubernetes.startControllers(flags: ["--leader-elect=false", "--controllers=*,-nodelifecycle"])
        var environment = kubernetes.runbookVariables
        let programs = URL(fileURLWithPath: Program.client).deletingLastPathComponent().path
        environment["PATH"] = [programs, environment["PATH"], ProcessInfo.processInfo.environment["PATH"]].compactMap {
            $0
        }
        .joined(separator: ":")
        environment["ETCDCTL_ENDPOINTS"] = "127.0.0.1:\(store.server.port)"
        environment["ETCDCTL_COMMAND_TIMEOUT"] = "60s"
        environment["TMPDIR"] = store.testDir(".")
        environment["HOME"] = store.testDir(".")
        let script = Repository.endToEndTests + "/Clients/kubernetes_accidents.py"
        let run = try Run("python3", [script] + scenarios, environment: environment, seconds: 1000)
        #expect(run.succeeded, "\(run.text.suffix(5000))")
        withExtendedLifetime((store, kubernetes)) {}
    }
}
