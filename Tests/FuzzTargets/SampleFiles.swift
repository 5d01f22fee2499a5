import Codec
import Foundation
import History
import HistoryStore
import MVCC
import Raft
import ReplicaRuntime
import StateStore
import StorageFiles
import V2Store

/// A state database and a closed log segment in which both stores have the same keys.
package enum SampleFiles {
    private static func write(_ keys: [String], in path: String) throws -> DataDirectory {
        let directory = DataDirectory(path: path)
        try FileManager.default.createDirectory(atPath: directory.history, withIntermediateDirectories: true)
        let store = try StateWriter(directory.stateDatabase, maxV2Events: 10)
        let machine = try StateMachine(reader: store.reader(), maxV2Events: 10)
        let identity = Identity(member: MemberID(1), cluster: ClusterID(9), origin: "fuzz")
        let history = HistoryWriter(directory: directory.history, identity: identity)
        store.history = history
        machine.isRecording = true
        for (time, key) in zip(Int64(1)..., keys) {
            let put = MVCCCommand.operation(.put(PutRequest(key: bytes(key), value: bytes("v"))))
            for payload in [
                CommandCodec.encode(
                    Command(.set, TreePath(key)), time: time, client: bytes("root@10.0.0.1:1"), request: 1),
                MVCCCodec.encode(put, time: time, client: [], request: 2),
            ] {
                _ = try machine.apply(LogEntry(index: machine.applied.index.next, term: 2, payload: payload))
            }
        }
        try machine.flush(to: store)
        try store.close()
        history.endSegment()
        for file in HistoryFile.all(in: directory.history) { _ = try HistoryWriter.close(file, in: directory.history) }
        return directory
    }

    package static func inspect(_ keys: [String], _ body: (Inspection) throws -> Void) throws {
        try withScratchDirectory { try body(Inspection(of: write(keys, in: $0)) { fatalError("\($0)") }) }
    }
}
