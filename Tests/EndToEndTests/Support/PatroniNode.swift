import Foundation

/// A PostgreSQL instance managed by Patroni. Both are killed on deinit.
///
/// PostgreSQL does not run as root. In a user namespace, root has another ID and can still read the checkout.
final class PatroniNode {
    let name: String
    let directory: String
    private let port: UInt16
    private let api: UInt16
    private(set) var child: Child?

    private static let versions = Repository.root + "/.build-clients/debian/usr/lib/postgresql"

    /// The binary directory of the newest PostgreSQL that `tools/setup` has unpacked.
    static let binDirectory = Files.names(versions).compactMap { Int($0) }.max().map { "\(versions)/\($0)/bin" }

    static var isAvailable: Bool {
        Program.isInstalled("patroni") && binDirectory != nil && Program.python.has("etcd")
            && (try? Run("env", userSwitchCommand + ["true"]))?.succeeded == true
    }

    private static let userSwitchCommand = getuid() == 0 ? ["unshare", "--map-user=nobody", "--map-group=nogroup"] : []

    /// - Parameters:
    ///   - section: The configuration section that selects the API: `etcd` or `etcd3`.
    ///   - etcd: The YAML contents of that section.
    ///   - files: The certificates and keys that the section refers to. They are copied into the node's directory.
    init(
        _ name: String, in testDir: TestDirectory, api section: String = "etcd", etcd: String, files: [String] = [],
        timeouts: String = "ttl: 20, retry_timeout: 3"
    ) throws {
        self.name = name
        directory = testDir(name)
        port = try Ports.free()
        api = try Ports.free()
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        for file in files { try Files.copy(file, to: "\(directory)/\(URL(fileURLWithPath: file).lastPathComponent)") }
        let settings = """
            scope: demo
            namespace: /service/
            name: \(name)
            restapi: {listen: "127.0.0.1:\(api)", connect_address: "127.0.0.1:\(api)"}
            \(section): \(etcd.replacing("{files}", with: directory))
            bootstrap:
              dcs:
                {\(timeouts), loop_wait: 1, maximum_lag_on_failover: 1000000000,
                 postgresql: {parameters: {shared_buffers: 8MB, max_connections: 20}}}
              initdb: [{encoding: UTF8}, no-sync]
              pg_hba: ["host replication all 127.0.0.1/32 trust", "host all all 127.0.0.1/32 trust", "local all all trust"]
            postgresql:
              listen: 127.0.0.1:\(port)
              connect_address: 127.0.0.1:\(port)
              data_dir: \(directory)/data
              bin_dir: \(Self.binDirectory ?? "")
              pgpass: \(directory)/pgpass
              authentication: {superuser: {username: postgres, password: x}, replication: {username: replicator, password: x}}
              parameters: {unix_socket_directories: \(directory), fsync: "off"}

            """
        try settings.write(toFile: directory + "/patroni.yml", atomically: true, encoding: .utf8)
    }

    deinit { kill() }

    var log: String { child?.text ?? "" }

    func start() throws {
        let command = Self.userSwitchCommand + ["patroni", directory + "/patroni.yml"]
        child = try Child(command[0], Array(command.dropFirst()), output: directory + ".log")
    }

    func patronictl(_ arguments: String...) throws -> Run {
        try Run("patronictl", ["-c", directory + "/patroni.yml"] + arguments, seconds: 60)
    }

    /// The pause between two checks with `query`, each of which starts two processes.
    static let pollSeconds = 0.5

    /// Runs a query that returns a single value.
    func query(_ sql: String) throws -> String {
        try Run(
            (Self.binDirectory ?? "") + "/psql", ["-h", "127.0.0.1", "-p", "\(port)", "-U", "postgres", "-Atc", sql]
        ).text
            .trimmingCharacters(in: .whitespacesAndNewlines)
    }

    /// Simulates a host failure by killing Patroni, then its database.
    func kill() {
        child?.kill()
        let stop =
            Self.userSwitchCommand + [
                (Self.binDirectory ?? "") + "/pg_ctl", "-D", directory + "/data", "-m", "immediate", "stop",
            ]
        _ = try? Run(stop[0], Array(stop.dropFirst()))
    }
}
