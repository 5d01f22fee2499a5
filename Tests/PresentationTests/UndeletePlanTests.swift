import History
import Kubernetes
import Presentation
import Testing

@Suite("Selecting and ordering what a Kubernetes deletion removed")
final class UndeletePlanTests: ObjectHistory {
    @Test func namespaceTakesItsContentsButNothingEarlierLaterOrElsewhere() {
        put(
            "secrets/n/earlier", "secrets/n/later", "secrets/n2/elsewhere", "events/n/event", "leases/n/lease",
            "example.com/dbs/n/db")
        delete("secrets/n/earlier")
        put("namespaces/n", marked: true)
        delete(
            "pods/n/pod", "secrets/n2/elsewhere", "events/n/event", "leases/n/lease", "example.com/dbs/n/db",
            "namespaces/n")
        delete("secrets/n/later")
        #expect(groups == [["earlier"], ["n", "pod", "db"], ["elsewhere"], ["later"]])
    }

    @Test func crdTakesItsObjectsAndTheirDependentsHoweverLate() {
        put(Self.crd, "example.com/dbs/n/db")
        put("secrets/n/owned", owners: ["db"])
        put("secrets/n/shared", owners: ["db", "web"])
        put(Self.crd, marked: true)
        delete("example.com/dbs/n/db", Self.crd)
        seconds += 3600
        delete("secrets/n/owned", "secrets/n/shared")
        #expect(groups == [["dbs.example.com", "db", "owned"], ["shared"]])
    }

    @Test func foregroundDeletionBeginsWithTheMark() throws {
        put("deployments/n/web", marked: true)
        put("pods/n/transient", owners: ["set"])
        put("replicasets/n/set", owners: ["web"], marked: true)
        delete("pods/n/pod", "pods/n/transient")
        #expect(try verdicts("web") == ["web": .rescue, "set": .rescue, "pod": .restore, "transient": .transient])
        #expect(try plan("web").plan.items.allSatisfy { !$0.node.isTerminating })
    }

    @Test func orphanGetsItsOwnerBackOnlyIfUnchanged() throws {
        put("deployments/n/web", marked: true)
        put("replicasets/n/set")
        delete("deployments/n/web")
        #expect(try verdicts("web") == ["web": .restore, "set": .adopt])
        put("replicasets/n/set", spec: "1")
        #expect(try verdicts("web") == ["web": .restore, "set": .staysOrphaned])
        delete("replicasets/n/set", "pods/n/pod")
        #expect(try verdicts("web") == ["web": .restore, "set": .staysOrphaned])
    }

    @Test func secretOfADependentGetsItsOwnersInASecondWrite() throws {
        func secret(_ owner: String, status: String) -> String {
            let metadata = [field(5, "login"), owner, field(14, "finalizer")].joined()
            return [
                "k8s\0", field(1, field(2, "Secret")), field(2, field(1, metadata) + field(3, status)), field(3, ""),
            ].joined()
        }
        func next() throws -> String {
            let item = try #require(try plan("web").plan.items.first { $0.key.name == "login" })
            return String(decoding: item.next(after: states[item.key]).value, as: UTF8.self)
        }
        let owner = field(13, field(4, "set"))
        write("secrets/n/login", secret(owner, status: "old"))
        delete("deployments/n/web", "replicasets/n/set", "secrets/n/login")
        #expect(try next() == secret("", status: "old"))
        write("secrets/n/login", secret("", status: "new"))
        #expect(try next() == secret(owner, status: "new"))
        write("secrets/n/login", try next())
        #expect(try verdicts("web")["login"] == .present)
    }

    @Test func deletionEndsSoonAfterItsRescue() {
        put("namespaces/n", marked: true)
        put("namespaces/n")
        delete("pods/n/pod")
        seconds += 60
        delete("deployments/n/web")
        #expect(groups == [["n", "pod"], ["web"]])
    }

    @Test func removalsOfOneEntryAreGroupedWhateverTheirOrder() {
        delete("pods/n/pod", "replicasets/n/set", "deployments/n/web")
        for position in changes.indices.suffix(3) { changes[position].index = 100 }
        #expect(groups == [["web", "set", "pod"]])
    }

