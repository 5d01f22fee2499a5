import Codec
import MVCC
import Raft
import Recovery
import SQLite
import StateStore
import StateTransfer
import StorageFiles
import TestDoubles
import TestSupport
import Testing

/// Compares the on-disk store with the in-memory model, for every way of creating a store.
@Suite("MVCC history of new, imported, restored and rebuilt stores")
struct StoreOriginTests {
    enum Origin: CaseIterable {
        case new, imported, importedThenRestored, restored, bumped, bumpedImport, markedCompacted, snapshot
        case compacted, replayed, forked
    }

    private typealias Model = MVCCStore<MemoryMVCCTable>

    private let scratch = TestDirectory()
    private let commands = RandomCommands(keys: 8, valueBytes: 300)
    private static let bump: Int64 = 20

    @Test(arguments: Origin.allCases, Soak.seeds(1, soak: 2))
    func readsAndHistoryMatchModelAtEveryRevision(origin: Origin, seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        var model = Model(table: MemoryMVCCTable())
        var history: [MVCCCommand] = []
        func record(_ command: MVCCCommand) {
            history.append(command)
            _ = model.apply(command)
        }
        for _ in 0..<120 { record(commands.next(&random, current: model.current, compacted: model.compacted)) }
        // The latest revision is a deletion, which leaves no key to import.
        record(.operation(.put(PutRequest(key: [9], value: [1]))))
        record(.operation(.delete(DeleteRequest(KeyRange([9])))))
        let payloads = [MemberFixture.add(1)] + history.map(MemberFixture.payload)
        let source = try MemberFixture(scratch("source"), payloads, commit: 1, applied: payloads.count)
        let path = try prepareStateDatabase(from: source, origin, &model)

        for round in 0..<3 {
            let store = try StateWriter(path, maxV2Events: 1000)
            let stateMachine = try StateMachine(reader: store.reader(), maxV2Events: 1000)
            try compare(stateMachine, model)
            for step in 0..<25 {
                let command =
                    round == 1 && step == 12
                    ? .compact(revision: model.current - 3)
                    : commands.next(&random, current: model.current, compacted: model.compacted)
                // The first round keeps the history that the store started with.
                if round == 0, case .compact = command { continue }
                let entry = LogEntry(
                    index: stateMachine.applied.index.next, term: 5, payload: MemberFixture.payload(command))
                _ = try stateMachine.apply(entry)
                _ = model.apply(command)
                if step == 15 { try stateMachine.flush(to: store) }
            }
            try compare(stateMachine, model)
            try stateMachine.flush(to: store)
            while try store.compactStep(maxChanges: 7) {}
            try compare(stateMachine, model)
            try store.close()
        }
    }

    private func compare(_ stateMachine: StateMachine, _ model: Model) throws {
        try #require(stateMachine.revisions == (model.current, model.compacted))
        let all = KeyRange([], .open)
        for revision in max(1, model.compacted - 1)...model.current {
            var request = RangeRequest(all)
            request.revision = revision
            try #require(try stateMachine.read(.range(request)) == model.read(.range(request)), "read at \(revision)")
            guard revision >= model.compacted else { continue }
            let found = try stateMachine.changes(
                from: revision, upTo: model.current, maxChanges: .max, maxBytes: .max, wantsPrevious: true, in: [all])
            let expected = model.table.changes(from: revision, upTo: model.current, in: all, wantsPrevious: true)
            try #require(found.events == expected, "watch from \(revision)")
        }
    }

    /// Returns the path of the resulting state database, and compacts or bumps the model as the operation does.
    private func prepareStateDatabase(from source: MemberFixture, _ origin: Origin, _ model: inout Model) throws
        -> String
    {
        let new = DataDirectory(path: scratch("new"))
        var bump: Int64 = 0
        func restore(_ file: String, into path: String) throws {
            var restore = Restore(name: nil, peerURLs: nil, bump: UInt64(bump))
            restore.marksCompacted = origin == .markedCompacted
            _ = try restore.run(file, into: path)
        }
        switch origin {
        case .new: return source.directory.stateDatabase
        case .compacted:
            _ = try Compaction.run(source.path, into: new.path)
            return new.stateDatabase
        case .replayed:
            _ = try Replay().run(source.path, into: new.path)
            return new.stateDatabase
        case .snapshot:
            let file = scratch("snapshot")
            let cluster = MemberFixture.identity.cluster
            try PreparedCopy(
                .snapshot(log: source.directory.log), of: source.directory.stateDatabase,
                identity: MemberFixture.identity,
                at: file
            ).save()
            _ = try SnapshotFile.verify(file, cluster: cluster)
            try FileOperations.makeDirectories(new.member)
            try SnapshotInstall.stage(file, in: new)
            try SnapshotInstall.swap(in: new)
            return new.stateDatabase
        case .forked: _ = try Replay(to: UInt64(source.entries.count)).run(source.path, into: new.path)
        case .restored, .bumped, .markedCompacted:
            if origin != .restored { bump = Self.bump }
            _ = try Backup.make(of: source.path, to: scratch("backup"))
            try restore(scratch("backup"), into: new.path)
        case .imported, .bumpedImport:
            if origin == .bumpedImport { bump = Self.bump }
            _ = try EtcdExport.run(source.path, to: scratch("etcd"))
            try restore(scratch("etcd"), into: new.path)
        case .importedThenRestored:
            _ = try EtcdExport.run(source.path, to: scratch("etcd"))
            try restore(scratch("etcd"), into: scratch("between"))
            _ = try Backup.make(of: scratch("between"), to: scratch("backup"))
            try restore(scratch("backup"), into: new.path)
        }
        #expect(try Check.run(new.path).findings == [])
        let skipped = bump == 0 ? 0..<0 : model.current + 1..<model.current + bump
        model = Model(table: model.table, current: model.current + bump, compacted: model.compacted, skipped: skipped)
        if origin == .markedCompacted { _ = model.apply(.compact(revision: model.current)) }
        return new.stateDatabase
    }
}
