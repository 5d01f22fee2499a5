import Foundation
import TestSupport
import Testing

/// Runs the real kube-apiserver, which `V3ClientLibraryTests` only simulates.
@Suite(
    "Kubernetes", .blocking,
    .enabled(
        if: ControlPlane.isAvailable, "needs kube-apiserver and kubectl, which tools/setup installs with micromamba"))
struct KubernetesTests {
    @Test(
        "The API server and controllers run on etclite, and survive a kill of the leader",
        arguments: (Soak.isEnabled ? [["m"]] : []) + [["a", "b", "c"]])
    func controlPlaneRunsAndSurvivesLeaderKill(on members: [String]) throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(members, in: testDir)
        try cluster.start()
        let kubernetes = try ControlPlane(in: testDir, store: cluster.ports)

        // The controllers use watches, and a lease for leader election.
        let deployed = try kubernetes.kubectl("create", "deployment", "web", "--image=nginx", "--replicas=3")
        #expect(deployed.succeeded, "\(deployed.text)")
        #expect(
            try eventually(within: 180, pause: ControlPlane.pollSeconds) { try kubernetes.names("pods").count == 3 },
            "\(kubernetes.log)")

        let watch = try kubernetes.watch("configmaps")
        defer { watch.kill() }
        // Create objects until the first event shows that the watch has started.
        var created = 0
        func seen() -> [Substring] { watch.text.split(separator: "\n").filter { $0.hasPrefix("configmap/c") } }
        #expect(
            try eventually(within: 90) {
                try kubernetes.create("ConfigMap", ["c\(created)"])
                created += 1
                return !seen().isEmpty
            })
        let before = seen().count
        try kubernetes.create("ConfigMap", (created..<created + 100).map { "c\($0)" })
        let leader = try cluster.leader()
        leader.kill()
        try leader.start()
        // A write that was in flight during the kill is not resent, so retry here.
        var tries = 0
        #expect(
            try eventually(within: 180, pause: ControlPlane.pollSeconds) {
                tries += 1
                return try kubernetes.kubectl("label", "--overwrite", "namespace", "default", "tries=\(tries)")
                    .succeeded
            }, "\(kubernetes.log)")
        try kubernetes.create("ConfigMap", (created + 100..<created + 200).map { "c\($0)" })
        #expect(
            eventually(within: 90) { seen().count >= before + 200 },
            "\(seen().count) of \(before + 200): \(kubernetes.log)")
        #expect(Set(seen()).count == seen().count, "an event was delivered twice")

        // A paginated list reads one revision, and an update with a stale resource version is rejected.
        #expect(
            try kubernetes.names("configmaps", "--chunk-size=17").filter { $0.hasPrefix("configmap/c") }.count
                == created + 200)
        let stale = #"{"metadata":{"resourceVersion":"1"},"data":{"name":"late"}}"#
        #expect(
            try kubernetes.kubectl("patch", "configmap", "c0", "-p", stale).text.contains(
                "the object has been modified"))

        // Deleting the deployment garbage-collects its replica sets and pods.
        #expect(try kubernetes.kubectl("delete", "deployment", "web").succeeded)
        #expect(
            try eventually(within: 180, pause: ControlPlane.pollSeconds) {
                try kubernetes.names("pods,replicasets").isEmpty
            },
            "\(kubernetes.log)")

        try leader.stop()
        #expect(try SQLViewTests.checkViews(of: leader.directory, in: testDir).contains("history v3_keys v3_revisions"))
    }
}
