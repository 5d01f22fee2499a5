import EtcdProto
import FoundationEssentials

/// An alarm of an etcd cluster. It restricts the writes on all members, whichever one it names.
package struct EtcdAlarm: Hashable {
    package enum Kind: Int {
        case noSpace = 1
        case corrupt = 2
    }

    package let kind: Kind
    /// 0 if etcd could not tell which member is at fault.
    package let member: UInt64

    init?(_ type: Etcdserverpb_AlarmType, member: UInt64) {
        guard let kind = Kind(rawValue: type.rawValue) else { return nil }
        self.kind = kind
        self.member = member
    }
}

extension Etcdfiles_InternalRaftRequest {
    /// Field 10, which files.proto does not declare. The only undeclared field before it is the request ID, a varint.
    var alarm: Etcdserverpb_AlarmRequest? {
        let idTag: UInt8 = 1 << 3
        let alarmTag: UInt8 = 10 << 3 | 2
        var bytes = Array(unknownFields.data)[...]
        if bytes.first == idTag { bytes = bytes.dropFirst().drop { $0 >= 0x80 }.dropFirst() }
        guard bytes.popFirst() == alarmTag, let length = bytes.popFirst(), length < 0x80 else { return nil }
        return try? Etcdserverpb_AlarmRequest(serializedBytes: Array(bytes.prefix(Int(length))))
    }
}
