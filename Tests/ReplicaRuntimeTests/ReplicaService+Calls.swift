import Auth
import MVCC
import NIOCore
import ReplicaCore
import V2Store

@testable import ReplicaRuntime

/// Short names for the calls that tests make on the replica's own loop, in place of a link.
extension ReplicaService {
    var storeStatistics: StoreStatistics { statistics.store }
    var counters: ReplicaCounters { statistics.counters }

    @discardableResult
    func propose(_ command: Command, client: [UInt8], completion: @escaping (ProposalResult) -> Void) -> RequestToken {
        onLoop.writes.propose(command, client: client, completion: completion)
    }
    @discardableResult
    func propose(
        _ command: MVCCCommand, client: [UInt8], completion: @escaping (MVCCResult<MVCCOutcome>) -> Void
    ) -> RequestToken { onLoop.writes.propose(command, client: client, completion: completion) }
    func withdraw(_ token: RequestToken) { onLoop.withdraw(token) }
    @discardableResult
    func read(
        _ path: TreePath, recursive: Bool, quorum: Bool, encoder: (any ListingEncoding)? = nil,
        completion: @escaping (ReadResult) -> Void
    ) -> RequestToken {
        onLoop.reads.read(path, recursive: recursive, quorum: quorum, encoder: encoder, completion: completion)
    }
    func cached(_ path: TreePath, recursive: Bool) -> CachedRead? { replica.reads.cached(path, recursive: recursive) }
    func cacheListing(_ body: ByteBuffer, path: TreePath, recursive: Bool) {
        replica.reads.cacheListing(body, path: path, recursive: recursive)
    }
    func watch(_ path: TreePath, recursive: Bool, isStream: Bool, since: UInt64, sink: any WatchSink) -> WatchToken {
        onLoop.v2Watches.watch(path, recursive: recursive, isStream: isStream, since: since, sink: sink)
    }
    func cancel(_ token: WatchToken) { replica.v2Watches.cancel(token) }
    func openWatches(_ sink: any MVCCWatchSink) -> WatchStreamToken { onLoop.v3Watches.open(sink) }
    func add(_ watch: MVCCWatch, to stream: WatchStreamToken) { replica.v3Watches.add(watch, to: stream) }
    func cancel(watch: Int64, of stream: WatchStreamToken) { replica.v3Watches.cancel(watch: watch, of: stream) }
    func requestProgress(of stream: WatchStreamToken) { replica.v3Watches.requestProgress(of: stream) }
    func resume(_ stream: WatchStreamToken) { replica.v3Watches.resume(stream) }
    func close(_ stream: WatchStreamToken) { replica.v3Watches.close(stream) }
    func changeV3Auth(_ command: V3AuthCommand, client: [UInt8], completion: @escaping (V3AuthChangeResult) -> Void) {
        onLoop.accounts.change(command, client: client, completion: completion)
    }
    @discardableResult
    func backup(completion: @escaping (Result<BackupCopy, Unavailable>) -> Void) -> RequestToken {
        replica.copies.backup(completion: completion)
    }
}
