import GoCompat
import History
import Kubernetes
import OperatorText
import Presentation
import Recovery
import StorageFiles

/// The tables that `history --into` and `dump --into` write. docs/sql.md lists their columns, which are stable.
final class ObjectTable {
    private typealias Cell = TableExport.Cell

    private let table: TableExport
    /// The numbers of rows whose Kubernetes object is missing, by reason.
    private var undecoded: [String: Int] = [:]

    private init(_ path: String, table: String, columns: KeyValuePairs<String, TableExport.ColumnType>)
        throws(StorageError)
    {
        self.table = try TableExport(path, table: table, columns: columns)
    }

    var undecodedCount: Int { undecoded.values.reduce(0, +) }

    /// A query for a field would miss the undecoded objects in silence, so this reports them.
    func finish(_ errorLine: (String) -> Void) throws(StorageError) {
        try table.finish()
        for (reason, count) in undecoded.sorted(by: <) {
            errorLine(
                "Warning: \(counted(count, "row")) \(count == 1 ? "lacks" : "lack") the decoded object, which is \(reason)."
            )
        }
    }

    private func count(_ key: [UInt8], _ states: (KeyState?, KubernetesObject?)...) {
        let reasons = states.compactMap { state, object in
            object == nil ? state.flatMap { StoredValue.obstacle(to: $0.value, at: key) } : nil
        }
        if let reason = reasons.first { undecoded[reason, default: 0] += 1 }
    }

    static func history(at path: String) throws(StorageError) -> ObjectTable {
        try ObjectTable(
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
        count(change.key, (change.after, new), (change.before, old))
        try table.append(plain + Self.raw(change.after?.value) + Self.raw(change.before?.value) + identity + objects)
    }

    static func keys(at path: String) throws(StorageError) -> ObjectTable {
        try ObjectTable(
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
        count(key, (state, object))
        try table.append(plain + Self.raw(value) + Self.identity(of: key, state, decoded: object) + [Self.json(object)])
    }

    private static func raw(_ value: [UInt8]?) -> [Cell] { [.blob(value), .integer(value.map { Int64($0.count) })] }

    private static func decode(_ state: KeyState?, in space: KeySpace) -> KubernetesObject? {
        state.flatMap {
            KubernetesObject(
                $0.value, modRevision: space == .v3 ? $0.modified : nil, options: .init(showsManagedFields: true))
        }
    }

    private static func json(_ object: KubernetesObject?) -> Cell { .text(object?.treeWithoutManagedFields.line) }

    /// The kind, the namespace and the name. Of an undecoded object, only the key tells the last two.
    private static func identity(of key: [UInt8], _ state: KeyState?, decoded: KubernetesObject?) -> [Cell] {
        let value: [UInt8] = state?.value ?? []
        var texts: [String] = ["", "", ""]
        if let metadata = decoded?.metadata ?? ObjectMetadata(value) {
            texts = [metadata.kind, metadata.namespace, metadata.name]
        } else if StoredValue.obstacle(to: value, at: key) != nil, let object = ObjectKey(key) {
            texts = ["", object.namespace, object.name]
        }
        return texts.map { .name($0.isEmpty ? nil : Array($0.utf8)) }
    }
}
