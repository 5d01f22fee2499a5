import FoundationEssentials
import GoCompat
import Logging
import StorageFiles
import Synchronization

/// Tracks the members of the cluster behind a proxy and persists their peer URLs in the cluster file.
final class ProxiedCluster: Sendable {
    private struct State {
        /// The peer URLs to query next time.
        var peers: [String]
        var isUnreachable = false
    }

    private let state: Mutex<State>
    private let file: ProxyClusterFile
    private let client: PeerClient
    private let log = Logger(label: "etcdmain")

    private static let timeoutSeconds = 10

    /// - Parameter peers: The peer URLs of any members of the cluster.
    init(_ peers: [String], file: ProxyClusterFile, client: PeerClient) {
        state = Mutex(State(peers: peers))
        self.file = file
        self.client = client
    }

    /// Fetches the sorted client URLs of all members from the first peer that responds; nil if none does.
    func clientURLs() async -> [String]? {
        let (peers, wasUnreachable) = state.withLock { ($0.peers, $0.isUnreachable) }
        for url in peers {
            do {
                let cluster = try await client.cluster(at: url, seconds: Self.timeoutSeconds)
                savePeers(cluster.members.flatMap(\.peerURLs).sorted(), replacing: peers)
                return cluster.members.flatMap { $0.clientURLs ?? [] }.sorted()
            } catch {
                if !wasUnreachable {
                    log.warning("could not get cluster response from \(url): Get \"\(url)/members\": \(error)")
                }
            }
        }
        // Log once per outage, not on every attempt.
        if !wasUnreachable { log.warning("proxy: could not retrieve cluster information from the given URLs") }
        state.withLock { $0.isUnreachable = true }
        return nil
    }

    private func savePeers(_ peers: [String], replacing old: [String]) {
        state.withLock { $0 = State(peers: peers) }
        do {
            guard try file.read() != peers else { return }
            try file.write(peers)
        } catch {
            log.error("proxy: \(error)")
        }
        if peers != old {
            log.info(
                "proxy: updated peer urls in cluster file from [\(old.joined(separator: " "))] to [\(peers.joined(separator: " "))]"
            )
        }
    }
}

/// `<data-dir>/proxy/cluster`: the peer URLs of the cluster behind a proxy, in etcd's format.
struct ProxyClusterFile: Sendable {
    private let directory: String

    var path: String { directory + "/cluster" }

    private struct Content: Codable {
        // swift-format-ignore: AlwaysUseLowerCamelCase
        let PeerURLs: [String]
    }

    init(_ dataDirectory: String) { directory = dataDirectory + "/proxy" }

    /// Creates the directory, which marks the data directory as a proxy's for later starts.
    func prepare() throws(StorageError) { try FileOperations.makeDirectories(directory) }

    /// Returns nil if the file does not exist yet.
    ///
    /// - Throws: `StartupError` if the file is unreadable. Ignoring it could connect the proxy to a different cluster
    ///   than before.
    func read() throws(StartupError) -> [String]? {
        switch HostEnvironment.live.readFile(path) {
        case .bytes(let bytes):
            if let content = try? CheckedJSON.decode(Content.self, from: bytes) { return content.PeerURLs }
            throw .fatal(
                "cluster file \(path) cannot be read; remove it to make the proxy use the cluster given by the flags. To do so, run: rm \(NextStep.quoted(path))"
            )
        case .failed(let reason):
            guard FileOperations.exists(path) else { return nil }
            throw .fatal("open \(path): \(reason)")
        }
    }

    /// Replaces the file atomically.
    func write(_ peers: [String]) throws {
        let encoder = JSONEncoder()
        encoder.outputFormatting = .withoutEscapingSlashes
        try FileOperations.replace(
            path, with: String(decoding: try encoder.encode(Content(PeerURLs: peers)), as: UTF8.self))
    }
}
