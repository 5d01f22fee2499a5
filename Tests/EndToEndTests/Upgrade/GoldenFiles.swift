import Foundation
import Testing

import enum TestSupport.Golden

/// A private copy of the files that a release wrote (`Tests/Golden/write-files`), and a shell in it.
struct GoldenFiles {
    let directory: TestDirectory
    var environment: [String: String]

    init(of release: String) throws { try self.init(archive: "\(release)/files.tar.gz") }

    /// - Parameter archive: A path below `Tests/Golden`.
    init(archive: String) throws {
        directory = try TestDirectory()
        let programs = URL(fileURLWithPath: Program.server).deletingLastPathComponent().path
        environment = [
            "PATH": programs + ":" + (ProcessInfo.processInfo.environment["PATH"] ?? ""), "TMPDIR": directory.path,
            "ETCDCTL_COMMAND_TIMEOUT": "60s", "ETCDCTL_DIAL_TIMEOUT": "60s",
        ]
        try #require(
            Run("tar", ["-xzf", Golden.root + "/" + archive, "--no-same-owner", "-C", directory.path]).succeeded)
    }

    /// The lines of a file of commands in `Tests/Golden`.
    static func commands(in name: String) throws -> [String] {
        try String(contentsOfFile: Golden.root + "/" + name, encoding: .utf8).components(separatedBy: "\n").filter {
            !$0.isEmpty && !$0.hasPrefix("#")
        }
    }

    /// The result has only the standard output.
    func run(_ command: String) throws -> Run {
        try Run(
            "bash", ["-o", "pipefail", "-c", "cd \"$0\"; exec 2>/dev/null </dev/null; " + command, directory.path],
            environment: environment)
    }

    /// Starts a member, to which later commands connect.
    mutating func serve(_ name: String, _ flags: String...) throws -> Server {
        let server = try Server(directory(name), flags: flags)
        environment["ETCDCTL_ENDPOINTS"] = "http://127.0.0.1:\(server.port)"
        environment["PEER"] = "http://127.0.0.1:\(server.peerPort)"
        return server
    }
}
