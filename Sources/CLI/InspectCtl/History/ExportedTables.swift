import GoCompat
import History
import Kubernetes
import OperatorText
import Presentation
import Recovery
import StorageFiles

/// The tables that `history --into` and `dump --into` write. docs/sql.md lists their columns, which are stable.
extension TableExport {
    static func history(at path: String) throws(StorageError) -> TableExport {
        try TableExport(
            path, table: "history",
            columns: [
                "index": .integer, "revision": .integer, "time": .text, "api": .text, "action": .text, "key": .text,
                "value": .text, "previous_value": .text, "user": .text, "client": .text, "raw_key": .blob,
                "raw_value": .blob, "size": .integer, "raw_previous_value": .blob, "previous_size": .integer,
                "kind": .text, "namespace": .text, "name": .text, "object": .json, "previous_object": .json,
                "manager": .text,
            ])
    }

    func append(_ change: KeyChange) throws(StorageError) {
        let old: KubernetesObject? = Self.decode(change.before, in: change.space)
        let new: KubernetesObject? = Self.decode(change.after, in: change.space)
        let plain: [Cell] = [
            .integer(Int64(clamping: change.index)), .integer(change.revision),
            .text(RFC3339(nanoseconds: change.time).text(.nanoseconds)), .text(change.space.name),
            .text(change.action.name), .name(change.key), .value(change.after?.value), .value(change.before?.value),
            .name(change.user), .name(change.client), .blob(change.key),
        ]
        let objects: [Cell] = [
            Self.json(new), Self.json(old), .name(new?.manager(since: old).map { Array($0.utf8) }),
        ]
        let identity: [Cell] = Self.identity(
            of: change.key, change.after ?? change.before, decoded: change.after == nil ? old : new)
        try append(plain + Self.raw(change.after?.value) + Self.raw(change.before?.value) + identity + objects)
    }

    static func keys(at path: String) throws(StorageError) -> TableExport {
        try TableExport(
            path, table: "keys",
            columns: [
                "api": .text, "key": .text, "value": .text, "create_revision": .integer, "mod_revision": .integer,
                "version": .integer, "lease": .text, "dir": .integer, "expiration": .text, "raw_key": .blob,
                "raw_value": .blob, "size": .integer, "kind": .text, "namespace": .text, "name": .text, "object": .json,
            ])
    }

    func append(_ key: [UInt8], _ state: KeyState, in space: KeySpace) throws(StorageError) {
        let object: KubernetesObject? = Self.decode(state, in: space)
        let value: [UInt8]? = state.isDirectory ? nil : state.value
        let plain: [Cell] = [
            .text(space.name), .name(key), .value(value), .integer(state.created), .integer(state.modified),
            .integer(space == .v3 ? state.version : nil), .text(state.lease == 0 ? nil : GoFormat.lease(state.lease)),
            .integer(state.isDirectory ? 1 : 0),
            .text(state.expirationTime.map { RFC3339(nanoseconds: $0).text(.nanoseconds) }), .blob(key),
        ]
        try append(plain + Self.raw(value) + Self.identity(of: key, state, decoded: object) + [Self.json(object)])
    }

    private static func raw(_ value: [UInt8]?) -> [Cell] { [.blob(value), .integer(value.map { Int64($0.count) })] }

    private static func decode(_ state: KeyState?, in space: KeySpace) -> KubernetesObject? {
        state.flatMap {
            KubernetesObject(
                $0.value, modRevision: space == .v3 ? $0.modified : nil, options: .init(showsManagedFields: true))
        }
    }

    private static func json(_ object: KubernetesObject?) -> Cell { .text(object?.treeWithoutManagedFields.line) }

    /// The kind, the namespace and the name. Of an encrypted object, only the key tells the last two.
    private static func identity(of key: [UInt8], _ state: KeyState?, decoded: KubernetesObject?) -> [Cell] {
        let value: [UInt8] = state?.value ?? []
        var texts: [String] = ["", "", ""]
        if let metadata = decoded?.metadata ?? ObjectMetadata(value) {
            texts = [metadata.kind, metadata.namespace, metadata.name]
        } else if StoredValue.isEncrypted(value), let object = ObjectKey(key) {
            texts = ["", object.namespace, object.name]
        }
        return texts.map { .name($0.isEmpty ? nil : Array($0.utf8)) }
    }
}
