import MVCC
import TestSupport
import Testing

@Suite("MVCC store against a naive model")
struct ModelTests {
    @Test(
        "Random commands produce the same outcomes, events, history and leases as the model",
        arguments: Soak.seeds(8, soak: 60))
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
                    == model.changes[before...].map {
                        wantsPrevious ? $0 : MVCCEvent($0.state, isDeletion: $0.isDeletion)
                    })
            #expect(store.current == model.current)
            #expect(store.table.leases.map(\.id) == model.leases.keys.sorted())

            let revision = Int64.random(in: max(1, store.compacted)...store.current, using: &random)
            let everything = store.find(KeyRange([], .open)) { $0.revision = revision }
            #expect(
                everything?.keyValues.map(\.key)
                    == model.history[Int(revision)]?.keys.sorted { $0.lexicographicallyPrecedes($1) }
            )
            #expect(everything?.keyValues.allSatisfy { model.history[Int(revision)]?[$0.key] == $0 } == true)
            let history = store.table.changes(
                from: revision, upTo: store.current, in: KeyRange([], .open), wantsPrevious: true)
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
            let expected = store.read(txn)
            let cursor = ReadCursor(txn)
            cursor.begin(at: store.readableRevisions)
            cursor.pageLimit = RangeLimit(keys: 2)
            var assembler = ResultAssembler()
            var result = Result<OperationResult?, MVCCError>.success(nil)
            while result == .success(nil) {
                _ = store.apply(.operation(.put(PutRequest(key: commands.key(&random), value: [1]))))
                result = cursor.step(store.table).map { assembler.add($0) }
            }
            #expect(result == expected.map { $0 })
        }
    }
}
