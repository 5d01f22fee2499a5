import Auth
import MVCC
import Members
import Raft
import TestSupport
import Testing
import V2Store

@testable import Codec

/// A released sample never changes. Add a new one under a new name.
@Suite("Golden log entries")
struct GoldenEntryTests {
    private let a = Array("a".utf8)
    private let b = Array("b \n\\".utf8)
    private let c: [UInt8] = [0, 255]

    private var v2: [String: Command] {
        var commands = Dictionary(
            uniqueKeysWithValues: Command.Operation.allCases.map { ("\($0)", Command($0, TreePath("/a"))) })
        var swap = Command(.compareAndSwap, TreePath("/a/b"))
        swap.value = b
        swap.previousValue = c
        swap.previousIndex = 300
        swap.expiration = 1 << 60
        swap.ttlClockOffset = -5
        commands["options"] = swap
        commands["create"]?.isDirectory = true
        commands["delete"]?.isRecursive = true
        commands["update"]?.isRefresh = true
        return commands
    }

    private var v3: [String: MVCCCommand] {
        let put = PutRequest(key: a, value: b)
        var leased = put
        var keepsValue = put
        var keepsLease = PutRequest(key: c, value: a)
        leased.lease = -2
        leased.wantsPrevious = true
        keepsValue.keepsValue = true
        keepsLease.keepsLease = true
        var delete = DeleteRequest(KeyRange(a, .before(b)))
        delete.wantsPrevious = true
        var range = RangeRequest(KeyRange(a, .open))
        var count = RangeRequest(KeyRange(c))
        range.limit = 1
        range.revision = 2
        range.order = .descending
        range.target = .modified
        range.isKeysOnly = true
        range.minModified = 3
        range.maxModified = 4
        range.minCreated = 5
        range.maxCreated = 6
        count.isCountOnly = true
        let compares = [
            Compare(KeyRange(a), .equal, .version(1)), Compare(KeyRange(b), .greater, .created(2)),
            Compare(KeyRange(a, .open), .less, .modified(300)), Compare(KeyRange(a), .notEqual, .lease(4)),
            Compare(KeyRange(a), .equal, .value(c)),
        ]
        let nested = Txn(compares: [], success: [.put(keepsValue), .put(keepsLease)], failure: [.range(count)])
        return [
            "put": .operation(.put(put)), "leased put": .operation(.put(leased)), "delete": .operation(.delete(delete)),
            "txn": .operation(
                .txn(Txn(compares: compares, success: [.put(put), .txn(nested)], failure: [.delete(delete)]))),
            "range": .operation(.range(range)), "compact": .compact(revision: 300), "forget": .forget(index: 301),
            "grant": .grant(lease: 26, seconds: 60), "revoke": .revoke(leases: [26], isExpiry: false),
            "expire": .revoke(leases: [26, -2], isExpiry: true),
            "checkpoint": .checkpoint(LeaseCheckpoint(clock: 5, deadlines: [26: 70, 27: 0])),
        ]
    }

    private var membership: [String: MembershipChange] {
        let id = MemberID(0xab)
        let urls = ["http://a:1", "https://b:2"]
        return [
            "add": .add(Member(id: id, name: "n", peerURLs: urls, clientURLs: ["http://c:3"], isLearner: true)),
            "remove": .remove(id), "update": .update(id, peerURLs: urls),
            "publish": .publish(id, name: "n", clientURLs: urls),
            "version": .clusterVersion("3.5.0"), "format": .format(1), "alarm": .alarm(id, .noSpace, isRaised: true),
            "disarm": .alarm(id, .corrupt, isRaised: false), "operator's alarm": .operatorAlarm(id, isRaised: true),
            "alarm without member": .alarm(.none, .noSpace, isRaised: true),
        ]
    }

    private var v2Auth: [String: V2AuthCommand] {
        let permissions = Permissions(read: [b], write: [c])
        return [
            "create user": .createUser(User(name: a, password: b, roles: [c])),
            "set user": .setUser(name: a, password: b),
            "update user": .updateUser(name: a, password: nil, grant: [b], revoke: [c]), "delete user": .deleteUser(a),
            "create role": .createRole(Role(name: a, permissions: permissions)), "delete role": .deleteRole(a),
            "update role": .updateRole(name: a, grant: permissions, revoke: Permissions(read: [a], write: [b])),
            "enable": .enable, "disable": .disable,
        ]
    }

