import Foundation
import TestSupport
import Testing

/// All scenarios share one control plane, and their deletions overlap, so each undelete must also tell its own from the
/// others.
@Suite(
    "Undelete under Kubernetes' controllers", .blocking, .serialized,
    .enabled(
        if: ControlPlane.isAvailable, "needs kube-apiserver and kubectl, which tools/setup installs with micromamba"))
struct KubernetesUndeleteTests {
    @Test func deletedObjectsReturnAndStayOnEtclite() throws {
        let store = try RevertFixture()
        try UndeleteRehearsal(in: store.testDir, port: store.server.port).run()
        withExtendedLifetime(store) {}
    }

    @Test(.enabled(if: Program.isInstalled("etcd"), "needs etcd"))
    func deletedObjectsReturnAndStayOnARecordedEtcd() throws {
        let testDir = try TestDirectory()
        let etcd = try ManualMember("etcd", in: testDir)
        let metricsPort = try Ports.free()
        try etcd.spawn(bootstrapFlags: ["--initial-cluster", "etcd=\(etcd.peerURL)"], program: "etcd")
        try #require(eventually { (try? V3JSONClient(port: etcd.port).range("/")) != nil }, "\(etcd.log)")
        let flags = ["--data-dir", testDir("recording"), "--listen-metrics-urls", "http://127.0.0.1:\(metricsPort)"]
        let recorder = try Child(
            Program.offlineTool, ["record", "--endpoints", etcd.clientURL] + flags, output: testDir("recorder.log"))
        try UndeleteRehearsal(in: testDir, port: etcd.port, source: testDir("recording")).run { revision in
            func recorded() -> Double {
                (try? MetricsPage(port: metricsPort))?.values["etclite_recorder_revision"] ?? 0
            }
            try #require(eventually(within: 90) { recorded() >= Double(revision) }, "\(recorder.text)")
        }
        withExtendedLifetime(etcd) {}
    }
}

private final class UndeleteRehearsal {
    private static let resources = """
        namespaces,crds,configmaps,secrets,serviceaccounts,services,endpoints,limitranges,resourcequotas,networkpolicies,ingresses,pdb,\
        roles,rolebindings,deployments,replicasets,pods,statefulsets,daemonsets,controllerrevisions,pvc,jobs,cronjobs,caches,databases
        """
    private static let databaseCount = Soak.count(15, soak: 150)
    private static let policies = ["background", "foreground", "orphan"]
    private static let namespaces = ["shop", "held", "vault"]

    private let testDir: TestDirectory
    private let kubernetes: ControlPlane
    private let store: V3JSONClient
    private let source: String?
    private let environment: [String: String]

    init(in testDir: TestDirectory, port: UInt16, source: String? = nil) throws {
        self.testDir = testDir
        self.source = source
        store = V3JSONClient(port: port)
        environment = [
            "ETCDCTL_ENDPOINTS": "127.0.0.1:\(port)", "ETCDCTL_COMMAND_TIMEOUT": "60s", "TMPDIR": testDir("."),
        ]
        try Runbook("encrypt-kubernetes-secrets", in: testDir).run("1.", ["ENCRYPTION": testDir("encryption.yaml")])
        kubernetes = try ControlPlane(
            in: testDir, store: [port], flags: ["--encryption-provider-config=" + testDir("encryption.yaml")],
            startsControllers: false)
    }

    /// - Parameter awaitRecorded: Returns once the source has a revision.
    func run(awaitRecorded: (Int64) throws -> Void = { _ in }) throws {
        try populate()
        var expected = try objects()
        #expect(Set(expected.keys.filter { $0.contains(" shop/") }.map { $0.split(separator: " ")[0] }).count >= 15)
        let ciphertext = try storedSecret()
        try #require(ciphertext.starts(with: "k8s:enc:".utf8))

        try deleteEverything()
        for name in ["ConfigMap shop/obsolete", "RoleBinding other/reader"] {
            try #require(expected.removeValue(forKey: name) != nil)
        }
        let bystanders = "get -n other configmaps,services,roles,serviceaccounts,caches -o yaml"
        let untouched = try kubectl(bystanders)
        let revision = try store.range("/none").revision
        try awaitRecorded(revision)
        try #require(try store.call("kv/compaction", ["revision": revision, "physical": true]) != nil)

        try undeleteEverything()
        try awaitGarbageCollector()
        var differences: [String] = []
        let isSettled = try eventually(within: 60, pause: ControlPlane.pollSeconds) {
            let found = try objects()
            differences = Set(found.keys).union(expected.keys).sorted().filter { found[$0] != expected[$0] }
                .map { "\($0): \(expected[$0] ?? "absent") became \(found[$0] ?? "absent")" }
            return differences.isEmpty
        }
        #expect(isSettled, "\(differences.count) differ: \(differences.prefix(5).joined(separator: "\n"))")
        #expect(try kubectl(bystanders) == untouched)
        #expect(try storedSecret() == ciphertext)
        #expect(try count("ipaddresses/") == count("services/specs/"))
        // Slices may be replaced, so they are only counted.
        try wait { try count("endpointslices/shop/") == 1 }
        try kubectl("create -n held configmap accepted")
    }

