import Foundation
import Testing

@Suite("Kubernetes objects in kube get, kube history and revert", .blocking)
struct PastObjectTests {
    private let terminating = #","deletionTimestamp":"2026-01-01T00:00:00Z""#

    private func object(_ kind: String, _ name: String, metadata: String = "", _ rest: String = "") -> String {
        #"{"apiVersion":"v1","kind":"\#(kind)","metadata":{"name":"\#(name)","uid":"uid-\#(name)"\#(metadata)}\#(rest)}"#
    }

    private func kube(_ store: RevertFixture, _ line: String, _ more: [String] = []) throws -> Run {
        let connection = ["--endpoints", "127.0.0.1:\(store.server.port)", "--command-timeout", "60s"]
        return try Run(Program.client, connection + ["kube"] + line.components(separatedBy: " ") + more)
    }

    @Test func getAndHistoryShowThePastFromEverySource() throws {
        let files = try TestDirectory()
        let store = try RevertFixture(flags: ["--archive-dir", files("archive"), "--archive-interval", "1s"])
        let key = "/registry/deployments/shop/web"
        func web(_ replicas: Int) -> String {
            object("Deployment", "web", #","spec":{"replicas":\#(replicas)},"status":{"ready":1}"#)
        }
        func manifest(_ replicas: Int) -> String {
            "apiVersion: v1\nkind: Deployment\nmetadata:\n  name: web\nspec:\n  replicas: \(replicas)\n"
        }
        try store.put([key: web(2), "/registry/namespaces/shop": object("Namespace", "shop")])
        try store.ctl("snapshot", "save", files("backup"))
        try store.put([key: web(5)])
        let last = try store.index()
        try store.delete(key)
        try store.ctl("compaction", "4")
        try store.v2.awaitArchived()
        for source in [[], ["--source", store.server.directory], ["--source", files("archive")]] {
            if !source.isEmpty, source[1] == files("archive") { try store.server.stop() }
            #expect(try kube(store, "get deployment web -n shop --at @2 -o yaml", source).text.hasSuffix(manifest(2)))
            #expect(try kube(store, "get ns shop --at @3 -o json --full", source).text.contains(#""uid": "uid-shop""#))
            #expect(try kube(store, "get deployment web -n shop", source).text.hasSuffix(manifest(5)))
            let gone = try kube(store, "get deployment web -n shop --at @4", source)
            #expect(gone.termination == .exit(1) && gone.text.contains("kube history"), "\(gone.text)")
            let history = try kube(store, "history deploy/web -n shop", source).text
            #expect(history.contains("~ spec.replicas: 2 -> 5") && history.contains("--at \(last)"), "\(history)")
            #expect(try kube(store, "history deployment typo -n shop", source).termination == .exit(1))
        }
        let backup = ["--source", files("backup")]
        #expect(try kube(store, "get deployment web -n shop", backup).text.hasSuffix(manifest(2)))
        #expect(
            try kube(store, "history deployment web -n shop", backup).text.contains("a backup, which has no history"))
    }

    @Test func customKindIsResolvedByADeletedCRDAndAnAmbiguousOneIsRejected() throws {
        let store = try RevertFixture()
        let crds = "/registry/apiextensions.k8s.io/customresourcedefinitions/"
        for (group, short) in [("a.io", "db"), ("b.io", "other")] {
            let names = #"{"plural":"databases","kind":"Database","shortNames":["\#(short)"]}"#
            let spec = #","spec":{"group":"\#(group)","scope":"Namespaced","names":\#(names)}"#
            try store.put([crds + "databases." + group: object("CustomResourceDefinition", "databases." + group, spec)])
        }
        try store.put(["/registry/a.io/databases/default/main": object("Database", "main")])
        try store.delete(crds + "databases.a.io")
        for name in ["db main", "Database.a.io/main", "databases.a.io main", "crd databases.a.io -n ignored"] {
            #expect(try kube(store, "get --at @4 " + name).succeeded, "\(name)")
        }
        #expect(try kube(store, "history database main").text.contains("name one of databases.a.io, databases.b.io"))
    }

