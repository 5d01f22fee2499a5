import Foundation

/// Runs the `sh` blocks of a document in docs/runbooks, section by section.
final class Runbook {
    private var sections: [(heading: String, commands: [String])] = []
    private var visited: Set<String> = []
    private let testDir: TestDirectory
    /// The environment of the commands, in place of the document's example values.
    var variables: [String: String] = [
        "ETCDCTL_API": "3", "ETCDCTL_COMMAND_TIMEOUT": "60s", "OWNER": "\(getuid()):\(getgid())",
    ]

    init(_ name: String, in testDir: TestDirectory) throws {
        self.testDir = testDir
        let text = try String(contentsOfFile: "\(Repository.root)/docs/runbooks/\(name).md", encoding: .utf8)
        var isInBlock = false
        for line in text.replacing("\\\n", with: " ").components(separatedBy: "\n") {
            if line.hasPrefix("```") {
                isInBlock = line == "```sh"
            } else if isInBlock {
                guard !sections.isEmpty else { throw Failure("a command before the first section: \(line)") }
                // A failed command ends the section, as `&&` requires.
                sections[sections.count - 1].commands += line.replacing(" && systemctl", with: "\nsystemctl")
                    .components(
                        separatedBy: "\n")
            } else if line.hasPrefix("## ") {
                sections.append((String(line.dropFirst(3)), []))
            }
        }
    }

    /// The headings of the sections whose commands have not run.
    var unvisited: [String] { sections.filter { !$0.commands.isEmpty && !visited.contains($0.heading) }.map(\.heading) }

    /// Runs each command of a section, answers `y` to any question, and returns the output. Throws if a command fails.
    ///
    /// - Parameters:
    ///   - heading: The start of the section's heading.
    ///   - host: The member that `systemctl`, `DATA`, `CONFIG`, `NAME`, `PEER_URL` and `MEMBER` mean.
    @discardableResult
    func run(_ heading: String, on host: LocalCluster.Member? = nil, _ more: [String: String] = [:]) throws -> String {
        guard let section = sections.first(where: { $0.heading.hasPrefix(heading) }) else {
            throw Failure("no section \(heading)")
        }
        visited.insert(section.heading)
        variables.merge(more) { $1 }
        var environment = variables.merging(host?.runbookVariables ?? [:]) { $1 }
        let bin =
            URL(fileURLWithPath: Program.server).deletingLastPathComponent().path
            + (variables["PATH"].map { ":" + $0 } ?? "")
        environment["PATH"] = "\(bin):\(ProcessInfo.processInfo.environment["PATH"] ?? "")"
        environment["no_proxy"] = "127.0.0.1"
        var output = ""
        for command in section.commands where command.prefixMatch(of: /[A-Z_]+=/) == nil {
            switch (command, host) {
            case ("systemctl stop etclite", let host?): if host.isRunning { try host.stop() }
            case ("systemctl start etclite", let host?): try host.start()
            case ("systemctl start --no-block etclite", let host?): try host.spawn()
            case _ where command.contains("systemctl"): throw Failure("cannot simulate \(command)")
            default:
                // With -u, an example value that the test has not replaced is an error.
                let run = try Run(
                    "sh", ["-euc", "cd \"$0\"; echo y | { \(command)\n}", testDir.path], environment: environment)
                guard run.succeeded else {
                    throw Failure("\(command) ended with \(run.termination):\n\(output)\(run.text)")
                }
                output += run.text
            }
        }
        return output
    }
}

extension LocalCluster.Member {
    var clientURL: String { "http://127.0.0.1:\(port)" }
    private var configurationFile: String { directory + ".yml" }

    fileprivate var runbookVariables: [String: String] {
        ["DATA": directory, "CONFIG": configurationFile, "NAME": name, "PEER_URL": peerURL, "MEMBER": clientURL]
    }

    /// Makes the member read its settings from a file, as the packaged service does.
    func useConfigurationFile(adding lines: [String] = []) throws {
        let settings = [
            "name: \(name)", "data-dir: \(directory)", "listen-client-urls: \(clientURL)",
            "advertise-client-urls: \(clientURL)",
            "listen-peer-urls: \(peerURL)", "initial-advertise-peer-urls: \(peerURL)",
            "initial-cluster: \(initialCluster.joined(separator: ","))", "initial-cluster-state: new",
        ]
        try Files.write(Array((settings + lines).map { $0 + "\n" }.joined().utf8), to: configurationFile)
        flags = ["--config-file", configurationFile]
    }

    /// Kills the member, and leaves its data directory empty.
    func replaceDisk() throws {
        kill()
        Files.remove(directory)
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: false)
    }
}