    private func populate() throws {
        try create(
            ["Database", "Cache"].map { kind in
                """
                {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: \(kind.lowercased())s.example.com},
                 spec: {group: example.com, scope: Namespaced, names: {kind: \(kind), plural: \(kind.lowercased())s}, versions: [{name: v1,
                 served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]}}
                """
            }
                + (Self.namespaces + ["other", "pg", "apps"]).map {
                    "{apiVersion: v1, kind: Namespace, metadata: {name: \($0)}}"
                })
        try wait { try kubernetes.kubectl("get", "databases,caches").succeeded }
        // A garbage collector that starts now knows the CRDs at once.
        try kubernetes.startControllers(flags: ["--leader-elect=false", "--kube-api-qps=200", "--kube-api-burst=200"])
        try wait { try count("serviceaccounts/") >= 10 }
        for namespace in Self.namespaces + ["other"] {
            try kubectl(
                "create --validate=false -n \(namespace) -f",
                Repository.root + "/Tests/EndToEndTests/Clients/kubernetes-shop.yaml")
        }
        for policy in Self.policies { try kubectl("create -n apps deployment \(policy) --image=nginx --replicas=3") }
        try create([
            "{apiVersion: v1, kind: ConfigMap, metadata: {name: obsolete, namespace: shop}}",
            "{apiVersion: v1, kind: ConfigMap, metadata: {name: anchor, namespace: held, finalizers: [example.com/hold]}}",
            "{apiVersion: v1, kind: Secret, metadata: {name: login, namespace: vault}, stringData: {password: hunter2}}",
        ])
        // Without a kubelet, this rollout stalls at three old Pods and a new one.
        try kubectl("create -n vault deployment rollout --image=old --replicas=3")
        try wait { try count("pods/vault/rollout") == 3 }
        try kubectl("set image -n vault deployment/rollout old=new")
        // No controller adopts this one, so undelete must add its owner reference.
        try wait { try count("replicasets/shop/") == 1 }
        let owner = try kubectl(
            "get -n shop replicasets -o", "jsonpath=name: {.items[0].metadata.name}, uid: {.items[0].metadata.uid}")
        let owners = "ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, \(owner)}]"
        try create(["{apiVersion: v1, kind: ConfigMap, metadata: {name: nested, namespace: shop, \(owners)}}"])
        try createDatabases((0..<Self.databaseCount).map { "db\($0)" })
        try wait {
            try count("pods/") == 5 * 4 + 3 * 3 && count("controllerrevisions/") == 4 * 2
                && count("endpointslices/shop/") == 1
        }
        try awaitGarbageCollector()
    }

    private func deleteEverything() throws {
        try kubectl("delete -n shop configmap obsolete")
        try kubectl("delete --wait=false namespace " + Self.namespaces.joined(separator: " "))
        try kubectl("delete -n other rolebinding reader")
        for policy in Self.policies {
            try kubectl("delete --wait=false -n apps deployment \(policy) --cascade=\(policy)")
        }
        try kubectl("delete --wait=false crd databases.example.com")
        let gone = [
            "namespaces/shop", "namespaces/vault", "configmaps/pg/db", "deployments/apps/", "pods/apps/background",
            "pods/apps/foreground",
            "apiextensions.k8s.io/customresourcedefinitions/databases",
        ]
        for prefix in gone { try wait { try count(prefix) == 0 } }
        try wait { try kubectl("get namespace held -o json").contains("example.com/hold in 1 resource") }
    }

    private func undeleteEverything() throws {
        let listed = try ["pg", "other", "apps", "held"].map { try kube("deleted --since 1h -n \($0)") }.joined()
        let lines = [
            "deleted  crd databases.example.com  with \(130 + 2 * Self.databaseCount) configmaps, \(Self.databaseCount) databases.example.com",
            "deleted  rolebindings reader -n other",
            "background -n apps  with 3 pods, 1 replicasets", "foreground -n apps  with 3 pods, 1 replicasets",
            "orphan -n apps  with 1 orphaned",
        ]
        for line in lines { #expect(listed.contains(line + "\n"), "\(listed)") }
        #expect(listed.contains("terminating  namespaces held  with"), "\(listed)")
        #expect(try kube("deleted --since 1h -n held -w json").contains(#""ipaddresses":1"#))

        try kube("undelete crd databases.example.com --yes --wait 1s")
        #expect(try count("namespaces/shop") + count("deployments/apps/") == 0)
        let runbook = try Runbook("deleted-by-mistake", in: testDir)
        runbook.variables.merge(environment) { $1 }
        try runbook.run(
            source == nil ? "Kubernetes objects" : "Kubernetes on etcd",
            ["SELECTION": "namespace shop --wait 10s", "SOURCE": source ?? ""])
        #expect(
            try kube("undelete namespace vault --yes --wait 1s").contains("login -n vault  WARNING: encrypted at rest"))

        // The first run is killed after it has rescued the namespace, and before it has written the contents.
        let interrupted = try start("undelete namespace held --yes", failpoint: "undelete.after-stage")
        try #require(interrupted.wait(seconds: 180) == .signal(SIGKILL), "\(interrupted.text)")
        try #require(try count("deployments/held/") == 0)
        #expect(try kube("undelete namespace held --yes --wait 5s").contains("rescue    configmaps anchor"))
        for policy in Self.policies { try kube("undelete deployment \(policy) -n apps --yes --wait 1s") }
    }

