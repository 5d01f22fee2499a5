import FoundationEssentials
import SwiftProtobuf

extension Etcdserverpb_SnapshotResponse {
    /// Field 1000 with the value true: the snapshot may lack acknowledged writes.
    ///
    /// etcd's clients skip it. It is not in the `.proto` file, because strict readers of JSON would reject it.
    package static let staleMark: [UInt8] = [0xc0, 0x3e, 0x01]

    package var mayBeStale: Bool { unknownFields.data.elementsEqual(Self.staleMark) }
}
