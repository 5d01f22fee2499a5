import Algorithms
import HistoryStore
import Logging
import MVCC
import NIOCore
import ReplicaCore
import ReplicaRuntime
import StateStore
import StorageFiles
import V2Store

/// The leases and v2 keys with a TTL of up to a minute, which an automatic restore ends before it admits a client.
///
/// They are locks and heartbeats that would have expired while the cluster was gone. The archive may lack the last change
/// of their holder, so a former one could take its lock up again.
struct ShortLivedKeys: Sendable {
    private let leases: [Int64]
    private let paths: [TreePath]

    private static let maxSeconds: Int64 = 60
    private static let batchCount: Int = 500

    /// Reads them before the member opens its files. Nil unless it is an automatic restore that may still be given up.
    init?(_ configuration: ServerConfiguration, in directory: DataDirectory) throws(StorageError) {
        guard configuration.history.restoresAutomatically, BootstrapStage(of: directory) == .provisional,
            FileOperations.exists(directory.stateDatabase)
        else { return nil }
        let reader: StateReader = try StateReader(path: directory.stateDatabase, as: .reader)
        defer { reader.close() }
        let state: StateMetadata = try reader.runningState()
        let end: Int128 =
            Int128(state.time) + Int128(state.ttlClockOffset) + Int128(Self.maxSeconds * HistorySettings.second)
        leases = try reader.leaseTTLs().filter { $0.value <= Self.maxSeconds }.keys.sorted()
        paths = try reader.due(from: .min, to: Int64(clamping: end)).map(\.path)
    }

    /// Blocks the main thread until they are gone. As for `RootPassword`, a member with peers has nothing to do.
    func end(on replica: ReplicaService, using client: PeerClient) throws {
        guard !leases.isEmpty || !paths.isEmpty, try !replica.loop.submit({ replica.hasPeers }).wait() else { return }
        var log: WaitLog = WaitLog("the short leases and TTLs of the restored state have not ended yet")
        func persist(_ attempt: @escaping @Sendable () -> EventLoopFuture<Unavailable?>) throws {
            while let reason = try client.wait(for: { try await replica.loop.flatSubmit(attempt).get() }) {
                log.report("\(reason); this member tries again")
                try client.wait { try await Task.sleep(for: WaitLog.pause) }
            }
        }
        for batch in leases.chunks(ofCount: Self.batchCount) { try persist { Self.revoke(Array(batch), on: replica) } }
        for batch in paths.chunks(ofCount: Self.batchCount) {
            try persist {
                EventLoopFuture.reduce(nil, batch.map { Self.delete($0, on: replica) }, on: replica.loop) { $0 ?? $1 }
            }
        }
        Logger(label: "auto-join").notice(
            "ended \(leases.count) leases and \(paths.count) v2 keys with a TTL of up to \(Self.maxSeconds) s")
    }

    /// A rejection means that an earlier attempt has succeeded.
    private static func revoke(_ leases: [Int64], on replica: ReplicaService) -> EventLoopFuture<Unavailable?> {
        let failure: EventLoopPromise<Unavailable?> = replica.loop.makePromise()
        _ = replica.writes.propose(.revoke(leases: leases, isExpiry: false), client: []) { result in
            if case .unavailable(let reason) = result { failure.succeed(reason) } else { failure.succeed(nil) }
        }
        return failure.futureResult
    }

    private static func delete(_ path: TreePath, on replica: ReplicaService) -> EventLoopFuture<Unavailable?> {
        let failure: EventLoopPromise<Unavailable?> = replica.loop.makePromise()
        var command: Command = Command(.delete, path)
        command.isRecursive = true
        _ = replica.writes.propose(command, client: []) { result in
            if case .unavailable(let reason) = result { failure.succeed(reason) } else { failure.succeed(nil) }
        }
        return failure.futureResult
    }
}