    @Test(.enabled(if: ControlPlane.isAvailable, "needs kube-apiserver"))
    func revertAndKubectlApplyThePastOfChangedAndOfDeletedObjects() throws {
        let store = try RevertFixture()
        let kubernetes = try ControlPlane(in: store.testDir, store: [store.server.port])
        @discardableResult func kubectl(_ line: String) throws -> String {
            let run = try kubernetes.kubectl(line.components(separatedBy: " "))
            guard run.succeeded else { throw Failure("kubectl \(line): \(run.text)") }
            return run.text
        }
        try kubectl("create namespace shop")
        for line in [
            "deployment a --image=old", "job a --image=old", "service clusterip a --tcp=80",
            "secret generic a --from-literal=k=v",
        ] {
            try kubectl("create -n shop " + line)
        }
        func contents() throws -> String {
            try kubectl("get -n shop deploy/a job/a svc/a secret/a -o jsonpath={..image}{..clusterIP}{..data}")
        }
        let index = try store.index()
        let before = try contents()
        try kubectl("set image -n shop deploy/a old=new")
        #expect(try kube(store, "history deployment a -n shop").text.contains("image: old -> new"))
        let revert =
            "\(Program.client) --endpoints 127.0.0.1:\(store.server.port) --command-timeout 60s kube revert --since \(index) -n shop --wait 0s "
        for form in ["--yes", "--script | sh"] {
            let run = try Run(
                "/bin/sh", ["-c", "PATH=$PATH:/bin; " + revert + form], environment: kubernetes.runbookVariables,
                seconds: 120)
            #expect(try contents() == before && run.succeeded, "\(run.text)")
            let managers = try kubectl("get -n shop deploy/a --show-managed-fields -o jsonpath={..manager}").split(
                separator: " ")
            // The controller has the status, once it has started.
            #expect(managers.filter { $0 != "kube-controller-manager" } == ["kubectl-create"])
            try kubectl("set image -n shop deploy/a old=new")
        }
        // A revert that only removes a field is recognised too, so a later window does not bring the bad value back.
        let clean = try store.index()
        try kubectl("set env -n shop deploy/a MODE=bad")
        let between = Date().ISO8601Format(.init(includingFractionalSeconds: true))
        for since in [clean, between] {
            let arguments = [
                "--endpoints", "127.0.0.1:\(store.server.port)", "--command-timeout", "60s", "kube", "revert",
            ]
            let run = try Run(
                Program.client,
                arguments + ["--since", since, "-n", "shop", "--wait", "0s", "--yes", "deployment", "a"],
                environment: kubernetes.runbookVariables, seconds: 120)
            #expect(since == clean ? run.succeeded : run.text.contains("an earlier revert"), "\(run.text)")
            let stored = try kubectl("get -n shop deploy/a --show-managed-fields -o json")
            #expect(!stored.contains("MODE") && !stored.contains("etclite-revert"), "\(stored)")
        }
        let manifests = try ["deploy", "job", "svc", "secret"].map {
            try kube(store, "get \($0) a -n shop --show-secrets --at \(index)").text
        }
        try Files.write(Array(manifests.joined(separator: "---\n").utf8), to: store.testDir("past.yaml"))
        for isDeleted in [false, true] {
            if isDeleted { try kubectl("delete -f " + store.testDir("past.yaml")) }
            try kubectl("apply -f " + store.testDir("past.yaml"))
            #expect(try contents() == before)
        }
    }

