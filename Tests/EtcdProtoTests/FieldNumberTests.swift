import EtcdProto
import Foundation
import SwiftProtobuf
import Testing

/// Decodes bytes written by hand from etcd's field numbers, because a round trip would also pass with wrong numbers.
@Suite("Messages use etcd's field numbers")
struct FieldNumberTests {
    @Test("PutRequest has key 1, value 2, lease 3, and then the flags")
    func putRequestUsesEtcdFieldNumbers() throws {
        let message = try Etcdserverpb_PutRequest(serializedBytes: [
            0x0a, 1, 0x6b, 0x12, 2, 0x76, 0, 0x18, 7, 0x20, 1, 0x28, 1, 0x30, 1,
        ])
        #expect(message.key == Data([0x6b]) && message.value == Data([0x76, 0]) && message.lease == 7)
        #expect(message.prevKv && message.ignoreValue && message.ignoreLease)
    }

    @Test("WatchResponse.events is field 11 and Compare.range_end is field 64")
    func nonConsecutiveFieldNumbersMatchEtcd() throws {
        let event = try Etcdserverpb_WatchResponse(serializedBytes: [0x10, 3, 0x5a, 7, 0x08, 1, 0x12, 3, 0x0a, 1, 0x6b])
        #expect(
            event.watchID == 3 && event.events.count == 1 && event.events.first?.type == .delete
                && event.events.first?.kv.key == Data([0x6b]))
        let compare = try Etcdserverpb_Compare(serializedBytes: [
            0x08, 3, 0x10, 4, 0x1a, 1, 0x61, 0x40, 5, 0x82, 0x04, 1, 0x62,
        ])
        #expect(
            compare.result == .notEqual && compare.target == .lease && compare.lease == 5
                && compare.rangeEnd == Data([0x62]))
    }

    @Test("JSON has proto field names, 64-bit numbers as strings, base64 bytes and no zero values")
    func jsonEncodingMatchesEtcd() throws {
        var response = Etcdserverpb_RangeResponse()
        response.header.clusterID = 9
        response.header.raftTerm = 2
        response.kvs = [
            .with {
                $0.key = Data([0x61])
                $0.createRevision = 4
            }
        ]
        response.count = 1
        var options = JSONEncodingOptions()
        options.preserveProtoFieldNames = true
        #expect(
            try response.jsonString(options: options)
                == #"{"header":{"cluster_id":"9","raft_term":"2"},"kvs":[{"key":"YQ==","create_revision":"4"}],"count":"1"}"#
        )
    }
}