    private var v3Auth: [String: V3AuthCommand] {
        [
            "add user": .addUser(a, password: b), "add user without password": .addUser(a, password: nil),
            "change password": .changePassword(b, of: a), "delete user": .deleteUser(a),
            "grant role": .grantRole(b, to: a),
            "revoke role": .revokeRole(b, from: a), "add role": .addRole(a), "delete role": .deleteRole(a),
            "grant read": .grantRange(RangePermission(.read, KeyRange(c)), to: a),
            "grant write": .grantRange(RangePermission(.write, KeyRange(c, .open)), to: a),
            "grant both": .grantRange(RangePermission(.readWrite, KeyRange(a, .before(b))), to: a),
            "revoke range": .revokeRange(KeyRange(a, .before(b)), from: a), "enable": .enable, "disable": .disable,
            "log in": .logIn(a, revision: 300, digest: c),
        ]
    }

    /// Encodes all samples, and expects each to decode to its command.
    private func payloads() -> [String: EntryPayload] {
        var payloads = ["empty": EntryPayload.empty]
        func add<Value: Equatable>(
            _ kind: String, _ commands: [String: Value], _ encode: (Value, Int64, [UInt8], UInt64) -> EntryPayload,
            _ decode: (EntryPayload) -> Value?
        ) {
            for (name, command) in commands {
                var payload = encode(command, 7, Array("u@h:1".utf8), 8)
                payload.proposer = Proposer(member: MemberID(9), run: 10)
                #expect(decode(payload) == command)
                payloads["\(kind) \(name)"] = payload
            }
        }
        add("v2", v2, CommandCodec.encode, CommandCodec.decode)
        add("v3", v3, MVCCCodec.encode, MVCCCodec.decode)
        add("v2 auth", v2Auth, V2AuthCodec.encode, V2AuthCodec.decode)
        add("v3 auth", v3Auth, V3AuthCodec.encode, V3AuthCodec.decode)
        add("member", membership, { MembershipCodec.encode($0, time: $1, request: $3) }, MembershipCodec.decode)
        add(
            "clock", ["step": [Int64(-3), 4]],
            { ClockCodec.encode(step: $0[0], ttlClockOffset: $0[1], time: $1, request: $3) },
            { ClockCodec.decode($0).map { [$0.step, $0.ttlClockOffset] } })
        payloads["member voided"] = payloads["member remove"].map(MembershipCodec.voided)
        for alarm in [Member.Alarm.noSpace, .corrupt] {
            payloads["rejected by \(alarm.rawValue)"] = payloads["v3 put"].map {
                AlarmRejection.entry(for: $0, under: [alarm])
            }
        }
        return payloads
    }

    @Test func entriesHaveTheReleasedBytesAndChecksums() throws {
        let table: Golden.Table = payloads().mapValues { payload in
            var writer = ByteWriter()
            EntryPayloadCodec.encode(payload, into: &writer)
            var reader = ByteReader(writer.bytes, from: 0)
            #expect(EntryPayloadCodec.decode(from: &reader) == payload && payload.isApplicable)
            return [
                Golden.hex(writer.bytes),
                "checksum \(LogEntry(index: 5, term: 2, payload: payload).checksum(after: 1))",
            ]
        }
        #expect(try Golden.brokenFacts("entries", table) == [])
        #expect(try Golden.unrecorded("entries", table) == [], "run tools/generate/golden")
    }

    @Test func everyKindAndOperationHasASample() {
        let operations: [EntryKind: Set<UInt8>] = [
            .empty: Golden.numbers(of: AlarmRejection.Operation.self).union([0]), .clock: [0],
            .keys: Golden.numbers(of: Command.Operation.self), .mvcc: Golden.numbers(of: MVCCCodec.Kind.self),
            .membership: Golden.numbers(of: MembershipCodec.Operation.self),
            .v2Auth: Golden.numbers(of: V2AuthCodec.Operation.self),
            .v3Auth: Golden.numbers(of: V3AuthCodec.Operation.self),
        ]
        let samples = payloads().values
        for kind in Golden.numbers(of: EntryKind.self).compactMap(EntryKind.init) {
            #expect(Set(samples.filter { $0.kind == kind.rawValue }.map(\.operation)) == operations[kind], "\(kind)")
        }
    }
}
