import History
import Presentation
import Testing

@testable import Kubernetes

@Suite("Planning the undelete of an accident, and checking its outcome")
final class AccidentTests: ObjectHistory {
    private let ready = #"{"conditions":[{"type":"Ready","status":"True"}]}"#

    private var bursts: [[String]] {
        DeletionSelection().bursts(in: log.deletions()).map { $0.deletions.map(\.root.key.name) }
    }

    private func target(_ path: String) throws -> KeyState? { try plan().plan[key(path)]?.target.state }

    private func shortfalls() throws -> [String] {
        let (plan, cluster) = try plan()
        return try WorkloadCheck(accident(), plan).shortfalls(of: plan, in: cluster).map {
            "\($0.key.name) \($0.deficit)"
        }
    }

    private func interruptedJobs() throws -> [String] {
        let (plan, cluster) = try plan()
        return try WorkloadCheck(accident(), plan).interruptedJobs(of: plan, in: cluster).map(\.name)
    }

    @Test func pauseEndsABurstAndRoutineTurnoverDoesNotBridgeIt() throws {
        put("secrets/n/a", "secrets/n/b", "secrets/n/c")
        put("jobs/n/run", owners: ["nightly"], kind: "CronJob")
        delete("secrets/n/a", "secrets/n/b")
        seconds += 8
        delete("jobs/n/run", "pods/n/pod")
        seconds += 8
        delete("secrets/n/c")
        #expect(bursts == [["a", "b"], ["c"]])
        #expect(try verdicts() == ["a": .restore, "b": .restore, "c": .restore])
        #expect(try accident("a").neighbours.map(\.root.key.name) == ["b", "c"])
    }

