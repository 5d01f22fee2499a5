/// The numbers of the fields that are encoded by hand, by their messages in Sources/Formats/EtcdProto/protos.
enum Field {
    enum Response {
        static let header: UInt8 = 1
    }

    enum ResponseHeader {
        static let clusterID: UInt8 = 1
        static let memberID: UInt8 = 2
        static let revision: UInt8 = 3
        static let raftTerm: UInt8 = 4
    }

    enum KeyValue {
        static let key: UInt8 = 1
        static let createRevision: UInt8 = 2
        static let modRevision: UInt8 = 3
        static let version: UInt8 = 4
        static let value: UInt8 = 5
        static let lease: UInt8 = 6
    }

    enum RangeResponse {
        static let kvs: UInt8 = 2
        static let more: UInt8 = 3
        static let count: UInt8 = 4
    }

    enum PutResponse {
        static let prevKV: UInt8 = 2
    }

    enum DeleteRangeResponse {
        static let deleted: UInt8 = 2
        static let prevKVs: UInt8 = 3
    }

    enum TxnResponse {
        static let succeeded: UInt8 = 2
        static let responses: UInt8 = 3
    }

    enum ResponseOp {
        static let range: UInt8 = 1
        static let put: UInt8 = 2
        static let deleteRange: UInt8 = 3
        static let txn: UInt8 = 4
    }

    enum WatchResponse {
        static let watchID: UInt8 = 2
        static let created: UInt8 = 3
        static let canceled: UInt8 = 4
        static let compactRevision: UInt8 = 5
        static let cancelReason: UInt8 = 6
        static let fragment: UInt8 = 7
        static let events: UInt8 = 11
    }

    enum Event {
        static let type: UInt8 = 1
        static let kv: UInt8 = 2
        static let prevKV: UInt8 = 3
    }

    enum LeaseGrantResponse {
        static let id: UInt8 = 2
        static let ttl: UInt8 = 3
    }

    enum LeaseKeepAliveResponse {
        static let id: UInt8 = 2
        static let ttl: UInt8 = 3
    }

    enum LeaseTimeToLiveResponse {
        static let id: UInt8 = 2
        static let ttl: UInt8 = 3
        static let grantedTTL: UInt8 = 4
        static let keys: UInt8 = 5
    }

    enum LeaseLeasesResponse {
        static let leases: UInt8 = 2
    }

    enum LeaseStatus {
        static let id: UInt8 = 1
    }

    enum HashResponse {
        static let hash: UInt8 = 2
    }

    enum HashKVResponse {
        static let hash: UInt8 = 2
        static let compactRevision: UInt8 = 3
        static let hashRevision: UInt8 = 4
    }

    enum SnapshotResponse {
        static let remainingBytes: UInt8 = 2
        static let blob: UInt8 = 3
        static let version: UInt8 = 4
    }

    enum LockResponse {
        static let key: UInt8 = 2
    }

    enum LeaderResponse {
        static let kv: UInt8 = 2
    }
}
