import Codec
import HistoryStore
import StateStore
import StorageFiles
import V2Store

/// The leases and v2 keys with a TTL of up to a minute, which a restore ends.
///
/// They are locks and heartbeats. The source may lack the last change of their holder, so a former one could take its lock up
/// again. The last holder may still run too, so nobody may take a lock before its TTL has passed.
struct ShortLivedKeys {
    private var leases: [Int64] = []
    private var paths: [TreePath] = []
    /// The longest of the TTLs.
    private(set) var seconds: Int64 = 0

    private static let maxSeconds: Int64 = 60
    private static let leasesPerEntry: Int = 500

    /// None, for a restore that has lost nothing.
    init() {}

    /// The result depends on no clock, because several hosts must get the same.
    ///
    /// - Parameters:
    ///   - reader: A state that still has its v2 events.
    ///   - sourceTime: See `Restore.sourceTime`.
    init(_ reader: StateReader, sourceTime: Int64) throws(StorageError) {
        let short: [Int64: Int64] = try reader.leaseTTLs().filter { $0.value <= Self.maxSeconds }
        leases = short.keys.sorted()
        seconds = short.values.max() ?? 0
        let state: StateMetadata = try reader.state()
        let limit: Int64 = Self.maxSeconds * HistorySettings.second
        let end: Int128 = Int128(max(state.time, sourceTime)) + Int128(state.ttlClockOffset) + Int128(limit)
        for (path, _) in try reader.due(from: .min, to: Int64(clamping: end)) {
            // A node has only its expiration. Once its event is gone, it may have had the whole minute.
            let ttl: Int64 = try reader.grantedTTL(of: path) ?? Self.maxSeconds
            guard ttl <= Self.maxSeconds else { continue }
            paths.append(path)
            seconds = max(seconds, ttl)
        }
        paths.sort()
    }

    /// The log entries that end them, so that watchers and the history see that like any other change.
    func payloads(at time: Int64) -> [EntryPayload] {
        let revocations: [EntryPayload] = stride(from: 0, to: leases.count, by: Self.leasesPerEntry).map { start in
            let batch: [Int64] = Array(leases[start...].prefix(Self.leasesPerEntry))
            return MVCCCodec.encode(.revoke(leases: batch, isExpiry: false), time: time, client: [], request: 0)
        }
        return revocations
            + paths.map { path in
                var command: Command = Command(.delete, path)
                command.isRecursive = true
                return CommandCodec.encode(command, time: time, client: [], request: 0)
            }
    }

    /// The v2 events, and so the keys that end, can differ between the archives of two members.
    var digest: UInt64 { StateHash.sum(of: paths.flatMap { $0.bytes + [0] }) }

    var notice: String? {
        guard !leases.isEmpty || !paths.isEmpty else { return nil }
        return
            "the leases (\(leases.count)) and v2 keys (\(paths.count)) with a TTL of up to \(Self.maxSeconds) s end. Their "
            + "holders may still run, so the cluster admits no client for \(seconds) s after its first start"
    }
}
