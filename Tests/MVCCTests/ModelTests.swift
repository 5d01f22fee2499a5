import MVCC
import TestSupport
import Testing

@Suite("MVCC store against a naive model")
struct ModelTests {
    @Test(
        "Random commands produce the same outcomes, events, history and leases as the model", arguments: Soak.seeds(8, soak: 60))
    func randomCommandsMatchModel(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        let commands = RandomCommands()
        var store = MemoryStore()
        var model = NaiveStore()
        for _ in 0..<400 {
            let command = commands.next(&random, current: store.current, compacted: store.compacted)
            let before = model.changes.count
            let wantsPrevious = random.chance(50)
            let applied = store.apply(command, wantsPrevious: wantsPrevious)
            #expect(applied.outcome == model.apply(command), "\(command)")
            #expect(
                applied.events
                    == model.changes[before...].map { wantsPrevious ? $0 : MVCCEvent($0.state, isDeletion: $0.isDeletion) })
            #expect(store.current == model.current)
            #expect(store.table.leases.map(\.id) == model.leases.keys.sorted())

            let revision = Int64.random(in: max(1, store.compacted)...store.current, using: &random)
            let everything = store.find(KeyRange([], .open)) { $0.revision = revision }
            #expect(
                everything?.keyValues.map(\.key) == model.history[Int(revision)]?.keys.sorted { $0.lexicographicallyPrecedes($1) }
            )
            #expect(everything?.keyValues.allSatisfy { model.history[Int(revision)]?[$0.key] == $0 } == true)
            let history = store.table.changes(from: revision, upTo: store.current, in: KeyRange([], .open), wantsPrevious: true)
            let expected = model.changes.indices.compactMap { index -> MVCCEvent? in
                let change = model.changes[index]
                let modified = change.state.modified
                if modified < revision { return nil }
                if modified > store.compacted { return change }
                // At the compaction revision only a key's last change remains, without its previous state.
                let isSuperseded = model.changes[(index + 1)...].contains {
                    $0.state.key == change.state.key && $0.state.modified == modified
                }
                return isSuperseded ? nil : MVCCEvent(change.state, isDeletion: change.isDeletion)
            }
            #expect(history == expected)
        }
    }

    /// Counts at most three keys per page.
    private static func count(_ range: KeyRange, at revision: Int64, _ table: MemoryMVCCTable) -> PagedSnapshot<Never>.Page {
        let found = table.states(in: range, at: revision, limit: RangeLimit(keys: 4), withValues: false)
        return .count(Int64(min(3, found.count)), next: found.count == 4 ? found[3].key : nil)
    }

    @Test("A paged read during concurrent writes equals an atomic read", arguments: Soak.seeds(5, soak: 20))
    func pagedReadMatchesAtomicReadDuringWrites(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        let commands = RandomCommands()
        var store = MemoryStore()
        for _ in 0..<300 {
            _ = store.apply(commands.next(&random, current: store.current, compacted: store.compacted))
            let operations = (0...random.below(3)).map { _ in
                MVCC.Operation.range(commands.range(&random, current: store.current, compacted: store.compacted))
            }
            let compare = Compare(commands.keyRange(&random), .greater, .version(Int64(random.below(2))))
            let txn = MVCC.Operation.txn(Txn(compares: [compare], success: operations, failure: operations.reversed()))
            let before = store
            let snapshot = PagedSnapshot<Never>(at: before.current, pageLimit: RangeLimit(keys: 2)) { query, revision in
                _ = store.apply(.operation(.put(PutRequest(key: commands.key(&random), value: [1]))))
                return switch query {
                case .states(let range, let limit, let withValues):
                    .states(store.table.states(in: range, at: revision, limit: limit, withValues: withValues))
                case .count(let range): Self.count(range, at: revision, store.table)
                }
            }
            let paged = MVCCStore(table: snapshot, current: before.current, compacted: before.compacted)
            #expect(paged.read(txn) == before.read(txn))
        }
    }
}
