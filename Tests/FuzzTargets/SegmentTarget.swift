import Archiving
import Codec
import Foundation
import History
import HistoryStore
import MVCC
import Raft
import StateStore
import StorageFiles
import V2Store

extension FuzzTarget {
    /// Input: records, as for `backup`, that each change a valid log segment, which is then queried and replayed.
    /// An input that begins with the first byte of a zstd frame is the compressed segment itself.
    static let segment = FuzzTarget(name: "segment") {
        let compressed = try withScratchDirectory { path -> [UInt8] in
            try validSegment.get().1.write(to: path + "/plain", editedBy: [])
            try Zstd.compress(path + "/plain", to: path + "/frame")
            return Array(try Data(contentsOf: URL(fileURLWithPath: path + "/frame")))
        }
        return [
            [0, 0, 0] + bytes("SQLite format 3"), [2, 5, 200] + bytes("text"), [1, 5, 200, 1], [3, 5, 200], compressed,
        ]
    } run: { input in
        try withScratchDirectory { path in
            let (name, original) = try validSegment.get()
            if input.first == 0x28 {
                try Data(input).write(to: URL(fileURLWithPath: path + "/" + name + ".zst"))
            } else {
                try original.write(to: path + "/" + name, editedBy: input)
            }
            guard let directory = try? ArchivedTimeline(path).open(), let window = directory.windows.first else {
                return false
            }
            for space in KeySpace.allCases {
                let history = directory.history
                let keys = KeySelection(space, prefix: [])
                for moment in [Moment.revision(2), .time(2)] {
                    _ = try? history.position(at: history.index(at: moment, in: space))
                }
                try? history.visitChanges(of: keys, after: window.start.index, upTo: window.end.index) { _ in true }
                _ = try? history.differences(
                    of: keys, after: window.start.index, upTo: window.end.index, limit: PageLimit())
            }
            return (try? HistoryReplay(history: directory).run(into: path + "/state.db")) != nil
        }
    }
}

/// The first segment of a cluster, with changes of both stores, made once for each process.
private let validSegment = Result {
    try withScratchDirectory { path -> (name: String, EditableDatabase) in
        let store = try StateWriter(path + "/state.db", maxV2Events: 10)
        let machine = try StateMachine(reader: store.reader(), maxV2Events: 10)
        let history = HistoryWriter(
            directory: path, identity: Identity(member: MemberID(1), cluster: ClusterID(9), origin: "fuzz"))
        store.history = history
        machine.isRecording = true
        let put = MVCCCommand.operation(.put(PutRequest(key: bytes("a"), value: bytes("v"))))
        let payloads = [
            CommandCodec.encode(Command(.set, TreePath("/d/b")), time: 1, client: bytes("root@10.0.0.1:1"), request: 1),
            MVCCCodec.encode(put, time: 2, client: [], request: 2),
            MVCCCodec.encode(put, time: 3, client: [], request: 3),
        ]
        for payload in payloads {
            _ = try machine.apply(LogEntry(index: machine.applied.index.next, term: 2, payload: payload))
        }
        try machine.flush(to: store)
        try store.close()
        history.endSegment()
        let name = try HistoryFile.all(in: path).compactMap { try HistoryWriter.close($0, in: path) }.first?.name ?? ""
        return (name, try EditableDatabase(path + "/" + name))
    }
}
