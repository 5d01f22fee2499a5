import History
import Testing

@testable import Kubernetes

/// A store and its history. Objects are named by their keys below `/registry/`. An object's UID is its name unless one
/// is given.
class ObjectHistory {
    static let crd = "apiextensions.k8s.io/customresourcedefinitions/dbs.example.com"

    var states: [ObjectKey: KeyState] = [:]
    var changes: [KeyChange] = []
    var seconds: Int64 = 1

    init() {
        put("namespaces/n", "deployments/n/web")
        put("replicasets/n/set", owners: ["web"])
        put("pods/n/pod", owners: ["set"])
    }

    func key(_ path: String) -> ObjectKey {
        ObjectKey(Array("/registry/\(path)".utf8)) ?? ObjectKey(resource: "?", name: path)
    }

    /// A short protobuf field.
    func field(_ number: UInt8, _ text: String) -> String {
        String(decoding: [number << 3 | 2, UInt8(text.utf8.count)], as: UTF8.self) + text
    }

    func write(_ path: String, _ value: String?) {
        let key = key(path)
        let revision = Int64(changes.count + 1)
        let old = states[key]
        let new = value.map {
            KeyState(
                value: Array($0.utf8), created: old?.created ?? revision, modified: revision,
                version: (old?.version ?? 0) + 1)
        }
        changes.append(
            KeyChange(
                space: .v3, key: key.bytes(), index: UInt64(revision), revision: revision,
                time: seconds * 1_000_000_000,
                user: nil,
                client: [], action: value == nil ? .delete : .put, before: old, after: new))
        states[key] = new
    }

    func put(
        _ paths: String..., uid: String? = nil, owners: [String] = [], kind: String = "Deployment",
        marked: Bool = false,
        labels: String = "{}", spec: String = "{}", status: String = "{}"
    ) {
        let references = owners.map { #"{"apiVersion":"apps/v1","kind":"\#(kind)","name":"\#($0)","uid":"\#($0)"}"# }
        let more =
            #""ownerReferences":[\#(references.joined(separator: ","))]"# + (marked ? #","deletionTimestamp":"t""# : "")
        for path in paths {
            let metadata = #"{"uid":"\#(uid ?? key(path).name)","labels":\#(labels),\#(more)}"#
            write(path, #"{"apiVersion":"v1","kind":"K","metadata":\#(metadata),"spec":\#(spec),"status":\#(status)}"#)
        }
    }

    func delete(_ paths: String...) { for path in paths { write(path, nil) } }

    var log: DeletionLog { changes.reduce(into: DeletionLog()) { $0.add($1) } }
    var groups: [[String]] { log.deletions().map { $0.removals.map(\.key.name) } }

    /// - Parameter root: Selects the first deletion of this name.
    func accident(_ root: String? = nil, in window: DeletionSelection = DeletionSelection()) throws -> Accident {
        var selection = window
        if let root {
            let found = try #require(log.deletions().first { $0.root.key.name == root }).root
            selection.object = found.key
            selection.upTo = found.change.index
        }
        var accident = try #require(Accident(log, selection: selection))
        for (keys, start, end) in accident.reads {
            for change in changes where keys.contains(change.key) && change.index > start && change.index <= end {
                accident.add(change)
            }
        }
        return accident
    }

    func plan(_ root: String? = nil, in window: DeletionSelection = DeletionSelection(), force: Bool = false) throws
        -> (
            plan: UndeletePlan, cluster: ClusterState
        )
    {
        var options = UndeletePlan.Options()
        options.isForced = force
        let accident = try accident(root, in: window)
        var plan = UndeletePlan(accident, options: options)
        var cluster = ClusterState()
        let directories = plan.rivalPrefixes { states[$0] == nil }.union(
            WorkloadCheck(accident, plan).directoriesToRead)
        let wanted = cluster.keysToRead(for: plan)
        cluster.update(
            states.filter { key, _ in
                wanted.contains(key) || directories.contains { key.bytes().starts(with: $0.bytes()) }
            })
        for (key, state) in states { cluster.addFormat(key, state) }
        plan.compare(with: cluster)
        return (plan, cluster)
    }

    func verdicts(_ root: String? = nil, in window: DeletionSelection = DeletionSelection(), force: Bool = false) throws
        -> [String: UndeletePlan.Verdict]
    {
        Dictionary(
            uniqueKeysWithValues: try plan(root, in: window, force: force).plan.items.map { ($0.key.name, $0.verdict) })
    }

    var order: [[[String]]] {
        let nodes = states.sorted { $0.key.bytes().lexicographicallyPrecedes($1.key.bytes()) }.map {
            ObjectNode($0.key, value: $0.value.value)
        }
        return WriteOrder(nodes).stages.map { $0.map { $0.map { nodes[$0].key.name } } }
    }
}
