import GoCompat
import History
import Presentation
import Testing

@testable import Kubernetes

/// JSON is written with single quotes here.
@Suite("The edits that kube changed lists and kube revert undoes")
struct EditTests {
    private let store = ObjectHistory()

    init() { store.changes = [] }

    private func put(
        _ body: String, by managers: KeyValuePairs<String, String> = [:], at path: String = "configmaps/n/c",
        kind: String = "K",
        uid: String = "u", metadata: String = ""
    ) {
        let entries = managers.map { name, fields in
            "{'manager':'\(name)','subresource':'\(fields.hasPrefix("'f:status'") ? "status" : "")','fieldsV1':{\(fields)}}"
        }.joined(separator: ",")
        let text =
            "{'apiVersion':'v1','kind':'\(kind)','metadata':{'uid':'\(uid)','managedFields':[\(entries)]\(metadata)},\(body)}"
        store.write(path, text.replacing("'", with: "\""))
    }

    private func log(
        _ selection: DeletionSelection = DeletionSelection(), after index: UInt64 = 0, by managers: [String] = []
    )
        -> EditLog
    {
        store.changes.filter { $0.index > index }.reduce(into: EditLog(selection: selection, managers: managers)) {
            $0.add($1)
        }
    }

    /// The changed fields after the first write, each with what `kube revert` does.
    private func verdicts(after index: UInt64 = 1, naming path: String? = nil, by managers: [String] = []) -> [String] {
        var selection = DeletionSelection()
        selection.object = path.map(store.key)
        return log(selection, after: index, by: managers).edited.compactMap { ObjectEdit($0) }.flatMap { edit in
            edit.lines(isReversed: false).map { (edit.object.doubt == nil ? "revert " : "leave ") + $0 }
        }
    }

    /// The objects that the revert of the first edited object needs.
    private func needs() throws -> [String] {
        let edit = try #require(edits.first)
        let check = store.changes.reduce(into: ReferenceCheck()) { $0.add($1) }
        return check.objects(neededBy: try patches(edit), of: edit.key).map(\.argumentText)
    }

    private var edits: [ObjectEdit] { log().edited.compactMap { ObjectEdit($0) } }
    private var lines: [String] { edits.flatMap { $0.lines(isReversed: false) } }
    private var entries: [EditLog.Entry] { log().entries { _ in "COMMAND" } }

    private func patches(_ earlier: ObjectEdit? = nil) throws -> ObjectEdit.Patches {
        let edit = try #require(earlier ?? edits.first)
        return try edit.patches(for: store.states[edit.key]?.value)
    }

    private func operations(_ patch: JSONValue?) -> [String] {
        (patch?.elements ?? []).map { $0.members.map(\.value.line).joined(separator: " ").replacing("\"", with: "") }
    }

    /// Without the last operation, which marks the write as a revert's.
    private func valueOperations(_ earlier: ObjectEdit? = nil) throws -> [String] {
        operations(try patches(earlier).values).dropLast()
    }

    @Test(arguments: ["", "\u{78}\u{01}"])
    func patchNamesNoFieldByItsNumber(unknown: String) throws {
        func field(_ number: UInt8, _ text: String) -> String { store.field(number, text) }
        func write(_ body: String) {
            let type = field(1, field(1, "v1") + field(2, "Service"))
            store.write("services/specs/n/s", "k8s\0" + type + field(2, field(1, field(5, "u")) + field(2, body)))
        }
        // A port, which may have a field 15, and a selector whose key only looks like a number.
        write(field(1, field(1, "web") + unknown) + field(2, field(1, "80") + field(2, "a")))
        write("")
        let edit = try #require(log(after: 1).edited.compactMap { ObjectEdit($0) }.first)
        if unknown.isEmpty {
            #expect(try patches(edit).values?.line.contains(#""80":"a""#) == true)
        } else {
            #expect(throws: ObjectEdit.Conflict.unknownField(number: "15")) { try patches(edit) }
        }
    }

