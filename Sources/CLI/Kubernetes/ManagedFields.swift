import GoCompat

/// An object's `metadata.managedFields`: the fields that each client has set. A client chooses its own name.
///
/// See kubernetes.io/docs/reference/using-api/server-side-apply.
struct ManagedFields {
    struct Manager: Hashable {
        let name: String
        let operation: String
        let apiVersion: String
        let subresource: String
    }

    /// One field of one manager. The path has the names of `fieldsV1`, such as `f:data`.
    struct Claim: Hashable {
        let manager: Manager
        let path: [[UInt8]]
    }

    private struct Entry {
        let manager: Manager
        let time: String
        let fields: JSONValue

        var claims: [Claim] { ManagedFields.paths(in: fields).map { Claim(manager: manager, path: $0) } }
    }

    /// Marks a field that is claimed itself, besides some of its parts.
    private static let itself = Array(".".utf8)
    /// Kubernetes accepts no longer name of a manager.
    private static let maxNameBytes = 128

    private let entries: [Entry]

    init(of tree: JSONValue) {
        entries = (tree.member("metadata", "managedFields")?.elements ?? []).map { entry in
            func text(_ name: String) -> String { entry.member(name)?.scalarText ?? "" }
            let manager = Manager(
                name: String(decoding: text("manager").utf8.prefix(Self.maxNameBytes), as: UTF8.self),
                operation: text("operation"), apiVersion: text("apiVersion"), subresource: text("subresource"))
            return Entry(manager: manager, time: text("time"), fields: entry.member("fieldsV1") ?? .null)
        }
    }

    var managers: [Manager] { entries.map(\.manager) }
    var claims: Set<Claim> { Set(entries.flatMap(\.claims)) }

    /// The manager of the write that made these changes. Kubernetes notes none for an update that only removes fields.
    func writer(of changes: [FieldChange], after old: ManagedFields) -> Manager? {
        let updated = entries.filter { entry in
            guard let earlier = old.entries.first(where: { $0.manager == entry.manager }) else { return true }
            return entry.time != earlier.time
                || entry.fields != earlier.fields && !Set(entry.claims).isSubset(of: earlier.claims)
        }
        // The times are whole seconds, so a manager that writes its own fields again may leave its entry as it was.
        return updated.max { $0.time < $1.time }?.manager ?? owner(of: changes.filter { $0.new != nil })
    }

    /// Of the managers of these fields, the one that wrote last.
    func owner(of changes: [FieldChange]) -> Manager? {
        entries.filter { entry in changes.contains { Self.covers(entry.fields, $0.place.steps[...]) } }
            .max { $0.time < $1.time }?.manager
    }

    /// Returns the list with other claims. The managers keep their times.
    func list(with claims: Set<Claim>) -> JSONValue {
        let groups = Dictionary(grouping: claims, by: \.manager).sorted {
            ($0.key.name, $0.key.operation, $0.key.apiVersion, $0.key.subresource)
                < ($1.key.name, $1.key.operation, $1.key.apiVersion, $1.key.subresource)
        }
        let list = groups.map { manager, claims in
            let texts = [
                ("manager", manager.name), ("operation", manager.operation), ("apiVersion", manager.apiVersion),
                ("subresource", manager.subresource), ("time", entries.first { $0.manager == manager }?.time ?? ""),
                ("fieldsType", "FieldsV1"),
            ]
            return JSONValue.object(texts.filter { !$0.1.isEmpty }.map { (Array($0.0.utf8), JSONValue($0.1)) })
                .setting("fieldsV1", to: Self.fields(claims.map { $0.path[...] }).sortedByName)
        }
        // Kubernetes ignores an empty list, and clears the managers for one empty entry.
        return .array(list.isEmpty ? [.object([])] : list)
    }

    private static func covers(_ fields: JSONValue, _ steps: ArraySlice<FieldPath.Step>) -> Bool {
        guard let step = steps.first, !fields.members.isEmpty else { return true }
        return fields.members.contains { name, parts in
            let isNamed =
                switch step {
                case .member(let member): name == Array("f:".utf8) + member
                case .element:
                    (try? JSONValue.parse(Array(name.dropFirst(2)))).flatMap { step.position(in: .array([$0])) } != nil
                }
            return isNamed && covers(parts, steps.dropFirst())
        }
    }

    private static func paths(in fields: JSONValue, below parent: [[UInt8]] = []) -> [[[UInt8]]] {
        fields.members.flatMap { name, parts -> [[[UInt8]]] in
            if name == itself { return [parent] }
            return parts.members.isEmpty ? [parent + [name]] : paths(in: parts, below: parent + [name])
        }
    }

    private static func fields(_ paths: [ArraySlice<[UInt8]>]) -> JSONValue {
        guard paths.contains(where: { !$0.isEmpty }) else { return .object([]) }
        return .object(
            Dictionary(grouping: paths) { $0.first ?? itself }.map { ($0.key, fields($0.value.map { $0.dropFirst() })) }
        )
    }
}

extension KubernetesObject {
    /// The field manager of the write between two stored values, if Kubernetes has noted one. It is not escaped.
    package static func manager(from before: [UInt8]?, to after: [UInt8]?) -> String? {
        let options = Options(showsManagedFields: true)
        return after.flatMap { KubernetesObject($0, options: options) }?
            .manager(since: before.flatMap { KubernetesObject($0, options: options) })
    }

    /// The same for objects that were decoded with their managed fields.
    package func manager(since old: KubernetesObject?) -> String? {
        ManagedFields(of: tree).writer(of: changes(from: old ?? self), after: ManagedFields(of: old?.tree ?? .null))?
            .name
    }

    /// `tree` as kubectl shows it by default, of an object that was decoded with its managed fields.
    package var treeWithoutManagedFields: JSONValue { tree.removingMetadata("managedFields") }
}
