import Foundation
import Testing

/// The test plays the controllers here, to choose the moments at which they act. `KubernetesUndeleteTests` has the real
/// ones.
@Suite("kube undelete", .blocking)
struct UndeleteTests {
    private let namespace = "/k8s/namespaces/shop"
    private let undelete = ["undelete", "namespace", "shop", "--wait", "0s"]

    private func object(_ uid: String, _ more: String = "") -> String {
        #"{"apiVersion":"v1","kind":"Secret","metadata":{"uid":"\#(uid)"\#(more)},"data":{"password":"aHVudGVy"}}"#
    }

    /// Returns the keys from before the deletion, which leaves the namespace terminating.
    private func deleteNamespace(in store: RevertFixture, adding more: [String: String] = [:]) throws -> [String:
        String]
    {
        let keys = [namespace: object("shop"), "/k8s/secrets/shop/a": object("a"), "/k8s/secrets/shop/b": object("b")]
            .merging(
                more
            ) { $1 }
        try store.put(keys)
        try store.put([namespace: object("shop", #","deletionTimestamp":"2026-01-01T00:00:00Z""#)])
        try store.ctl("del", "--prefix", "/k8s/secrets/shop/")
        return keys
    }

    private func start(_ words: [String], _ store: RevertFixture, failpoint: String = "") throws -> Child {
        try Child(
            Program.client,
            ["kube"] + words + ["--etcd-prefix", "/k8s", "--endpoints", "127.0.0.1:\(store.server.port)"],
            environment: [
                "TMPDIR": store.testDir("."), "ETCDCTL_COMMAND_TIMEOUT": "60s", "ETCLITE_FAILPOINT": failpoint,
            ],
            output: store.testDir(UUID().uuidString))
    }

    @discardableResult
    private func kube(_ words: [String], _ store: RevertFixture, status: Int32 = 0) throws -> String {
        let child = try start(words, store)
        try #require(child.wait(seconds: 60) == .exit(status), "\(child.text)")
        return child.text
    }

    @Test func previewWritesNothingAndShowsNoSecretData() throws {
        let store = try RevertFixture()
        _ = try deleteNamespace(in: store, adding: ["/k8s/secrets/shop/sealed": "k8s:enc:aescbc:v1:key:x"])
        let before = try store.values()
        #expect(
            try kube(["deleted", "--since", "1h"], store).contains("terminating  namespaces shop  with 3 secrets\n"))
        #expect(try kube(["deleted", "-w", "json", "-n", "shop"], store).contains(#""with":{"secrets":3}"#))
        #expect(try kube(["deleted", "-n", "other"], store).hasPrefix("No deletions"))
        let preview = try kube(undelete + ["--dry-run"], store) + kube(undelete + ["--dry-run", "-w", "json"], store)
        #expect(
            preview.contains("sealed -n shop  WARNING: encrypted at rest") && preview.contains(#""status":"rescue""#),
            "\(preview)")
        #expect(!preview.contains("aHVudGVy"))
        #expect(try kube(undelete, store, status: 1).contains("Nothing was written"))
        #expect(
            try kube(["undelete", "secret", "a", "-n", "shop", "-y"], store, status: 1).contains(
                "first undelete namespaces shop")
        )
        #expect(
            try kube(["undelete", "namespace", "shoq"], store, status: 1).contains("no deletion of namespaces shoq"))
        #expect(try store.values() == before)
    }

