import Codec
import MVCC
import Raft
import TestSupport
import Testing
import V2Store

@testable import StateStore

@Suite("The memory of long stored keys")
struct LongKeyTests {
    private let directory: TemporaryDirectory
    private let fixture: StateFixture
    private let keys = (1...6).map { [UInt8](repeating: $0, count: 600_000) }

    init() throws {
        directory = try TemporaryDirectory()
        fixture = try StateFixture(directory.file("tree"))
    }

    private func apply(_ payload: EntryPayload) throws {
        let index = Index(fixture.stateMachine.applied.index.value + 1)
        _ = try fixture.stateMachine.apply(LogEntry(index: index, term: 1, payload: payload))
    }

    private func apply(v3 command: MVCCCommand) throws {
        try apply(MVCCCodec.encode(command, time: 1, client: [], request: 1))
    }

    private func storeKeys() throws {
        try apply(v3: .grant(lease: 1, seconds: 100))
        for key in keys {
            var put = PutRequest(key: key, value: [])
            put.lease = 1
            try apply(v3: .operation(.put(put)))
        }
        try fixture.flush()
        try fixture.restart()
    }

    @Test func filterLoadsThemAFewAtATimeAndMissesNone() throws {
        try storeKeys()
        var puts: UInt8 = 0
        while puts < 100, fixture.stateMachine.mvccTable.existenceFilter.mayContain([9]) {
            puts += 1
            try apply(v3: .operation(.put(PutRequest(key: [0, puts], value: []))))
        }
        #expect((2..<100).contains(puts))
        #expect(keys.count(where: fixture.stateMachine.mvccTable.existenceFilter.mayContain) == 6)
    }

    @Test func boundsOfARevokedLeaseCountInTheWriteBuffer() throws {
        try storeKeys()
        fixture.stateMachine.largeDeletionLimit = LargeDeletionLimit(RangeLimit(keys: 2))
        try apply(v3: .revoke(leases: [1], isExpiry: false))
        #expect((1_200_000..<1_800_000).contains(fixture.stateMachine.bufferedBytes))
    }

    @Test func recordedPathsOfADeletedDirectoryCountInTheWriteBuffer() throws {
        let path = TreePath("/d/" + String(repeating: "a", count: 3000) + String(repeating: "/b", count: 100))
        try apply(CommandCodec.encode(Command(.set, path), time: 1, client: [], request: 1))
        try fixture.flush()
        fixture.stateMachine.isRecording = true
        var delete = Command(.delete, "/d")
        delete.isRecursive = true
        try apply(CommandCodec.encode(delete, time: 1, client: [], request: 2))
        #expect(fixture.stateMachine.bufferedBytes > 300_000)
    }
}
