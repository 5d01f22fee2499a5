import Codec
import MVCC
import TestSupport
import Testing

@Suite("MVCC store entries")
struct MVCCCodecTests {
    private static func bytes(_ text: String) -> [UInt8] { Array(text.utf8) }

    private static func encode(_ command: MVCCCommand) -> EntryPayload {
        MVCCCodec.encode(command, time: 7, client: [1], request: 9)
    }

    @Test("Random commands round-trip", arguments: 1...20)
    func randomCommandsRoundTrip(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        let commands = RandomCommands(valueBytes: 300)
        for _ in 0..<500 {
            let command = commands.next(&random, current: 1 << 40, compacted: 300)
            let payload = Self.encode(command)
            #expect(MVCCCodec.decode(payload) == command)
            #expect(payload.time == 7 && payload.client == [1] && payload.request == 9 && payload.kind == 4)
        }
        for number in [0, -1, .min, .max] as [Int64] {
            for command in [
                .compact(revision: number), .grant(lease: number, seconds: number),
                .revoke(leases: [number, 1], isExpiry: true),
            ] as [MVCCCommand] {
                #expect(MVCCCodec.decode(Self.encode(command)) == command)
            }
        }
    }

    @Test("The released encoding never changes, and its main fields are plain text")
    func encodingMatchesGoldenBytes() {
        let key = Self.bytes("/registry/a")
        let value = Self.bytes("{}")
        let put = Self.encode(.operation(.put(PutRequest(key: key, value: value))))
        #expect(put.operation == 1 && put.version == 1 && put.path == key && put.value == value && put.options == [])
        // The transaction that kube-apiserver sends for each update.
        let update = Txn(
            compares: [Compare(KeyRange(key), .equal, .modified(300))],
            success: [.put(PutRequest(key: key, value: value))],
            failure: [.range(RangeRequest(KeyRange(key)))])
        let txn = Self.encode(.operation(.txn(update)))
        #expect(txn.operation == 3 && txn.path == key && txn.value == value)
        #expect(txn.options == [1, 0, 0, 0, 2, 0xac, 2, 1, 1, 0, 0, 0, 1, 4, 0, 0, 0])
        var range = DeleteRequest(KeyRange(Self.bytes("a"), .before(Self.bytes("b"))))
        range.wantsPrevious = true
        let delete = Self.encode(.operation(.delete(range)))
        #expect(
            delete.operation == 2 && delete.path == Self.bytes("a")
                && delete.options == [0, 2, 1, UInt8(ascii: "b"), 1])
        let grant = Self.encode(.grant(lease: 0x1234, seconds: 60))
        #expect(grant.operation == 6 && grant.path == Self.bytes("0000000000001234") && grant.value == Self.bytes("60"))
        #expect(Self.encode(.compact(revision: 12)).value == Self.bytes("12"))
        let revoke = Self.encode(.revoke(leases: [1, 2], isExpiry: false))
        #expect(revoke.operation == 7 && revoke.value == Self.bytes("0000000000000001\n0000000000000002"))
    }

    @Test("Corrupt payloads decode to a command or nil, and never trap", arguments: Soak.seeds(4, soak: 20))
    func corruptPayloadsDoNotTrap(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        let commands = RandomCommands()
        for _ in 0..<2000 {
            var payload = Self.encode(commands.next(&random, current: 100, compacted: 3))
            switch random.below(4) {
            case 0: payload.options = random.bytes(random.below(40))
            case 1: payload.options = Array(payload.options.dropLast(1 + random.below(3)))
            case 2: payload.value = random.bytes(random.below(20))
            default:
                if !payload.options.isEmpty {
                    payload.options[random.below(payload.options.count)] = UInt8(truncatingIfNeeded: random.next())
                }
            }
            if random.chance(20) { payload.operation = UInt8(random.below(12)) }
            if let command = MVCCCodec.decode(payload) { #expect(MVCCCodec.decode(Self.encode(command)) == command) }
        }
    }

    @Test("The nesting depth and the number of operations are limited")
    func nestingDepthAndPartCountAreLimited() {
        var txn = Txn()
        for _ in 1..<MVCCCodec.maxDepth { txn = Txn(success: [.txn(txn)]) }
        #expect(MVCCCodec.decode(Self.encode(.operation(.txn(txn)))) == .operation(.txn(txn)))
        #expect(MVCCCodec.decode(Self.encode(.operation(.txn(Txn(success: [.txn(txn)]))))) == nil)
        let wide = Txn(success: Array(repeating: .put(PutRequest(key: [], value: [])), count: MVCCCodec.maxParts + 1))
        #expect(MVCCCodec.decode(Self.encode(.operation(.txn(wide)))) == nil)
    }
}