    @Test(arguments: [false, true])
    func killedUndeleteIsFinishedByThePrintedCommand(isHistoryLost: Bool) throws {
        let store = try RevertFixture()
        let keys = try deleteNamespace(in: store)
        let first = try start(undelete + ["--yes"], store, failpoint: "undelete.after-stage")
        try #require(first.wait(seconds: 60) == .signal(SIGKILL), "\(first.text)")
        try #require(try store.values().count == 1)
        if isHistoryLost {
            try store.ctl("forget", "--before", "now", "--yes")
            try kube(undelete + ["--yes"], store, status: 1)
        }
        let words = try #require(first.text.firstMatch(of: /credentials and: etclitectl kube (.*)/)).1.split(
            separator: " ")
        try kube(words.map(String.init) + ["--yes", "--wait", "0s"], store)
        #expect(try store.values() == keys && store.plans() == [])
    }

    @Test func failsIfAnObjectDoesNotStay() throws {
        let store = try RevertFixture()
        let keys = try deleteNamespace(in: store)
        try store.delete(namespace)
        let child = try start(undelete + ["--yes", "--wait", "10m"], store)
        try #require(try eventually { try store.values() == keys }, "\(child.text)")
        try store.delete("/k8s/secrets/shop/a")
        #expect(
            child.wait(seconds: 60) == .exit(1) && child.text.contains("a -n shop  it was deleted again"),
            "\(child.text)")
        try kube(undelete + ["--yes"], store, status: 1)
        try kube(undelete + ["--yes", "--force"], store)
        #expect(try store.values() == keys)
    }

    @Test func keepsWhatIsCreatedMeanwhileAndReportsWhatTheDeletionStillTook() throws {
        let store = try RevertFixture()
        var keys = try deleteNamespace(in: store, adding: ["/k8s/pods/shop/late": object("late")])
        keys["/k8s/secrets/shop/a"] = object("new")
        let child = try store.revert(undelete + ["--etcd-prefix", "/k8s"], command: "kube", answering: "y") {
            try store.delete("/k8s/pods/shop/late")
            try store.put(["/k8s/secrets/shop/a": object("new")])
        }
        #expect(child.wait(seconds: 60) == .exit(1), "\(child.text)")
        #expect(
            child.text.contains("restore   pods late") && child.text.contains("conflict  secrets a"), "\(child.text)")
        try kube(undelete + ["--yes"], store, status: 1)
        #expect(try store.values() == keys)
    }

    @Test func sourceOfAnotherKubernetesClusterNeedsAFlag() throws {
        let store = try RevertFixture()
        let other = try RevertFixture()
        let system = "/k8s/namespaces/kube-system"
        _ = try deleteNamespace(in: store, adding: [system: object("production")])
        try store.delete(namespace)
        let source = ["--source", store.testDir("data"), "--yes"]
        #expect(
            try kube(undelete + source, other, status: 1).contains("only one of them has the namespace kube-system"))
        try other.put([system: object("production")])
        try kube(undelete + source + ["--dry-run"], other)
        try other.put([system: object("staging")])
        #expect(try kube(undelete + source, other, status: 1).contains("add --other-cluster"))
        #expect(
            try other.revert(["/k8s/", "--to", "@2", "--etcd-prefix", "/k8s"] + source).text.contains(
                "add --other-cluster"))
        #expect(try other.values().count == 1)
        try kube(undelete + source + ["--other-cluster"], other)
    }

    @Test func listedCommandUndoesTheSelectedBurst() throws {
        let store = try RevertFixture()
        let labels = #","labels":{"app":"web"}"#
        let keys = [
            namespace: object("shop"), "/k8s/secrets/shop/a": object("a", labels),
            "/k8s/clusterroles/b": object("b", labels),
        ]
        try store.put(keys.merging(["/k8s/secrets/shop/other": object("other")]) { $1 })
        for key in ["secrets/shop/a", "secrets/shop/other", "clusterroles/b"] { try store.delete("/k8s/" + key) }
        let listed = try kube(["deleted", "--since", "1h", "-l", "app=web"], store)
        #expect(listed.contains("Searched the cluster's history from"), "\(listed)")
        for match in listed.matches(of: /To undo it: etclitectl kube (.*)/) {
            let words = match.1.split(separator: " ").map { String($0.filter { $0 != "'" }) }
            let output = try kube(words + ["--yes", "--wait", "0s"], store)
            #expect(
                output.hasPrefix("Preview: ") && !output.contains("kubectl delete") && output.contains("secrets other"),
                "\(output)")
        }
        #expect(try store.values() == keys)
        #expect(try kube(["deleted"], RevertFixture(), status: 1).contains("no Kubernetes namespace"))
    }

    @Test func accidentIsFollowedToItsEnd() throws {
        let store = try RevertFixture()
        let keys = try deleteNamespace(in: store, adding: ["/k8s/configmaps/shop/late": object("late")])
        let child = try store.revert(
            ["undelete", "--since", "1h", "--wait", "0s", "--etcd-prefix", "/k8s"], command: "kube",
            answering: "y; echo y"
        ) {
            for key in ["/k8s/configmaps/shop/late", namespace] { try store.delete(key) }
        }
        #expect(child.wait(seconds: 120) == .exit(0) && child.text.contains("The accident went on"), "\(child.text)")
        #expect(try store.values() == keys)
    }

    @Test func failsWhileAWorkloadLacksItsPods() throws {
        let store = try RevertFixture()
        let set = "/k8s/statefulsets/shop/db"
        try store.put([namespace: object("shop"), set: object("db", #"},"status":{"replicas":1"#)])
        try store.delete(set)
        let words = ["undelete", "--since", "1h", "--yes", "--wait", "0s"]
        #expect(try kube(words, store, status: 1).contains("statefulsets db -n shop has 0 of 1 Pods"))
        try store.put([
            "/k8s/pods/shop/db-0": object("pod", #","ownerReferences":[{"kind":"StatefulSet","name":"db"}]"#)
        ])
        try kube(words, store)
    }

    @Test func podWhoseVolumeIsGoneIsNotAwaited() throws {
        let store = try RevertFixture()
        let set = "/k8s/statefulsets/shop/db"
        let claim = "/k8s/persistentvolumeclaims/shop/data"
        try store.put([
            namespace: object("shop"), set: object("db", #"},"status":{"replicas":1,"readyReplicas":1"#),
            claim: object("data", #"},"spec":{"volumeName":"gone""#),
        ])
        for key in [set, claim] { try store.delete(key) }
        let mount = #"},"spec":{"volumes":[{"persistentVolumeClaim":{"claimName":"data"}}]"#
        try store.put([
            "/k8s/pods/shop/db-0": object("pod", #","ownerReferences":[{"kind":"StatefulSet","name":"db"}]"# + mount)
        ])
        let output = try kube(
            ["undelete", "--since", "1h", "--until", "now", "--yes", "--wait", "0s"], store, status: 1)
        #expect(output.contains("db -n shop cannot start") && output.contains("delete the Lost claim"), "\(output)")
        #expect(!output.contains("Waiting for"), "\(output)")
    }

    @Test func successorThatTheSourceMissedKeepsTheOlderObjectDeleted() throws {
        let stale = try RevertFixture()
        let store = try RevertFixture()
        let secret = "/k8s/secrets/shop/db"
        for each in [stale, store] {
            try each.put([namespace: object("shop"), secret: object("revoked")])
            try each.delete(secret)
        }
        try store.put([secret: object("current")])
        try store.delete(secret)
        for selection in [
            ["secret", "db", "-n", "shop"], ["--since", "1h"],
            ["--since", "1h", "--until", "@\(try V3JSONClient(port: stale.server.port).range("/none").revision)"],
        ] {
            let output = try kube(
                ["undelete"] + selection + ["--source", stale.testDir("data"), "--yes"], store, status: 1)
            #expect(output.contains("may be a later one"), "\(output)")
        }
        #expect(try store.values()[secret] == nil)
    }

    @Test func failsIfTheSourceEndsDuringTheDeletion() throws {
        let stale = try RevertFixture()
        let store = try RevertFixture()
        for each in [stale, store] {
            _ = try deleteNamespace(in: each, adding: ["/k8s/pods/shop/late": object("late")])
        }
        for key in ["/k8s/pods/shop/late", namespace] { try store.delete(key) }
        let output = try kube(undelete + ["--source", stale.testDir("data"), "--yes"], store, status: 1)
        #expect(
            output.contains("Warning: the history stops") && output.contains("3 back, but that may not be all"),
            "\(output)")
    }

    @Test func failsUntilTheEncryptedSecretOfACustomResourceIsBack() throws {
        let store = try RevertFixture()
        let owner = "/k8s/example.com/dbs/shop/db"
        let secret = "/k8s/secrets/shop/sealed"
        let crd = "/k8s/apiextensions.k8s.io/customresourcedefinitions/dbs.example.com"
        let claim = "/k8s/persistentvolumeclaims/shop/new"
        try store.put([
            namespace: object("shop"), crd: object("crd"), owner: object("db"), secret: "k8s:enc:aescbc:v1:key:x",
        ])
        try store.delete(owner)
        try store.put([claim: object("new")])
        for key in [secret, claim] { try store.delete(key) }
        let flags = ["-n", "shop", "--yes", "--wait", "0s"]
        let output = try kube(["undelete", "dbs.example.com", "db"] + flags, store, status: 1)
        #expect(
            output.contains("not be all:\nsecrets sealed") && output.contains("deleted  persistentvolumeclaims new"),
            "\(output)")
        try kube(["undelete", "secret", "sealed"] + flags, store)
        try store.put([secret: "k8s:enc:aescbc:v1:key:updated"])
        try kube(["undelete", "secret", "sealed"] + flags, store)
        try kube(["undelete", "dbs.example.com", "db"] + flags, store)
    }

    @Test func failsIfPermissionsHideObjects() throws {
        let store = try RevertFixture()
        _ = try deleteNamespace(in: store)
        for name in ["root", "tenant"] {
            try store.ctl("user", "add", name + ":password")
            try store.ctl("role", "add", name)
            try store.ctl("user", "grant-role", name, name)
        }
        try store.ctl("role", "grant-permission", "tenant", "readwrite", "/k8s/namespaces/", "--prefix")
        try store.ctl("auth", "enable")
        #expect(try kube(undelete + ["--yes", "--user", "tenant:password"], store, status: 1).contains("1 back, but"))
    }

    @Test func youngHistoryIsListedAndControlCharactersAreEscaped() throws {
        let store = try RevertFixture()
        let name = "a\u{1b}[2J"
        try store.put(["/k8s/clusterroles/" + name: object("a")])
        try store.ctl("forget", "--before", "now", "--yes")
        try store.delete("/k8s/clusterroles/" + name)
        #expect(try kube(["history", "clusterrole", name, "--since", "1h"], store).contains("delete"))
        #expect(try !kube(["undelete", "clusterrole", name, "--yes", "--wait", "0s"], store).utf8.contains(0x1b))
    }

    @Test func ownerComesBackFromABackupAndEncryptedNeighboursAreNamed() throws {
        let store = try RevertFixture()
        let owned = object("owned", #","ownerReferences":[{"uid":"web"}]"#)
        let keys = [
            namespace: object("shop"), "/k8s/deployments/shop/web": object("web"), "/k8s/configmaps/shop/owned": owned,
        ]
        let others = [
            "/k8s/secrets/shop/sealed": "k8s:enc:aescbc:v1:key:x", "/k8s/secrets/shop/other": object("other"),
        ]
        try store.put(keys.merging(others) { $1 })
        let backup = store.testDir("backup.db")
        try #require(
            try Program.etcliteutl("backup", "--endpoints", "http://127.0.0.1:\(store.server.port)", backup).succeeded)
        for key in try store.values().keys where key != namespace { try store.delete(key) }
        let output = try kube(
            ["undelete", "deployment", "web", "-n", "shop", "--source", backup, "--yes", "--wait", "0s"], store)
        #expect(output.contains("Warning: secrets sealed -n shop is left alone"), "\(output)")
        #expect(try store.values() == keys)
    }
}
