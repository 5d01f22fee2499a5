import EtcdProto
import SwiftProtobuf

extension V3 {
    /// A response that `Printer` can print in the `fields`, `json` and `protobuf` formats.
    protocol PrintableResponse: SwiftProtobuf.Message {
        var header: Etcdserverpb_ResponseHeader { get }
        /// The `-w json` output.
        var goJSON: String { get }
    }
}

extension Etcdserverpb_RangeResponse: V3.PrintableResponse {}
extension Etcdserverpb_PutResponse: V3.PrintableResponse {}
extension Etcdserverpb_DeleteRangeResponse: V3.PrintableResponse {}
extension Etcdserverpb_TxnResponse: V3.PrintableResponse {}
extension Etcdserverpb_LeaseGrantResponse: V3.PrintableResponse {}
extension Etcdserverpb_LeaseRevokeResponse: V3.PrintableResponse {}
extension Etcdserverpb_LeaseKeepAliveResponse: V3.PrintableResponse {}
extension Etcdserverpb_LeaseTimeToLiveResponse: V3.PrintableResponse {}
extension Etcdserverpb_LeaseLeasesResponse: V3.PrintableResponse {}
extension Etcdserverpb_MemberAddResponse: V3.PrintableResponse {}
extension Etcdserverpb_MemberRemoveResponse: V3.PrintableResponse {}
extension Etcdserverpb_MemberUpdateResponse: V3.PrintableResponse {}
extension Etcdserverpb_MemberPromoteResponse: V3.PrintableResponse {}
extension Etcdserverpb_AlarmResponse: V3.PrintableResponse {}
extension Etcdserverpb_DowngradeResponse: V3.PrintableResponse {}
extension Etcdserverpb_MoveLeaderResponse: V3.PrintableResponse {}
extension Etcdserverpb_AuthStatusResponse: V3.PrintableResponse {}
extension Etcdserverpb_AuthUserAddResponse: V3.PrintableResponse {}
extension Etcdserverpb_AuthUserGetResponse: V3.PrintableResponse {}
extension Etcdserverpb_AuthUserListResponse: V3.PrintableResponse {}
extension Etcdserverpb_AuthUserDeleteResponse: V3.PrintableResponse {}
extension Etcdserverpb_AuthUserChangePasswordResponse: V3.PrintableResponse {}
extension Etcdserverpb_AuthUserGrantRoleResponse: V3.PrintableResponse {}
extension Etcdserverpb_AuthUserRevokeRoleResponse: V3.PrintableResponse {}
extension Etcdserverpb_AuthRoleAddResponse: V3.PrintableResponse {}
extension Etcdserverpb_AuthRoleGetResponse: V3.PrintableResponse {}
extension Etcdserverpb_AuthRoleListResponse: V3.PrintableResponse {}
extension Etcdserverpb_AuthRoleDeleteResponse: V3.PrintableResponse {}
extension Etcdserverpb_AuthRoleGrantPermissionResponse: V3.PrintableResponse {}
extension Etcdserverpb_AuthRoleRevokePermissionResponse: V3.PrintableResponse {}
