import Repair
import StateTransfer
import StorageFiles

/// Looks for a good state: on the leader, on any other member, in this member's own files, and then on the members
/// again.
struct ReplacementSearch {
    typealias Found = (replacement: StateRepair.Replacement, source: String)

    private let repair: StateRepair
    private let client: PeerClient
    /// The peer URLs that are still worth asking.
    private var peers: [String]
    private var failures: [String: String] = [:]
    /// The start of the search, or the last time that a peer was serving another member.
    private var waitingSince = ContinuousClock.now
    /// Doubles with each snapshot that was downloaded without success, since an idle peer would send the same one
    /// again.
    private var pauseMilliseconds = 500

    init(_ repair: StateRepair, peers: [String], client: PeerClient) {
        self.repair = repair
        self.peers = peers
        self.client = client
    }

    /// The last failure of each source.
    var obstacles: String {
        let list = failures.sorted { $0.key < $1.key }.map { "from \($0.key): \($0.value)" }
        return list.isEmpty ? "a diverged member heals only from another member" : list.joined(separator: "; ")
    }

    /// - Throws: `CancellationError` when a shutdown signal arrives.
    mutating func run(mayRebuild: Bool, maxWait: Duration) throws -> Found? {
        if let found = try askPeers() { return found }
        if mayRebuild, let found = try rebuild() { return found }
        while !peers.isEmpty, .now < waitingSince + maxWait {
            try client.pause(milliseconds: pauseMilliseconds)
            if let found = try askPeers() { return found }
        }
        try? repair.discardReplacement()
        return nil
    }

    /// There may be no leader until this member is back, as in a cluster of two.
    private mutating func askPeers() throws -> Found? {
        var requests = peers.map { (url: $0, isLeaderOnly: true) }[...]
        while let (url, isLeaderOnly) = requests.popFirst() {
            do {
                return try fetch(from: url, isLeaderOnly: isLeaderOnly)
            } catch let rejection as SnapshotDownload.Rejection {
                failures[url] = rejection.description
                if rejection.isNotLeader, isLeaderOnly { requests.append((url, false)) }
                if rejection.isBusy { waitingSince = .now }
                if rejection.isFinal { peers.removeAll { $0 == url } }
            } catch {
                if error is CancellationError { throw error }
                failures[url] = "\(error)"
            }
        }
        return nil
    }

    private mutating func fetch(from url: String, isLeaderOnly: Bool) throws -> Found {
        try repair.discardReplacement()
        let identity = repair.identity
        let path = repair.replacementPath
        let download = SnapshotDownload(from: url, client: client)
        try client.wait { try await download.run(as: identity, isLeaderOnly: isLeaderOnly, to: path) }
        pauseMilliseconds = min(2 * pauseMilliseconds, 8000)
        let manifest: CopyManifest
        do throws(StorageError) {
            manifest = try SnapshotFile.verify(
                path, cluster: identity.cluster, cancellation: CancellationToken(when: client.isCancelled))
        } catch {
            if client.isCancelled() { throw CancellationError() }
            if error.isCorruption { try? client.wait { try await download.reportCorruption(as: identity) } }
            throw error
        }
        let source =
            "a snapshot of the \(isLeaderOnly ? "leader" : "member") at \(url), at index \(manifest.applied.index)"
        return (try repair.accept(manifest), source)
    }

    private mutating func rebuild() throws -> Found? {
        do {
            try repair.discardReplacement()
            let replacement = try repair.rebuild(isCancelled: client.isCancelled)
            return (replacement, replacement == .emptyState ? "its log" : "its history and its log")
        } catch {
            if client.isCancelled() { throw CancellationError() }
            failures["its own files"] = error.description
            return nil
        }
    }
}
