import Foundation
import Testing

@Suite(
    "kubeadm", .blocking,
    .enabled(
        if: KubeadmNode.isAvailable && Program.isEtcd34("etcd") && Program.isInstalled("etcdctl"),
        "needs kubeadm, kube-apiserver, kubectl, etcd 3.4 and etcdctl, which tools/setup installs"))
struct KubeadmTests {
    @Test("A control plane with mutual TLS moves from etcd to etclite and back, and its objects keep their UIDs and versions")
    func controlPlaneMigratesAndReturns() throws {
        let testDir = try TestDirectory()
        let node = try KubeadmNode(in: testDir)
        try #require(node.storeFlags.contains("--client-cert-auth=true"))
        // etcd 3.4 lacks these two flags of 3.6.
        let oldFlags = node.storeFlags.filter { !$0.hasPrefix("--feature-gates") && !$0.hasPrefix("--watch-progress") }
        func objects() throws -> String { try node.kubectl("get -n shop configmaps,secrets,deployments,services -o json") }

        try node.startStore("etcd", oldFlags, probe: "/health")
        try node.startServer()
        try node.kubectl("create namespace shop")
        try node.kubectl("create -n shop configmap prices --from-literal=a=1")
        try node.kubectl("create -n shop secret generic token --from-literal=a=2")
        try node.kubectl("create -n shop deployment web --image=nginx")
        try node.kubectl("create -n shop service clusterip web --tcp=80")
        let original = try objects()
        try #require(original.components(separatedBy: "\"uid\"").count == 5 && original.contains("\"resourceVersion\""))

        // The API server keeps running, as it does when the static pod of etcd is replaced.
        try node.stopStore()
        try node.startStore(Program.server, node.storeFlags + ["--import-etcd"], probe: "/readyz")
        #expect(eventually(within: 180) { (try? node.kubectl("label --overwrite namespace shop store=etclite")) != nil })
        #expect(try objects() == original)
        // A new process has no watch cache, and reads every object from the store.
        node.killServer()
        try node.startServer()
        #expect(try objects() == original)
        try node.kubectl("label -n shop configmap prices changed=true")
        try node.kubectl("delete -n shop secret token")
        try node.kubectl("create -n shop configmap later --from-literal=a=3")
        let changed = try objects()

        node.killServer()
        try node.stopStore()
        let export = try Program.etcliteutl("export", node.dataDirectory, testDir("saved.db"))
        try #require(export.succeeded, "\(export.text)")
        try FileManager.default.moveItem(atPath: node.dataDirectory, toPath: testDir("etclite"))
        let restore = try Run(
            "etcdctl",
            [
                "snapshot", "restore", testDir("saved.db"), "--data-dir", node.dataDirectory, "--name", "node",
                "--initial-cluster",
                "node=\(node.peerURL)", "--initial-advertise-peer-urls", node.peerURL,
            ], environment: ["ETCDCTL_API": "3"])
        try #require(restore.succeeded, "\(restore.text)")
        try node.startStore("etcd", oldFlags, probe: "/health")
        try node.startServer()
        #expect(try objects() == changed && changed != original)
        try node.kubectl("label -n shop configmap later store=etcd")
    }
}
