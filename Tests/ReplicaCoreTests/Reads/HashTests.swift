import MVCC
import Testing

@testable import ReplicaCore

@Suite("The scan of HashKV")
struct HashTests {
    private func hash(keysPerPage: Int, restartsAtStep: Int? = nil) throws -> MVCCHash {
        let (host, found) = (FakeHost(), Shared<MVCCHash?>(nil))
        let replica = host.makeReplica(voters: 3)
        var store = MVCCStore(table: MemoryMVCCTable())
        for key: UInt8 in 1...5 { _ = store.apply(.operation(.put(PutRequest(key: [key], value: [key])))) }
        replica.maintenance.hash(revision: 0) { if case .done(let hash, _) = $0 { found.change { $0 = hash } } }
        for step in 0..<20 where found.value == nil {
            let (cursor, number) = try #require(host.v3Reads.last)
            cursor.begin(at: store.readableRevisions)
            cursor.pageLimit = RangeLimit(keys: keysPerPage)
            let page = step == restartsAtStep ? .success(cursor.restart()) : cursor.step(store.table)
            replica.receive([.v3Read(number: number, MVCCResult(page, revision: store.current))])
        }
        return try #require(found.value)
    }

    @Test func hashDependsNeitherOnPagesNorOnARestart() throws {
        let (whole, paged) = (try hash(keysPerPage: 10), try hash(keysPerPage: 2, restartsAtStep: 2))
        #expect(whole.hash == paged.hash && whole.revision == 6 && paged.revision == 6)
    }
}