    @Test func statusIsLeftOutAndAControllersWriteIsListedButLeft() {
        put("'image':1,'replicas':1,'status':1")
        put("'image':2,'replicas':1,'status':2", by: ["ci": "'f:image':{}"])
        put(
            "'image':2,'replicas':5,'status':3",
            by: ["ci": "'f:image':{}", "kube-controller-manager": "'f:replicas':{}"])
        put(
            "'image':3,'replicas':5,'status':4",
            by: ["ci": "'f:image':{}", "kube-controller-manager": "'f:replicas':{}"])
        #expect(
            verdicts() == ["revert ~ image: 1 -> 3  (by ci)", "leave ~ replicas: 1 -> 5  (by kube-controller-manager)"])
    }

    @Test func scalingWithoutAManagerIsLeftIfAnAutoscalerHasActed() {
        for count in 1...2 { put("'spec':{'replicas':\(count)}") }
        #expect(verdicts() == ["revert ~ spec.replicas: 1 -> 2  (by unknown)"])
        for time in 1...2 {
            put(
                "'spec':{'scaleTargetRef':{'kind':'K','name':'c'}},'status':{'lastScaleTime':\(time)}",
                at: "horizontalpodautoscalers/n/h")
        }
        #expect(verdicts() == ["leave ~ spec.replicas: 1 -> 2  (by unknown)"])
        #expect(verdicts(naming: "configmaps/n/c", by: ["unknown"]) == ["revert ~ spec.replicas: 1 -> 2  (by unknown)"])
        put("'spec':{'replicas':0}")
        #expect(verdicts() == ["revert ~ spec.replicas: 1 -> 0  (by unknown)"])
    }

    @Test func removalOfAControllersFieldIsListedAndRevertedOnRequest() {
        put("'a':1,'b':1", by: ["kube-controller-manager": "'f:a':{},'f:b':{}"])
        put("'a':1", by: ["kube-controller-manager": "'f:a':{}"])
        for managers in [[], ["ci"]] { #expect(verdicts(by: managers) == ["leave - b: 1  (by unknown)"]) }
        #expect(verdicts(by: ["unknown"]) == ["revert - b: 1  (by unknown)"])
        #expect(verdicts(naming: "configmaps/n/c") == ["revert - b: 1  (by unknown)"])
    }

    @Test(arguments: [false, true]) func writeIsHiddenOnlyIfBothItsManagerAndItsObjectPointToAController(hasOwner: Bool)
    {
        for value in 1...2 {
            let owner = hasOwner ? ",'ownerReferences':[{'uid':'o'}]" : ""
            put("'a':\(value)", by: ["k3s": "'f:a':{}", "k3s": "'f:status':{}"], metadata: owner)
        }
        #expect(verdicts() == (hasOwner ? [] : ["leave ~ a: 1 -> 2  (by k3s)"]))
        #expect(verdicts(by: ["k3s"]) == ["revert ~ a: 1 -> 2  (by k3s)"])
    }

    @Test(arguments: [false, true]) func endpointsOfARenamedControllerAreNotReverted(hasLabel: Bool) {
        let label = hasLabel ? ",'labels':{'endpoints.kubernetes.io/managed-by':'endpoint-controller'}" : ""
        for value in 1...2 {
            put("'a':\(value)", by: ["k3s": "'f:a':{}"], at: "services/endpoints/n/e", metadata: label)
        }
        #expect(verdicts() == (hasLabel ? [] : ["leave ~ a: 1 -> 2  (by k3s)"]))
    }

    @Test func editOfAWorkloadsPodIsListedButLeft() {
        let owner = ",'ownerReferences':[{'apiVersion':'apps/v1','kind':'ReplicaSet','uid':'o'}]"
        for value in 1...2 { put("'a':\(value)", by: ["kubectl": "'f:a':{}"], at: "pods/n/web", metadata: owner) }
        #expect(verdicts() == ["leave ~ a: 1 -> 2  (by kubectl)"])
    }

    @Test func newObjectIsLeftUnlessItIsNamed() {
        put("'a':1", by: ["kubelet": "'f:a':{}"])
        put("'a':1,'b':1", by: ["kubelet": "'f:a':{}", "kubeadm": "'f:b':{}"])
        #expect(verdicts(after: 0) == ["leave + b: 1  (by kubeadm)"])
        #expect(entries.last?.lines.last?.hasSuffix("created in that time. To revert it anyway: COMMAND") == true)
        #expect(verdicts(after: 0, naming: "configmaps/n/c") == ["revert + b: 1  (by kubeadm)"])
    }

    @Test(arguments: [("kubectl-create", "revert"), ("app-server", "leave")])
    func onlyKubectlOverwritesAnObjectByCreatingItAgain(manager: String, verdict: String) {
        put("'a':1")
        store.delete("configmaps/n/c")
        put("'a':2", by: [manager: "'f:a':{}"], uid: "new")
        #expect(verdicts() == ["\(verdict) ~ a: 1 -> 2  (by \(manager))"])
    }

    @Test func writeOfAnUnselectedManagerIsNeverUndone() throws {
        put("'a':1,'b':1,'c':1")
        put("'a':2,'b':1,'c':1", by: ["ci": "'f:a':{}"])
        put("'a':2,'b':1,'c':2", by: ["ci": "'f:a':{}", "other": "'f:c':{}"])
        #expect(verdicts(by: ["ci"]) == ["revert ~ a: 1 -> 2  (by ci)"])
        put("'a':3,'b':1,'c':2", by: ["other": "'f:a':{},'f:c':{}"])
        put("'a':3,'b':2,'c':2", by: ["ci": "'f:b':{}", "other": "'f:a':{},'f:c':{}"])
        let edit = ObjectEdit(try #require(log(after: 1, by: ["ci"]).edited.first))
        #expect(throws: ObjectEdit.Conflict.shared(path: "a", manager: "other")) { try patches(edit) }
    }

    @Test func revertIsRecognisedAlsoIfItOnlyRemovesOrAnEditFollows() throws {
        put("'b':1", by: ["ci": "'f:b':{}"])
        put("'a':1,'b':1", by: ["ci": "'f:a':{},'f:b':{}"])
        #expect(
            operations(try patches().values).last?.hasPrefix("add /metadata/managedFields/- {manager:etclite-revert")
                == true)
        put(
            "'b':1", by: ["ci": "'f:b':{}", "etclite-revert": "'f:metadata':{'f:annotations':{'f:etclite-revert':{}}}"])
        #expect(log(after: 2).edited.map { ObjectEdit($0)?.undoesRevert } == [true])
        put("'b':1", by: ["ci": "'f:b':{}"])
        put("'a':2,'b':1", by: ["ci": "'f:a':{},'f:b':{}"])
        #expect(log(after: 2).edited.map { ObjectEdit($0)?.undoesRevert } == [true])
        #expect(edits.map(\.undoesRevert) == [false])
    }

    @Test func earlierTemplateNeedsItsRequiredAndItsDeletedReferences() throws {
        put("'a':1", at: "secrets/n/deleted")
        store.delete("secrets/n/deleted")
        for name in ["old", "new"] {
            let sources = [
                "{'configMapRef':{'name':'\(name)'}}", "{'secretRef':{'name':'extra-\(name)','optional':true}}",
                "{'secretRef':{'name':'deleted'}}", "{'secretRef':{'name':'same'}}",
            ]
            put("'spec':{'envFrom':[\(sources.joined(separator: ","))]}", at: "deployments/n/app")
        }
        #expect(try needs() == ["configmaps old -n n", "secrets deleted -n n"])
    }

    @Test func earlierTemplateNeedsADeletedAccountThatIsNamedLikeItsConfigMap() throws {
        for path in ["serviceaccounts/n/old", "configmaps/n/old"] { put("'a':1", at: path) }
        for path in ["serviceaccounts/n/old", "configmaps/n/old"] { store.delete(path) }
        for name in ["old", "new"] {
            put("'spec':{'serviceAccountName':'\(name)','configMapRef':{'name':'\(name)'}}", at: "deployments/n/app")
        }
        #expect(try needs() == ["configmaps old -n n", "serviceaccounts old -n n"])
    }

    @Test func earlierSelectorNeedsTheDeletedWorkloadThatItChose() throws {
        for color in ["blue", "red"] {
            put(
                "'spec':{'template':{'metadata':{'labels':{'app':'web','color':'\(color)'}}}}",
                at: "deployments/n/web-\(color)")
            store.delete("deployments/n/web-\(color)")
        }
        for color in ["blue", "green"] {
            put("'spec':{'selector':{'app':'web','color':'\(color)'}}", at: "services/specs/n/web")
        }
        #expect(try needs() == ["deployments web-blue -n n"])
    }

    @Test func earlierTemplateNeedsTheKeysThatItNamed() throws {
        for name in ["OLD", "NEW"] {
            put("'spec':{'secretKeyRef':{'name':'db','key':'\(name)'}}", at: "deployments/n/app")
        }
        let edit = try #require(edits.first)
        let entry = try #require(ReferenceCheck().entries(neededBy: try patches(edit), of: edit.key).first)
        put("'data':{'NEW':'eA=='}", at: "secrets/n/db")
        #expect(entry.name == "OLD" && entry.isMissing(in: store.states[entry.object]?.value ?? []))
        put("'data':{'OLD':'eA=='}", at: "secrets/n/db")
        #expect(!entry.isMissing(in: store.states[entry.object]?.value ?? []))
    }

    @Test func reclaimPolicyOfAReleasedVolumeIsNotRevertedToDelete() throws {
        for (policy, phase) in [("Delete", "Bound"), ("Retain", "Bound"), ("Retain", "Released")] {
            put(
                "'spec':{'persistentVolumeReclaimPolicy':'\(policy)'},'status':{'phase':'\(phase)'}",
                at: "persistentvolumes/v")
        }
        #expect(throws: ObjectEdit.Conflict.deletesStorage) { try patches() }
    }

    @Test func earlierTextNeedsTheDeletedObjectsOfItsNameThatItCanReach() throws {
        let paths = [
            "services/specs/n/old", "services/specs/far/old", "services/specs/other/old", "storageclasses/old",
        ]
        for path in paths { put("'a':1", at: path) }
        for path in paths { store.delete(path) }
        for name in ["old", "new"] { put("'spec':{'backend':'\(name)','in':'far'}", at: "example.com/routes/n/r") }
        #expect(try needs() == ["services old -n far", "services old -n n", "storageclasses old"])
    }

    @Test(arguments: [("node.kubernetes.io/not-ready", 0), ("node.kubernetes.io/out-of-service", 1), ("dedicated", 1)])
    func onlyTheTaintsOfUsersCount(key: String, count: Int) {
        for spec in ["'taints':[{'key':'\(key)'}]", ""] { put("'spec':{\(spec)}", at: "minions/one", kind: "Node") }
        #expect(edits.count == count)
    }

    @Test func fieldReturnsToTheLastValueOfItsController() {
        put("'a':1,'crt':1")
        put("'a':2,'crt':1", by: ["kubectl": "'f:a':{}"])
        put("'a':2,'crt':2", by: ["kubectl": "'f:a':{}", "cert-manager": "'f:crt':{}"])
        put("'a':2,'crt':3", by: ["kubectl": "'f:a':{},'f:crt':{}"])
        #expect(
            verdicts() == [
                "revert ~ a: 1 -> 2  (by kubectl)", "revert ~ crt: 2 -> 3  (by kubectl)",
                "leave ~ crt: 1 -> 2  (by cert-manager)",
            ])
    }

    @Test func oldSystemTaintDoesNotReturn() throws {
        for spec in ["'taints':[{'key':'a'},{'key':'node.kubernetes.io/unreachable'}]", ""] {
            put("'spec':{\(spec)}", kind: "Node")
        }
        #expect(try valueOperations().last == "add /spec/taints [{key:a}]")
    }

    @Test func addressOfAServiceIsLeftOut() {
        for value in 1...2 { put("'spec':{'clusterIP':'\(value)','clusterIPs':['\(value)']}", kind: "Service") }
        #expect(edits.isEmpty)
    }

    @Test func ownedObjectIsRevertedOnlyForKubectlOrByName() {
        let owner = ",'ownerReferences':[{'uid':'o'}]"
        for value in 1...2 { put("'a':\(value)", by: ["operator": "'f:a':{}"], metadata: owner) }
        #expect(verdicts() == ["leave ~ a: 1 -> 2  (by operator)"])
        #expect(verdicts(naming: "configmaps/n/c") == ["revert ~ a: 1 -> 2  (by operator)"])
        put("'a':3", by: ["kubectl-edit": "'f:a':{}"], metadata: owner)
        #expect(verdicts() == ["leave ~ a: 1 -> 2  (by operator)", "revert ~ a: 2 -> 3  (by kubectl-edit)"])
    }

    @Test func removalIsNotAttributedToTheManagerThatLostTheField() {
        put("'a':1,'b':1", by: ["helm": "'f:a':{},'f:b':{}"])
        put("'a':1", by: ["helm": "'f:a':{}"])
        #expect(lines == ["- b: 1  (by unknown)"])
    }

    @Test(arguments: [("n", "app=web", 1), ("n", "app=typo", 1), ("n", "app=db", 0), ("other", "app=web", 0)])
    func labelsOfEitherStateSelect(namespace: String, labels: String, count: Int) {
        for name in ["web", "typo"] { put("'a':1", metadata: ",'labels':{'app':'\(name)'}") }
        store.changes.removeFirst()
        var selection = DeletionSelection()
        selection.namespace = namespace
        selection.labels = LabelSelector(labels)
        #expect(log(selection).edited.count == count)
    }

    @Test func creationsDeletionsAndEncryptedWritesAreNamed() {
        put("'a':1")
        store.delete("pods/n/pod", "replicasets/n/set", "deployments/n/web")
        for text in ["a", "b"] {
            for path in ["secrets/n/s", "leases/n/l"] { store.write(path, "k8s:enc:aescbc:v1:k:" + text) }
        }
        #expect(
            entries.map { $0.json.member("change")?.scalarText } == ["created", "deleted", "created", "unreadable"])
    }

    @Test func secretDataIsOnlyInThePatch() throws {
        for text in ["PRIVATE1", "PRIVATE2"] {
            let copy = ",'annotations':{'kubectl.kubernetes.io/last-applied-configuration':'\(text)'}"
            put("'data':{'p':'\(text)'}", at: "secrets/n/s", kind: "Secret", metadata: copy)
        }
        #expect(lines.count == 1)
        for entry in entries { #expect(!"\(entry.lines) \(entry.json.line)".contains("PRIVATE")) }
        #expect(operations(try patches().values).count { $0.hasSuffix("PRIVATE1") } == 2)
    }

    @Test func patchIsGuardedAndFindsElementsAtTheirPresentPositions() throws {
        put("'l':[{'name':'web','a/b':1}]")
        put("'l':[{'name':'web','a/b':2}]")
        let edit = edits.first
        put("'l':[{'name':'new'},{'name':'web','a/b':2}]")
        #expect(
            try valueOperations(edit) == [
                "test /metadata/uid u", "test /l/1/name web", "test /l/1/a~1b 2", "add /l/1/a~1b 1",
            ])
    }

    @Test func elementsReturnInTheirOrderAndAListWithoutNamesAsAWhole() throws {
        put("'l':[{'name':'a'},{'name':'b'},{'name':'c'}],'rules':[{'x':1},{'x':2}]")
        put("'l':[{'name':'z'},{'name':'b'}],'rules':[{'x':2}]")
        let expected = [
            "test /metadata/uid u", "test /l [{name:z},{name:b}]", "test /rules [{x:2}]", "remove /l/0",
            "add /l/0 {name:a}",
            "add /l/2 {name:c}", "add /rules [{x:1},{x:2}]",
        ]
        #expect(try valueOperations() == expected)
    }

    @Test func laterChangeOfAnEditedFieldOrOfTheUIDIsAConflict() {
        for value in 1...2 { put("'a':\(value)") }
        let edit = edits.first
        put("'a':3")
        #expect(throws: ObjectEdit.Conflict.changedAgain(path: "a")) { try patches(edit) }
        put("'a':2", uid: "other")
        #expect(throws: ObjectEdit.Conflict.replaced) { try patches(edit) }
    }

    @Test func recreatedObjectGetsTheValuesOfItsPredecessor() throws {
        put("'a':1")
        store.delete("configmaps/n/c")
        put("'a':2", uid: "new")
        #expect(try valueOperations() == ["test /metadata/uid new", "test /a 2", "add /a 1"])
    }

    @Test func fieldsReturnToTheirManagersEvenAfterAnInterruption() throws {
        let original: KeyValuePairs = ["ci": "'f:d':{'.':{},'f:a':{}}"]
        let expected = "add /metadata/managedFields [{manager:ci,fieldsType:FieldsV1,fieldsV1:{f:d:{.:{},f:a:{}}}}]"
        put("'d':{'a':1}", by: original)
        put("'d':{'a':2}", by: ["ci": "'f:d':{}", "kubectl": "'f:d':{'f:a':{}}"])
        #expect(operations(try patches().managers) == ["test /metadata/uid u", "test /d/a 1", expected])
        put("'d':{'a':1}", by: ["ci": "'f:d':{}", "etclite-revert": "'f:d':{'f:a':{}}"])
        #expect(try patches().values == nil)
        #expect(operations(try patches().managers).last == expected)
        put("'d':{'a':1}", by: original)
        #expect(try patches().managers == nil)
    }

    @Test func fieldReturnsToAManagerThatHasEditedItsOwnValue() throws {
        for value in 1...2 { put("'a':\(value)", by: ["ci": "'f:a':{}"]) }
        let edit = edits.first
        put("'a':1", by: ["etclite-revert": "'f:a':{}"])
        let expected = "add /metadata/managedFields [{manager:ci,fieldsType:FieldsV1,fieldsV1:{f:a:{}}}]"
        #expect(operations(try patches(edit).managers).last == expected)
    }

    @Test(arguments: [("a.b-c", "n", "advice"), ("a", "other", "warning"), ("--a=b", "n", "none"), ("a", "-n", "none")])
    func helmAdviceNeedsValidNamesAndWarnsOfAnotherNamespace(name: String, namespace: String, expected: String) throws {
        let release =
            ",'annotations':{'meta.helm.sh/release-name':'\(name)','meta.helm.sh/release-namespace':'\(namespace)'}"
        for value in 1...2 { put("'a':\(value)", by: ["helm": "'f:a':{}"], metadata: release) }
        let rollback = log().rollback(of: try #require(edits.first))
        #expect((rollback.map { $0.warning == nil ? "advice" : "warning" } ?? "none") == expected)
    }

    @Test func helmUpgradesPointToTheVersionBeforeTheFirst() {
        let release = ",'annotations':{'meta.helm.sh/release-name':'shop','meta.helm.sh/release-namespace':'n'}"
        put("'a':1", by: ["helm": "'f:a':{}"], metadata: release)
        for version in 9...10 {
            put("'a':1", at: "secrets/n/sh.helm.release.v1.shop.v\(version)")
            put("'a':\(version)", by: ["helm": "'f:a':{}"], metadata: release)
        }
        #expect(edits.map { log().rollback(of: $0)?.words.commandText } == ["helm rollback shop 8 -n n"])
    }

    @Test func podNeedsARestartOnlyIfItMayHaveReadTheBadValues() {
        let variables = "'spec':{'containers':[{'envFrom':[{'configMapRef':{'name':'c'}}]}]}"
        put("'data':1")
        put(variables, at: "pods/n/early")
        put(
            "'spec':{'containers':[{'volumeMounts':[{'name':'v'}]}],'volumes':[{'name':'v','configMap':{'name':'c'}}]}",
            at: "pods/n/files")
        put("'data':2")
        put(variables, at: "pods/n/late")
        put(variables.replacing("configMap", with: "secret"), at: "pods/n/other")
        let stale = store.states.compactMap { StalePod($0.key, $0.value, edits: edits) }
        #expect(stale.map { "\($0.key.name) \($0.reason)" }.sorted() == ["files mounted", "late readAtStart"])
    }

    @Test func historyNamesTheManagerAndShowsStatusOnRequest() throws {
        for value in 1...2 { put("'status':\(value)", by: ["kubelet": "'f:status':{}"]) }
        let change = try #require(store.changes.last)
        #expect(change.objectText(.init(), showsStatus: false) == nil)
        #expect(change.objectText(.init(), showsStatus: true)?.hasSuffix("by kubelet\n    ~ status: 1 -> 2") == true)
        #expect(change.objectJSON(.init()).member("after", "status")?.scalarText == "2")
    }

    @Test func onlyStatusAndManagersMakeAStatusUpdate() {
        func object(_ kind: String = "Node", label: String = "a", spec: String = "a", third: String = "a") -> [UInt8] {
            stored(
                kind: kind, field(1, entry(11, "l", label), field(17, field(1, third))), field(2, spec), field(3, third)
            )
        }
        #expect(ObjectSettings.isStatusUpdate(from: object(), to: object(third: "b")))
        #expect(!ObjectSettings.isStatusUpdate(from: object(), to: object(label: "b")))
        #expect(!ObjectSettings.isStatusUpdate(from: object(), to: object(spec: "b")))
        // The third field of a ConfigMap is its binary data.
        #expect(!ObjectSettings.isStatusUpdate(from: object("ConfigMap"), to: object("ConfigMap", third: "b")))
    }

    @Test func objectsOfOneEntryAreInKeyOrder() {
        let names = (0..<10).map { "c\($0)" }
        for name in names { put("'a':1", at: "configmaps/n/" + name) }
        for position in store.changes.indices { store.changes[position].index = 1 }
        #expect(log().edited.map(\.key.name) == names)
    }
}