    @Test func jsonHidesTheSecretDataThatTheTextHides() throws {
        let store = try RevertFixture()
        let key = "/registry/secrets/default/db"
        try store.put([key: object("Secret", "db", #","data":{"password":"bmV3bmV3"}"#)])
        var outputs = [
            try store.ctl("history", key, "-w", "json"), try store.ctl("diff", "--from", "@1", "-w", "json"),
        ]
        for words in [["history", key], ["diff", "--from", "@1"], ["log"], ["ls", "--v3"], ["get", key, "--v3"]] {
            outputs.append(
                try Run(Program.offlineTool, [words[0], store.server.directory, "--json"] + words[1...]).text)
        }
        for text in outputs { #expect(text.contains(#""hidden""#) && !text.contains("bmV3bmV3"), "\(text)") }
    }

    @Test func secretDataIsHiddenUnlessAskedFor() throws {
        let store = try RevertFixture()
        for value in ["b2xkb2xk", "bmV3bmV3"] {
            try store.put(["/k3s/secrets/default/db": object("Secret", "db", #","data":{"password":"\#(value)"}"#)])
        }
        for command in ["get", "get -o json", "history", "history -o json"] {
            let line = command + " secret db --etcd-prefix /k3s"
            let hidden = try kube(store, line)
            #expect(
                hidden.succeeded && hidden.text.contains("password") && !hidden.text.contains("bmV3bmV3"),
                "\(hidden.text)")
            #expect(try kube(store, line + " --show-secrets").text.contains("bmV3bmV3"))
        }
        try store.put(["/registry/secrets/default/db": "k8s:enc:aescbc:v1:key1:bytes"])
        let encrypted = try kube(store, "get secret db")
        #expect(encrypted.termination == .exit(1) && encrypted.text.contains("encrypted at rest"), "\(encrypted.text)")
    }

    @Test func revertWritesOwnersFirstAndWarnsOfADeletionTimestamp() throws {
        let store = try RevertFixture(flags: ["--max-txn-ops", "1"])
        let ordered = [
            ("/registry/namespaces/shop", object("Namespace", "shop", metadata: terminating)),
            ("/registry/zoo.example.com/databases/shop/db", object("Database", "db")),
            (
                "/registry/configmaps/shop/b",
                object("ConfigMap", "b", metadata: #","ownerReferences":[{"uid":"uid-db"}]"#)
            ),
            ("/registry/configmaps/shop/a", "k8s:enc:aescbc:v1:key1:bytes"),
        ]
        try store.put(Dictionary(uniqueKeysWithValues: ordered), batch: 1)
        let to = try store.index()
        try store.ctl("del", "--prefix", "/registry/")
        let deleted = try store.index()
        let warning = "/registry/namespaces/shop will have a deletionTimestamp"
        #expect(try store.revert("/registry/", "--to", to, "--yes").text.contains(warning))
        #expect(
            try store.inspect("history", "/", "--prefix", "--since", deleted).objects.map { $0["key"] as? String }
                == ordered.map(\.0))
        try store.delete(ordered[2].0)
        #expect(try store.revert("/registry/configmaps/", "--to", to, "--dry-run").text.contains(warning))
        try store.put([ordered[0].0: object("Namespace", "shop")])
        #expect(
            try store.revert("/registry/configmaps/", "--to", to, "--dry-run").text.contains("whose owner was deleted"))
    }

    @Test func kubeRevertSuggestsNoRetryAfterAConflict() throws {
        let store = try RevertFixture()
        for value in 1...3 {
            try store.put(["/registry/configmaps/n/c": object("ConfigMap", "c", #","data":\#(value)"#)])
        }
        let run = try kube(store, "revert --since @2 --until @3 --yes")
        #expect(run.termination == .exit(1) && run.text.hasSuffix("see `etclitectl kube history`\n"), "\(run.text)")
    }

    @Test func kubeRevertLeavesAnObjectUntilThePrunedOneThatItNamedIsBack() throws {
        let store = try RevertFixture()
        func deploy(_ name: String) throws {
            try store.put(["/registry/deployments/n/web": object("Deployment", "web", #","spec":{"uses":"\#(name)"}"#)])
        }
        let pruned = ["/registry/configmaps/n/old": object("ConfigMap", "old")]
        try store.put(pruned)
        try deploy("old")
        try deploy("new")
        try store.delete("/registry/configmaps/n/old")
        let command = "revert deployment web -n n --since @3 --until @4"
        let run = try kube(store, command + " --yes")
        #expect(run.termination == .exit(1) && run.text.contains("kube undelete configmaps old -n n"), "\(run.text)")
        try store.put(pruned)
        #expect(try !kube(store, command + " --dry-run").text.contains("conflict"))
    }

    @Test func kubeRevertLeavesANewObjectAndPrintsACommandThatSelectsIt() throws {
        let store = try RevertFixture()
        for value in 1...2 {
            try store.put(["/registry/configmaps/n/c": object("ConfigMap", "c", #","data":\#(value)"#)])
        }
        let run = try kube(store, "revert --since @1 --yes")
        #expect(run.termination == .exit(1) && run.text.contains("left  configmaps c -n n"), "\(run.text)")
        let command = try #require(run.text.firstMatch(of: /anyway: etclitectl kube (.*) --endpoints/))
        #expect(try kube(store, String(command.1) + " --script").text.contains("kubectl patch"))
    }

    @Test func kubeRevertRefusesAStartBeforeTheHistoryAndNamesTheEarliest() throws {
        let store = try RevertFixture()
        func write(_ value: Int) throws {
            try store.put(["/registry/configmaps/n/c": object("ConfigMap", "c", #","data":\#(value)"#)])
        }
        for value in 1...2 { try write(value) }
        try store.ctl("forget", "--before", store.index(), "--yes")
        try write(1)
        let run = try kube(store, "revert --since @2 --dry-run")
        let earliest = try #require(run.text.firstMatch(of: /earliest possible start is (--since \d+)/), "\(run.text)")
        #expect(run.termination == .exit(1))
        #expect(try kube(store, "revert --dry-run " + String(earliest.1)).succeeded)
    }

    @Test func kubeRevertRefusesAGapInTheSelectedTimeAndNamesItsEnd() throws {
        let store = try RevertFixture()
        // Each process writes one segment. The value is also the revision.
        for values in [2...3, 4...4, 5...5] {
            let client = V3JSONClient(port: store.server.port)
            for value in values {
                let revision = try client.put(
                    "/registry/configmaps/n/c", object("ConfigMap", "c", #","data":\#(value)"#))
                try #require(revision == Int64(value))
            }
            try store.server.stop()
            if values.upperBound < 5 { try store.server.restart() }
        }
        let history = HistoryFiles(of: store.server).path
        let segments = Files.names(history).filter { $0.hasPrefix("log-") }
        try #require(segments.count == 3, "\(segments)")
        Files.remove(history + "/" + segments[1])
        try store.server.restart()

        let run = try kube(store, "revert --since @2 --dry-run")
        #expect(
            run.termination == .exit(1) && run.text.contains("earliest possible start is --since @4."), "\(run.text)")
        for selection in ["--since @4", "--since @2 --until @3"] {
            let text = try kube(store, "revert --dry-run " + selection).text
            #expect(
                text.contains("configmaps c -n n") && !text.contains("earliest possible start"), "\(selection): \(text)"
            )
        }
    }

    /// As `kubectl exec -it` does, the terminal merges the two streams and adds carriage returns.
    @Test(.enabled(if: Program.isInstalled("script"), "needs script of bsdutils"))
    func scriptOfKubeRevertRunsThroughATerminalAndItsPreviewDoesNot() throws {
        let store = try RevertFixture()
        for value in ["'; echo RAN$((1+1)); '", "b"] {
            try store.put(["/registry/configmaps/n/c": object("ConfigMap", "c", #","data":{"a":"\#(value)"}"#)])
        }
        let command = "\(Program.client) --endpoints 127.0.0.1:\(store.server.port) --command-timeout 60s kube revert"
        let pipeline = #"{ echo 'kubectl() { cat; }'; script -qec "$0 --since @2 --wait 0s --script" /dev/null; } | sh"#
        let run = try Run("sh", ["-c", pipeline, command], environment: ["TERM": "xterm"])
        #expect(
            run.succeeded && run.text == "Checking for 0 s that the values stay.\nDone: the values are back.\n",
            "\(run.text)")
    }
}
