import Auth
import EtcdProto
import FoundationEssentials
import MVCC
import StorageFiles
import SwiftProtobuf

/// The v3 users, roles and authentication switch in the buckets `auth`, `authRoles` and `authUsers` of etcd's database.
enum AuthBuckets {
    static func read(_ file: BoltFile) throws(StorageError) -> V3AuthStore {
        let flag = try file.value(of: "authEnabled", in: "auth").map(Array.init) ?? [0]
        let revision: UInt64? = try file.value(of: "authRevision", in: "auth").map { $0.bigEndian(at: 0) } ?? 0
        guard flag == [0] || flag == [1], let revision, revision < UInt64(Int64.max) / 2 else {
            throw .corrupted(
                file: file.path, location: "bucket auth", reason: "the switch or the revision is not valid")
        }
        let users = try records(in: "authUsers", of: file) { (name, user: Etcdfiles_User) in
            V3User(
                name: name, password: user.options.noPassword ? nil : Array(user.password),
                roles: Set(user.roles.map(AuthName.init)).sorted { $0.lexicographicallyPrecedes($1) })
        }
        let roles = try records(in: "authRoles", of: file) { (name, role: Authpb_Role) in
            V3Role(name: name, grants: merged(role.keyPermission.compactMap(RangePermission.init)))
        }
        return V3AuthStore(isEnabled: flag == [1], revision: max(revision, 1), users: users, roles: roles)
    }

    private static func records<Message: SwiftProtobuf.Message, Record>(
        in bucket: String, of file: BoltFile, _ convert: (AuthName, Message) -> Record
    ) throws(StorageError) -> [Record] {
        var pairs = try file.pairs(in: bucket)
        var records = [Record]()
        var previous = AuthName()
        while let pair = try pairs.next() {
            guard previous.lexicographicallyPrecedes(pair.key) else {
                throw .corrupted(file: file.path, location: "bucket \(bucket)", reason: "the names are not in order")
            }
            previous = Array(pair.key)
            records.append(convert(previous, try decode(pair.value, of: file.path)))
        }
        return records
    }

    /// etcd can hold one range twice in a role, and revokes both at once. Here a range appears once.
    private static func merged(_ grants: [RangePermission]) -> [RangePermission] {
        var result = [RangePermission]()
        var positions = [KeyRange: Int]()
        for grant in grants.sorted(by: { $0.range.start.lexicographicallyPrecedes($1.range.start) }) {
            if let position = positions[grant.range] {
                if result[position].kind != grant.kind { result[position].kind = .readWrite }
            } else {
                positions[grant.range] = result.count
                result.append(grant)
            }
        }
        return result
    }

    /// Writes the three buckets. A hash that is not bcrypt is kept: in etcd it matches no password.
    static func write(_ store: V3AuthStore, to file: inout BoltFileWriter) throws(StorageError) {
        if store.isEnabled { file.put(Array("authEnabled".utf8), [1]) }
        file.put(Array("authRevision".utf8), store.revision.bigEndianBytes)
        file.endBucket("auth")
        for role in store.roles {
            var message = Authpb_Role()
            message.name = Data(role.name)
            message.keyPermission = role.grants.compactMap(Authpb_Permission.init)
            file.put(role.name, try encode(message))
        }
        file.endBucket("authRoles")
        for user in store.users {
            var message = Etcdfiles_User()
            message.name = Data(user.name)
            message.password = Data(user.password ?? [])
            message.roles = user.roles.map { Data($0) }
            message.options.noPassword = user.password == nil
            file.put(user.name, try encode(message))
        }
        file.endBucket("authUsers")
    }
}

extension RangePermission {
    /// Returns nil for a permission that grants nothing in etcd. There, an empty key sorts after all others.
    init?(_ message: Authpb_Permission) {
        guard !message.key.isEmpty, let kind = UInt8(exactly: message.permType.rawValue).flatMap(Kind.init) else {
            return nil
        }
        self.init(kind, KeyRange(key: Array(message.key), rangeEnd: Array(message.rangeEnd)))
    }
}

extension Authpb_Permission {
    /// Returns nil for a range without keys, which etcd does not expect in its interval tree.
    fileprivate init?(_ grant: RangePermission) {
        var range = grant.range
        // No key is empty, so the first key is a zero byte.
        if range.start.isEmpty, range.end != .single { range.start = [0] }
        guard !range.start.isEmpty, !range.isEmpty else { return nil }
        self.init()
        permType = TypeEnum(rawValue: Int(grant.kind.rawValue)) ?? .read
        key = Data(range.start)
        rangeEnd = Data(range.rangeEnd)
    }
}