    @Test func dependentsOfAnOwnerThatWentEarlierStayDeleted() throws {
        delete("deployments/n/web")
        changes.removeLast()
        put("namespaces/n", marked: true)
        delete("replicasets/n/set", "pods/n/pod", "namespaces/n")
        #expect(
            try verdicts("n") == [
                "n": .restore, "set": .needsOwner("Deployment web"), "pod": .needsOwner("Deployment set"),
            ])
        #expect(try plan("n").plan.missing.map(\.key.name) == ["n"])
    }

    @Test func newObjectIsKeptAndGetsNoOldDependents() throws {
        delete("deployments/n/web", "replicasets/n/set")
        put("deployments/n/web", uid: "new")
        #expect(try verdicts("web") == ["web": .replaced, "set": .needsOwner("Deployment web")])
    }

    @Test func contentsReturnIntoANewNamespaceOnlyByForceAndNeverIntoATerminatingOne() throws {
        put("namespaces/n", marked: true)
        delete("deployments/n/web", "namespaces/n")
        put("namespaces/n", uid: "new")
        #expect(try verdicts("n") == ["n": .replaced, "web": .namespaceReplaced])
        #expect(try verdicts("n", force: true) == ["n": .replaced, "web": .restore])
        put("namespaces/n", uid: "new", marked: true)
        #expect(try verdicts("n") == ["n": .replaced, "web": .needsContainer(key("namespaces/n"))])
    }

    @Test func objectThatWasDeletedAgainNeedsForce() throws {
        put("secrets/n/login", owners: ["set"])
        delete("replicasets/n/set", "secrets/n/login")
        put("replicasets/n/set", owners: ["web"], spec: "1")
        put("secrets/n/login", owners: ["set"])
        delete("secrets/n/login")
        #expect(try verdicts("set") == ["set": .present, "login": .deletedAgain])
        #expect(try verdicts("set", force: true) == ["set": .present, "login": .restore])
    }

    @Test(arguments: [
        (#"{"clusterIPs":["10.0.0.7"]}"#, "cluster IP 10.0.0.7"),
        (#"{"ports":[{"nodePort":30080}]}"#, "node port 30080"),
    ])
    func serviceStaysDeletedIfItsAddressWasGivenOutAgain(spec: String, address: String) throws {
        put("services/specs/n/old", spec: spec)
        put("ipaddresses/ip", spec: #"{"parentRef":{"resource":"services","namespace":"n","name":"old"}}"#)
        delete("services/specs/n/old", "ipaddresses/ip")
        #expect(try verdicts("old") == ["old": .restore, "ip": .regenerated])
        put("services/specs/m/new", spec: spec)
        #expect(
            try verdicts("old") == [
                "old": .addressTaken(address, by: key("services/specs/m/new")), "ip": .regenerated,
            ])
    }

    @Test func claimHasACaveatUnlessItsVolumeWasRetainedForIt() throws {
        func caveat() throws -> String {
            let (plan, cluster) = try self.plan("claim")
            return plan.caveat(for: plan.items[0], in: cluster) ?? ""
        }
        put("persistentvolumeclaims/n/claim", spec: #"{"volumeName":"disk"}"#)
        delete("persistentvolumeclaims/n/claim")
        #expect(try caveat().contains("disk is gone"))
        put("persistentvolumes/disk", spec: #"{"claimRef":{"uid":"other"}}"#)
        #expect(try verdicts("claim")["claim"]?.isWrite == false)
        put("persistentvolumes/disk", spec: #"{"claimRef":{"uid":"claim"},"persistentVolumeReclaimPolicy":"Delete"}"#)
        #expect(try caveat().contains("may be gone"))
        put("persistentvolumes/disk", spec: #"{"claimRef":{"uid":"claim"},"persistentVolumeReclaimPolicy":"Retain"}"#)
        #expect(try caveat() == "")
    }

    @Test func volumeThatKubernetesWouldWipeWaitsForItsClaim() throws {
        let claim = "persistentvolumeclaims/n/c"
        put(
            "persistentvolumes/disk",
            spec: #"{"claimRef":{"namespace":"n","name":"c","uid":"c"},"persistentVolumeReclaimPolicy":"Delete"}"#)
        delete("persistentvolumes/disk")
        #expect(try verdicts("disk") == ["disk": .needsClaim(key(claim))])
        put(claim, uid: "new")
        #expect(try verdicts("disk") == ["disk": .needsClaim(key(claim))])
        put(claim)
        #expect(try verdicts("disk") == ["disk": .restore])
    }

    @Test(arguments: [false, true]) func adoptedObjectThatIsDeletedIsMissing(isHeld: Bool) throws {
        put("deployments/n/web", marked: true)
        put("replicasets/n/set")
        put("deployments/n/web")
        put("replicasets/n/set", owners: ["web"])
        var (plan, cluster) = try plan("web")
        if isHeld { put("replicasets/n/set", owners: ["web"], marked: true) } else { delete("replicasets/n/set") }
        cluster.update(states)
        cluster.written = [key("replicasets/n/set")]
        plan.compare(with: cluster)
        #expect(plan.missing.map(\.key.name) == ["set"])
    }

    @Test func podThatCannotRunAgainIsLeftToItsControllerOrIsAConflict() throws {
        put("minions/host")
        for marked in [false, true] {
            put("namespaces/n", "pods/n/bare", marked: marked, spec: #"{"nodeName":"host"}"#)
            put("pods/n/pod", owners: ["set"], kind: "ReplicaSet", marked: marked, spec: #"{"nodeName":"host"}"#)
        }
        #expect(try verdicts("n") == ["n": .rescue, "bare": .stopping, "pod": .regenerated])
        delete("pods/n/bare", "pods/n/pod")
        #expect(try verdicts("n") == ["n": .rescue, "bare": .restore, "pod": .regenerated])
        delete("minions/host")
        #expect(try verdicts("n") == ["n": .rescue, "bare": .needsNode(key("minions/host")), "pod": .regenerated])
        put("pods/n/bare", "pods/n/pod", uid: "new")
        #expect(try verdicts("n") == ["n": .rescue, "bare": .replaced, "pod": .regenerated])
    }

    @Test func dependentThatWasRecreatedDuringTheDeletionReturnsWithoutForce() throws {
        put("deployments/n/web", marked: true)
        delete("replicasets/n/set")
        put("replicasets/n/set", uid: "second", owners: ["web"])
        delete("replicasets/n/set", "deployments/n/web")
        #expect(try verdicts("web")["set"] == .restore)
        put("replicasets/n/set", uid: "third")
        delete("replicasets/n/set")
        #expect(try verdicts("web")["set"] == .cleanedUp)
    }

    @Test func editOrRevocationWhileTheOwnerIsHeldHasACaveat() throws {
        put("secrets/n/rotated", "secrets/n/same", "rolebindings/n/revoked", owners: ["web"])
        put("deployments/n/web", marked: true)
        put("secrets/n/rotated", owners: ["web"], spec: "1")
        delete("rolebindings/n/revoked", "deployments/n/web", "secrets/n/rotated", "secrets/n/same")
        let (plan, cluster) = try plan("web")
        #expect(
            plan.items.filter { plan.caveat(for: $0, in: cluster) != nil }.map(\.key.name) == ["rotated", "revoked"])
    }

    @Test func ownerTakesNothingOutsideItsNamespace() {
        put("rolebindings/m/other", "clusterrolebindings/global", owners: ["web"])
        delete("deployments/n/web", "rolebindings/m/other", "clusterrolebindings/global")
        #expect(groups == [["web"], ["other"], ["global"]])
    }

    @Test func namesAreComparedAsBytesAndNeverPrintedAsFlags() {
        #expect(Set([key("roles/n/\u{e9}"), key("roles/n/e\u{301}")]).count == 2)
        #expect(key("roles/n/--force").argumentText == "roles/--force -n n")
    }

    @Test func olderReplicaSetComesFirstAndTheThirdLevelWaits() throws {
        put("replicasets/n/next", owners: ["web"], spec: #"{"replicas":0}"#)
        delete("deployments/n/web", "replicasets/n/next", "replicasets/n/set", "pods/n/pod")
        let plan = try plan("web").plan
        #expect(
            plan.order.positions.map { "\(plan.items[$0].key.name) \(plan.waves[$0])" } == [
                "web 0", "set 0", "next 0", "pod 1",
            ])
    }

    @Test func replicaSetsOfARolloutPrecedeTheirDeploymentWithoutOwners() throws {
        put("replicasets/n/next", owners: ["web"])
        put("configmaps/n/settings")
        write("secrets/n/sealed", "k8s:enc:aescbc:v1:key:x")
        delete(
            "deployments/n/web", "replicasets/n/next", "replicasets/n/set", "configmaps/n/settings", "secrets/n/sealed")
        let first = try plan().plan
        #expect(
            zip(first.items, first.waves).map { "\($0.key.name) \($1)" } == [
                "web 1", "set 0", "next 0", "settings 0", "sealed 1",
            ])
        for owners in [[], ["web"]] {
            let set = try plan().plan.items[1]
            let value = set.next(after: states[set.key]).value
            #expect(ObjectNode(set.key, value: value).owners.map(\.name) == owners)
            write("replicasets/n/set", String(decoding: value, as: UTF8.self))
        }
        #expect(try verdicts()["set"] == .present)
    }

    @Test func containersComeFirstFamiliesTogetherAndEncryptedValuesLast() {
        put(
            Self.crd, "example.com/dbs/n/db", "serviceaccounts/n/default", "serviceaccounts/n/robot",
            "persistentvolumeclaims/n/claim")
        put("configmaps/n/owned", owners: ["db"])
        write("deployments/n/hidden", "k8s:enc:aescbc:v1:key:x")
        put("configmaps/n/below", owners: ["hidden"])
        #expect(
            order == [
                [["dbs.example.com"], ["n", "default"]],
                [["robot"], ["claim"], ["web", "set", "pod"], ["db", "owned"]],
                [["hidden", "below"]],
            ])
    }

    @Test func ownedNamespaceFollowsItsOwner() {
        put("example.com/tenants/tenant")
        put("namespaces/n", owners: ["tenant"])
        #expect(order == [[["tenant", "n"]], [["web", "set", "pod"]]])
    }

    @Test func cycleOfOwnersIsOneFamilyThatPrecedesItsDependents() {
        put("deployments/n/web", owners: ["set", "web"])
        put("configmaps/n/leaf", owners: ["pod"])
        #expect(order.map { $0.map { $0.sorted() } } == [[["n"]], [["leaf", "pod", "set", "web"]]])
        #expect(order[1][0].filter { $0 != "web" } == ["set", "pod", "leaf"])
    }
}