    /// Returns once the garbage collector watches the custom resources, and has worked off what it had queued before.
    private func awaitGarbageCollector() throws {
        try createDatabases(["probe"])
        try kubectl("delete --wait=false --cascade=foreground -n pg database probe")
        try wait { try count("configmaps/pg/probe") + count("example.com/databases/pg/probe") == 0 }
    }

    /// Each one owns two ConfigMaps, but `db0` more than fit in a transaction.
    private func createDatabases(_ names: [String]) throws {
        let type = "apiVersion: example.com/v1, kind: Database"
        let uids = try create(names.map { "{\(type), metadata: {name: \($0), namespace: pg}}" })
        try create(
            zip(names, uids).flatMap { name, uid in
                let owners = "ownerReferences: [{\(type), name: \(name), uid: \(uid)}]"
                return (0..<(name == "db0" ? 132 : 2)).map {
                    "{apiVersion: v1, kind: ConfigMap, metadata: {name: \(name)-\($0), namespace: pg, \(owners)}}"
                }
            })
    }

    /// The objects by kind and name, each with all but the fields that its controller rewrites. Those that controllers
    /// make again are only counted.
    private func objects() throws -> [String: String] {
        let text = try kubectl("get -A -o json " + Self.resources).split(separator: "\n").filter {
            !$0.hasPrefix("Warning:")
        }
        .joined()
        let list = try JSONSerialization.jsonObject(with: Data(text.utf8)) as? [String: Any]
        var objects: [String: String] = [:]
        for var item in try #require(list?["items"] as? [[String: Any]]) {
            var metadata = try #require(item["metadata"] as? [String: Any])
            let kind = item["kind"] as? String ?? ""
            let name = metadata["name"] as? String ?? ""
            if ["Pod", "Endpoints"].contains(kind) || ["kube-root-ca.crt", "default"].contains(name) {
                objects["\(kind) \(metadata["namespace"] ?? "")/\(metadata["generateName"] ?? name)", default: ""] +=
                    "one "
                continue
            }
            metadata["resourceVersion"] = nil
            item["metadata"] = metadata
            item["status"] = nil
            objects["\(item["kind"] ?? "") \(metadata["namespace"] ?? "")/\(metadata["name"] ?? "")"] = String(
                decoding: try JSONSerialization.data(withJSONObject: item, options: .sortedKeys), as: UTF8.self)
        }
        return objects
    }

    private func storedSecret() throws -> Data {
        let found =
            try store.call("kv/range", ["key": V3JSONClient.base64("/registry/secrets/vault/login")])?["kvs"]
            as? [[String: String]]
        return Data(base64Encoded: found?.first?["value"] ?? "") ?? Data()
    }

    private func count(_ prefix: String) throws -> Int {
        let start = V3JSONClient.base64("/registry/" + prefix)
        let end = V3JSONClient.base64("/registry/\(prefix)~")
        let response = try #require(try store.call("kv/range", ["key": start, "range_end": end, "count_only": true]))
        return Int(response["count"] as? String ?? "0") ?? 0
    }

    private func wait(line: Int = #line, until condition: () throws -> Bool) throws {
        guard try eventually(within: 180, pause: ControlPlane.pollSeconds, condition) else {
            throw Failure("timeout in line \(line): \(kubernetes.log)")
        }
    }

    /// Returns the UIDs.
    @discardableResult
    private func create(_ objects: [String]) throws -> [Substring] {
        try Files.write(Array(objects.map { "---\n\($0)\n" }.joined().utf8), to: testDir("objects.yaml"))
        return try kubectl("create --validate=false -o jsonpath={.metadata.uid}, -f", testDir("objects.yaml")).split(
            separator: ",")
    }

    @discardableResult
    private func kubectl(_ line: String, _ more: String...) throws -> String {
        let run = try kubernetes.kubectl(line.split(separator: " ").map(String.init) + more)
        guard run.succeeded else { throw Failure("kubectl \(line): \(run.text.suffix(2000))\n\(kubernetes.log)") }
        return run.text
    }

    private func start(_ line: String, failpoint: String = "") throws -> Child {
        let words = ["kube"] + line.split(separator: " ").map(String.init) + (source.map { ["--source", $0] } ?? [])
        return try Child(
            Program.client, words, environment: environment.merging(["ETCLITE_FAILPOINT": failpoint]) { $1 },
            output: testDir("kube.log"))
    }

    @discardableResult
    private func kube(_ line: String) throws -> String {
        let child = try start(line)
        guard child.wait(seconds: 180) == .exit(0) else { throw Failure("kube \(line): \(child.text.suffix(5000))") }
        return child.text
    }
}
