import FoundationEssentials
import GoCompat
import StorageFiles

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
    /// - Throws: `StartupError` if the file is unreadable. Ignoring it could connect the proxy to a different cluster than
    ///   before.
    func read() throws(StartupError) -> [String]? {
        switch HostEnvironment.live.readFile(path) {
        case .text(let text):
            do {
                return try CheckedJSON.decode(Content.self, from: text.utf8).PeerURLs
            } catch {
                throw .fatal(
                    "cluster file \(path) cannot be read; remove it to make the proxy use the cluster given by the flags. To do so, run: rm \(NextStep.quoted(path))"
                )
            }
        case .failed(let reason):
            guard FileOperations.exists(path) else { return nil }
            throw .fatal("open \(path): \(reason)")
        }
    }

    /// Replaces the file atomically.
    func write(_ peers: [String]) throws {
        let encoder = JSONEncoder()
        encoder.outputFormatting = .withoutEscapingSlashes
        try FileOperations.replace(path, with: String(decoding: try encoder.encode(Content(PeerURLs: peers)), as: UTF8.self))
    }
}