    @Test func objectsReturnAsTheyWereBeforeTheirBurst() throws {
        put("secrets/n/rotated", uid: "revoked")
        delete("secrets/n/rotated")
        put("secrets/n/rotated", uid: "current")
        put("deployments/n/web", spec: #"{"replicas":5}"#)
        let before = states
        seconds += 11
        delete("secrets/n/rotated")
        put("deployments/n/web", spec: #"{"replicas":0}"#)
        delete("deployments/n/web")
        for path in ["secrets/n/rotated", "deployments/n/web"] { #expect(try target(path) == before[key(path)]) }
        #expect(try accident().namesakes.map(\.node.metadata?.uid) == ["revoked"])
    }

    @Test(arguments: [false, true]) func helmReleaseReturnsWithoutItsMarkAndHoldsItsBurstTogether(isEncrypted: Bool)
        throws
    {
        let releases = [1, 2].map { "secrets/n/sh.helm.release.v1.shop.v\($0)" }
        func set(_ number: Int, _ status: String) {
            isEncrypted
                ? write(releases[number], "k8s:enc:aescbc:v1:key:" + status)
                : put(releases[number], labels: #"{"status":"\#(status)"}"#)
        }
        for (number, status) in [(0, "pending"), (0, "deployed"), (1, "pending"), (0, "superseded"), (1, "deployed")] {
            set(number, status)
        }
        let before = states
        set(1, "uninstalling")
        seconds += 100
        delete("deployments/n/web", releases[0], releases[1])
        #expect(bursts.count == 1)
        for path in releases { #expect(try target(path) == before[key(path)]) }
    }

    @Test func labelsSelectObjectsWithTheirDependentsAndTheirNamespace() throws {
        put("deployments/n/web", labels: #"{"app":"web"}"#)
        put("secrets/n/other", "serviceaccounts/n/default")
        delete("deployments/n/web", "replicasets/n/set")
        put("namespaces/n", marked: true)
        delete("secrets/n/other", "serviceaccounts/n/default", "namespaces/n")
        var selection = DeletionSelection()
        selection.labels = LabelSelector("app=web")
        #expect(try verdicts(in: selection) == ["n": .restore, "default": .restore, "web": .restore, "set": .restore])
    }

    @Test func secretThatOneBurstDeletedTwiceIsAConflict() throws {
        for uid in ["first", "second"] {
            put("secrets/n/login", uid: uid)
            delete("secrets/n/login")
        }
        #expect(try verdicts(force: true) == ["login": .ambiguous(UInt64(changes.count))])
    }

    @Test func stateIsThatBeforeThePodsWentButNotBeforeADeletionElsewhere() throws {
        put("secrets/other/unrelated", "jobs/n/job")
        put("pods/n/worker", owners: ["job"], kind: "Job")
        delete("secrets/other/unrelated")
        put("jobs/n/job", status: #"{"succeeded":2}"#)
        let before = states[key("jobs/n/job")]
        delete("pods/n/worker")
        put("jobs/n/job", status: #"{"succeeded":2,"conditions":[{"type":"Failed","status":"True"}]}"#)
        delete("jobs/n/job")
        #expect(try target("jobs/n/job") == before)
    }

    @Test func rolloutJustBeforeTheAccidentIsKept() throws {
        put("pods/n/pod", owners: ["set"], kind: "ReplicaSet")
        delete("pods/n/pod")
        put("deployments/n/web", spec: #"{"replicas":5}"#)
        let before = states[key("deployments/n/web")]
        delete("deployments/n/web", "replicasets/n/set")
        #expect(try target("deployments/n/web") == before)
    }

    @Test func podsThatTheGarbageCollectorHasYetToTakeAreNoProof() throws {
        put("pods/n/pod", owners: ["set"], kind: "ReplicaSet")
        delete("deployments/n/web")
        put("deployments/n/web")
        var (plan, cluster) = try plan()
        cluster.written = [key("deployments/n/web")]
        plan.compare(with: cluster)
        #expect(try WorkloadCheck(accident(), plan).uncollected(of: plan, in: cluster).map(\.name) == ["web"])
    }

    @Test(arguments: [3, 4]) func encryptedReleaseWithHooksIsDoubtful(writes: Int) throws {
        for number in 1...writes { write("secrets/n/sh.helm.release.v1.shop.v1", "k8s:enc:aescbc:v1:key:\(number)") }
        delete("secrets/n/sh.helm.release.v1.shop.v1")
        #expect(try accident().doubtfulReleases.count == writes - 3)
    }

    @Test func contentsOfAnEarlierNamespaceOfThatNameStayDeleted() throws {
        for tenant in ["old", "new"] {
            put("namespaces/m", "secrets/m/" + tenant, uid: tenant)
            delete("secrets/m/" + tenant, "namespaces/m")
            seconds += 60
        }
        #expect(try verdicts() == ["m": .restore, "new": .restore, "old": .namespaceReplaced])
    }

    @Test func versionAboveAReinstalledReleaseIsAConflict() throws {
        put("secrets/n/sh.helm.release.v1.shop.v12")
        delete("secrets/n/sh.helm.release.v1.shop.v12")
        put("secrets/n/sh.helm.release.v1.shop.v1")
        #expect(try Array(verdicts().values) == [.reinstalled])
    }

    @Test func podOfADeletedNodeReturnsWithItAsANewPod() throws {
        let spec = #"{"nodeName":"host","args":["\"\\\né",1.5,null,true]}"#
        let collected = #"{"phase":"Failed","conditions":[{"reason":"DeletionByPodGC"}]}"#
        put("minions/host")
        put(
            "pods/n/bare", "pods/n/unwanted", spec: spec,
            status: #"{"phase":"Running","podIP":"10.1.0.1","qosClass":"Burstable"}"#)
        delete("minions/host")
        seconds += 90
        put("pods/n/bare", spec: spec, status: collected)
        put("pods/n/pod", owners: ["set"], spec: spec, status: collected)
        delete("pods/n/bare", "pods/n/pod", "pods/n/unwanted")
        #expect(try verdicts("host") == ["host": .restore, "bare": .restore])
        let written = try #require(try plan("host").plan[key("pods/n/bare")]).next(after: nil).value
        #expect(ObjectDecoder.decode(written)?.member("status")?.line == #"{"phase":"Pending","qosClass":"Burstable"}"#)
        #expect(ObjectDecoder.decode(written)?.member("spec") == ObjectDecoder.decode(Array(spec.utf8)))
    }

    @Test func podThatCanEndWaitsWithItsDependentsUntilItsOldContainersAreGone() throws {
        put("minions/host")
        put("configmaps/n/owned", owners: ["task"])
        for marked in [false, true] {
            put("pods/n/task", marked: marked, spec: #"{"nodeName":"host","restartPolicy":"Never"}"#)
        }
        seconds += 30
        delete("pods/n/task", "configmaps/n/owned")
        var (plan, cluster) = try plan("task")
        for (age, verdict) in [(Int64(60), UndeletePlan.Verdict.awaitsCleanup), (70, .restore)] {
            cluster.update(states, at: (seconds + age) * 1_000_000_000)
            plan.compare(with: cluster)
            #expect(plan.items.map(\.verdict) == [verdict, verdict])
        }
        let pod = try #require(plan[key("pods/n/task")])
        #expect(plan.caveat(for: pod, in: cluster)?.contains("starts again from the beginning") == true)
    }

    @Test func protobufPodIsRecognisedAsCollectedAndLosesItsStatus() {
        func pod(_ status: String...) -> [UInt8] {
            let body = field(1, field(1, "bare")) + field(2, field(10, "host")) + field(3, status.joined())
            return Array(["k8s\0", field(1, field(1, "v1") + field(2, "Pod")), field(2, body)].joined().utf8)
        }
        let failed = pod(field(1, "Failed"), field(2, field(5, "DeletionByPodGC")), field(9, "Burstable"))
        #expect(ObjectNode(key("pods/n/bare"), value: failed).lostHost == key("minions/host"))
        #expect(StoredValueEdit.resettingStatus(ofPod: failed) == pod(field(1, "Pending"), field(9, "Burstable")))
    }

    @Test func routineDeletionsOfTheSelectionAreCounted() throws {
        put("pods/n/done", "pods/other/done", status: #"{"phase":"Succeeded"}"#)
        delete("pods/n/done", "pods/other/done", "pods/n/pod", "deployments/n/web")
        var selection = DeletionSelection()
        selection.namespace = "n"
        let line =
            "Left out as routine: 2 objects (2 pods). If you need one, such as pods done -n n, undelete it by name."
        #expect(try accident(in: selection).routine.routineLines == [line])
    }

    @Test(arguments: [false, true]) func rescuedJobIsNamedUnlessALaterPodExplainsItsSuccess(hasLaterPod: Bool) throws {
        put("jobs/n/job", status: #"{"active":1}"#)
        put("pods/n/worker", owners: ["job"], kind: "Job")
        put("namespaces/n", marked: true)
        delete("pods/n/worker")
        put("namespaces/n")
        if hasLaterPod { put("pods/n/later", owners: ["job"], kind: "Job", status: #"{"phase":"Succeeded"}"#) }
        put("jobs/n/job", status: #"{"succeeded":1}"#)
        #expect(try interruptedJobs() == (hasLaterPod ? [] : ["job"]))
    }

    @Test func jobThatSucceededBetweenTheDeletionOfItsPodAndItsOwnIsNamed() throws {
        put("jobs/n/job", status: #"{"active":1}"#)
        put("pods/n/worker", owners: ["job"], kind: "Job")
        delete("pods/n/worker")
        put("jobs/n/job", status: #"{"succeeded":1}"#)
        delete("jobs/n/job")
        put("jobs/n/job", status: #"{"succeeded":1}"#)
        #expect(try interruptedJobs() == ["job"])
    }

    @Test func whatTheControlPlaneHasMadeAgainIsNoConflict() throws {
        let paths = [
            "serviceaccounts/kube-system/job-controller", "configmaps/kube-system/extension-apiserver-authentication",
            "configmaps/kube-system/coredns", "serviceaccounts/n/robot", "serviceaccounts/kube-system/ci",
        ]
        func create(_ age: String) {
            for path in paths {
                write(path, #"{"apiVersion":"v1","kind":"K","metadata":{"uid":"\#(age)-\#(key(path).name)"}}"#)
            }
        }
        create("old")
        put("namespaces/kube-system")
        put("secrets/kube-system/token", owners: ["old-ci"])
        for path in paths + ["secrets/kube-system/token"] { delete(path) }
        create("new")
        #expect(try plan().plan.missing.map(\.key.name) == ["coredns", "robot", "ci"])
    }

    @Test func deletionThatWasUndoneIsNoNeighbourAndNoNamesake() throws {
        for _ in 0..<2 {
            put("namespaces/m", "secrets/n/a")
            delete("namespaces/m", "secrets/n/a")
        }
        var selection = DeletionSelection()
        selection.object = key("secrets/n/a")
        #expect(try accident(in: selection).neighbours.map(\.root.returnedAt) == [nil])
        #expect(try accident(in: selection).namesakes.isEmpty)
    }

    @Test func previewHasTheWritesFirstAndOneLineForWhatKubernetesMakesAgain() throws {
        put("pods/n/pod", "pods/n/second", owners: ["set"], kind: "ReplicaSet")
        put("secrets/n/a", "roles/n/b")
        delete("secrets/n/a", "roles/n/b", "deployments/n/web", "replicasets/n/set", "pods/n/pod", "pods/n/second")
        put("secrets/n/a", uid: "new")
        let items = try plan().plan.items
        #expect(items.map(\.key).countsText == "6 objects (2 pods, 1 deployments, 1 replicasets, 2 others)")
        #expect(
            items.lines() == [
                "restore   deployments web -n n", "restore   replicasets set -n n", "restore   roles b -n n",
                "skip      2 pods, which Kubernetes makes again",
                "conflict  secrets a -n n  an object with this name was created since",
            ])
    }

    @Test func selectorsFollowKubectl() {
        let labels = ["app": "web", "a.io/tier": "front"]
        for text in ["app=web", "app == web, a.io/tier", "x!=y", "!x", "app in (db, web),x notin (y)"] {
            #expect(LabelSelector(text)?.matches(labels) == true)
        }
        for text in ["app=", "app!=web", "app,x", "!app", "app notin (web)"] {
            #expect(LabelSelector(text)?.matches(labels) == false)
        }
        for text in ["", "app=web,", "app in (web", "a b"] { #expect(LabelSelector(text) == nil) }
    }

    @Test func objectWhoseSuccessorWasLastSeenAliveStaysDeletedEvenWithForce() throws {
        delete("deployments/n/web")
        put("deployments/n/web", uid: "second")
        states[key("deployments/n/web")] = nil
        #expect(try verdicts(force: true) == ["web": .superseded])
    }

    @Test(arguments: [
        (
            "minions/", #"{"podCIDR":"10.244.1.0/24"}"#, #"{"podCIDRs":["10.244.0.0/23"]}"#,
            #"{"podCIDR":"10.244.2.0/23"}"#
        ),
        ("minions/", #"{"podCIDRs":["fd00:1::/64"]}"#, #"{"podCIDR":"fd00:1:0::/80"}"#, #"{"podCIDR":"fd00:2::/64"}"#),
        ("services/specs/n/", #"{"clusterIP":"10.0.0.7"}"#, #"{"clusterIP":"10.0.0.7"}"#, #"{"clusterIP":"None"}"#),
    ])
    func addressGoesToItsLatestHolder(directory: String, old: String, same: String, other: String) throws {
        put(directory + "old", spec: old, status: old)
        delete(directory + "old")
        put(directory + "other", spec: other, status: other)
        #expect(try verdicts() == ["old": .restore])
        put(directory + "new", spec: same, status: same)
        #expect(try verdicts().mapValues(\.isWrite) == ["old": false])
        delete(directory + "new")
        #expect(try verdicts().mapValues(\.isWrite) == ["old": false, "new": true])
    }

    @Test(arguments: [
        #"{"versions":[{"name":"v2"}]}"#, #"{"scope":"Cluster"}"#, #"{"names":{"kind":"Other"}}"#,
        #"{"conversion":{"webhookClientConfig":{"service":{"namespace":"n","name":"gone"}}}}"#,
    ])
    func objectThatContradictsItsCRDIsAConflict(spec: String) throws {
        put(Self.crd, spec: #"{"versions":[{"name":"v1"}],"scope":"Namespaced","names":{"kind":"K"}}"#)
        put("example.com/dbs/n/db")
        delete("example.com/dbs/n/db")
        #expect(try verdicts() == ["db": .restore])
        put(Self.crd, spec: spec)
        #expect(try plan(force: true).plan.summary == "1 in conflict")
    }

    @Test(arguments: ["k8s:enc:aescbc:v1:old:x", #"{"apiVersion":"v1","kind":"Secret","metadata":{}}"#])
    func formatThatAllOtherObjectsHaveLeftIsAConflict(value: String) throws {
        for name in ["lost", "kept"] { write("secrets/n/" + name, value) }
        delete("secrets/n/lost")
        write("secrets/n/new", "k8s:enc:aescbc:v1:new:x")
        #expect(try verdicts() == ["lost": .restore])
        write("secrets/n/kept", "k8s:enc:aescbc:v1:new:x")
        #expect(try plan(force: true).plan.summary == "1 in conflict")
    }

    @Test func deploymentRunsOnceItHasAsManyReadyPodsAsBeforeOrAsItAsksFor() throws {
        let spec = #"{"replicas":3}"#
        let status = #"{"replicas":2,"readyReplicas":2}"#
        put("deployments/n/web", spec: spec, status: status)
        delete("deployments/n/web", "replicasets/n/set", "pods/n/pod")
        put("deployments/n/web", spec: spec, status: status)
        put("replicasets/n/set", owners: ["web"])
        put("pods/n/stopping", owners: ["set"], kind: "ReplicaSet", marked: true, status: ready)
        #expect(try shortfalls() == ["web 4"])
        put("pods/n/a", owners: ["set"], kind: "ReplicaSet", status: ready)
        put("pods/n/b", owners: ["set"], kind: "ReplicaSet")
        #expect(try shortfalls() == ["web 1"])
        put("deployments/n/web", spec: #"{"replicas":1}"#)
        #expect(try shortfalls() == [])
    }

    @Test(arguments: ["True", "False"]) func jobThatIsDeletedAgainIsALossUnlessComplete(isComplete: String) throws {
        put("cronjobs/n/nightly")
        for _ in 0..<2 {
            put(
                "jobs/n/run", owners: ["nightly"], kind: "CronJob",
                status: #"{"conditions":[{"type":"Complete","status":"\#(isComplete)"}]}"#)
            if groups.isEmpty { delete("cronjobs/n/nightly") }
            delete("jobs/n/run")
            put("cronjobs/n/nightly")
        }
        #expect(try verdicts() == ["nightly": .present, "run": isComplete == "True" ? .cleanedUp : .deletedAgain])
    }

    @Test(arguments: [false, true])
    func cronJobIsNamedUnlessItIsSuspended(isSuspended: Bool) throws {
        put("cronjobs/n/c", spec: #"{"schedule":"@daily","suspend":\#(isSuspended)}"#)
        delete("cronjobs/n/c")
        let (plan, cluster) = try plan()
        let expected: String? = isSuspended ? nil : "it may run at once if it has missed a run"
        #expect(plan.caveat(for: plan.items[0], in: cluster) == expected)
    }
}
