import MVCC
import Testing

@testable import ReplicaCore

@Suite("The scan of HashKV")
struct HashTests {
    private let host = FakeHost()
    private let replica: Replica
    private let results = Shared<[String]>([])

    init() { replica = host.makeReplica(voters: 3) }

    private func hash() {
        replica.maintenance.hash(revision: 0) { [results] result in
            let text =
                switch result {
                case .done: "done"
                case .unavailable(let reason): "\(reason)"
                case .refused, .denied: "refused"
                }
            results.change { $0.append(text) }
        }
    }

    private func answer(_ result: MVCCResult<OperationResult>) throws {
        replica.receive([.v3Read(number: try #require(host.v3Reads.last).number, result)])
    }

    @Test(arguments: [false, true])
    func revisionIsHeldUntilScanEndsAndNoChunkCountsKeys(fails: Bool) throws {
        hash()
        var page = RangeResult()
        (page.keyValues, page.hasMore) = ([KeyValue(key: [1], value: [], created: 1, modified: 1, version: 1, lease: 0)], true)
        try answer(.done(.range(page), revision: 9))
        #expect(host.heldRevisions == [1] && host.v3Reads.count == 2)
        for case (.range(let request), _) in host.v3Reads { #expect(request.isContinuation && request.revision == 1) }
        try answer(fails ? .unavailable(.stopped) : .done(.range(RangeResult()), revision: 9))
        #expect(host.heldRevisions.isEmpty && results.value == [fails ? "stopped" : "done"])
    }
}
