import Foundation

/// A single-member `etclite` process on a data directory. The process is killed on deinit.
final class Server: KeyReader {
    let directory: String
    let port: UInt16
    let peerPort: UInt16
    private let flags: [String]
    /// Not beside `directory`, whose disk a test may fill.
    private let outputDirectory: TestDirectory
    private(set) var child: Child

    /// The start-up timeout, generous enough for a loaded host.
    static let startSeconds = 60.0

    /// Starts the server without waiting.
    init(spawning directory: String, flags: [String] = [], environment: [String: String] = [:], port: UInt16? = nil)
        throws
    {
        self.directory = directory
        self.flags = flags
        self.port = try port ?? Ports.free()
        peerPort = try Ports.free()
        outputDirectory = try TestDirectory()
        child = try Server.spawn(directory, flags, environment, self.port, peerPort, outputDirectory)
    }

    /// Starts the server and waits until it serves clients.
    convenience init(
        _ directory: String, flags: [String] = [], environment: [String: String] = [:], port: UInt16? = nil
    ) throws {
        try self.init(spawning: directory, flags: flags, environment: environment, port: port)
        try waitUntilReady()
    }

    private static func spawn(
        _ directory: String, _ flags: [String], _ environment: [String: String], _ port: UInt16, _ peerPort: UInt16,
        _ outputDirectory: TestDirectory
    ) throws -> Child {
        let client = "http://127.0.0.1:\(port)"
        let peer = "http://127.0.0.1:\(peerPort)"
        return try Child(
            Program.server,
            [
                "--data-dir", directory, "--listen-client-urls", client, "--advertise-client-urls", client,
                "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster",
                "default=\(peer)",
            ] + flags, environment: environment, output: outputDirectory("server.log"))
    }

    /// Standard output and standard error of the current process.
    var log: String { child.text }

    /// The log lines without their timestamp and level.
    var messages: [String] {
        log.split(separator: "\n").map { line in
            line.range(of: " | ").map { String(line[$0.upperBound...]) } ?? String(line)
        }
    }

    func waitUntilReady() throws {
        let isReady = eventually(within: Server.startSeconds) {
            log.contains("ready to serve client requests") || child.termination != nil
        }
        guard isReady, child.termination == nil else {
            throw Failure("the server did not start (\(child.termination.map { "\($0)" } ?? "still running")): \(log)")
        }
    }

    /// Starts a new process on the same directory and ports. The previous process must have exited.
    func restart(environment: [String: String] = [:], moreFlags: [String] = []) throws {
        try respawn(environment: environment, moreFlags: moreFlags)
        try waitUntilReady()
    }

    func respawn(environment: [String: String] = [:], moreFlags: [String] = []) throws {
        guard child.termination != nil else { throw Failure("the server is still running") }
        child = try Server.spawn(directory, flags + moreFlags, environment, port, peerPort, outputDirectory)
    }

    /// Sends SIGKILL and waits for the process to terminate.
    func kill() { child.kill() }

    /// Sends SIGTERM and waits for the process to terminate.
    @discardableResult
    func stop() throws -> Child.Termination {
        child.send(SIGTERM)
        guard let termination = child.wait(seconds: 20) else { throw Failure("the server did not stop: \(log)") }
        return termination
    }

    func client(timeoutSeconds: Int = 60) -> HTTPClient { HTTPClient(port: port, timeoutSeconds: timeoutSeconds) }

    /// Uses a non-quorum read, which must reflect every acknowledged write.
    func files(_ key: String = "/") throws -> (files: [String: KeysResponseBody.Node], index: UInt64) {
        try client().files(key, "recursive=true")
    }
}
