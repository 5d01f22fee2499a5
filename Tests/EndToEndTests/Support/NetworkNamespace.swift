import Foundation

/// An isolated network namespace with extra loopback addresses and a dnsmasq name server. Deleted on deinit.
final class NetworkNamespace {
    let name = "etclite-\(getpid())-\(UInt16.random(in: .min ... .max))"
    private var nameServer: Child?

    /// The reason why namespaces cannot be used on this host; nil if they can.
    static let unavailableReason: String? = {
        if geteuid() != 0 { return "network namespaces require root" }
        for program in ["ip", "dnsmasq"] where !Program.isInstalled(program) { return "\(program) is not installed" }
        let name = "etclite-\(getpid())-probe"
        defer { _ = try? Run("ip", ["netns", "del", name]) }
        guard (try? Run("ip", ["netns", "add", name]))?.succeeded == true,
            (try? Run("ip", ["netns", "exec", name, "ip", "link", "set", "lo", "up"]))?.succeeded == true
        else { return "network namespaces cannot be created on this host" }
        return nil
    }()

    /// - Parameters:
    ///   - addresses: Additional addresses for the loopback interface.
    ///   - records: dnsmasq options that define the DNS records.
    init(addresses: [String], records: [String], in testDir: TestDirectory) throws {
        try runIP(["netns", "add", name])
        try runIP(["-n", name, "link", "set", "lo", "up"])
        for address in addresses { try runIP(["-n", name, "addr", "add", "\(address)/32", "dev", "lo"]) }
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        try Files.write(Array("nameserver 127.0.0.1\noptions timeout:2\n".utf8), to: directory + "/resolv.conf")
        nameServer = try spawn(
            "dnsmasq",
            [
                "--keep-in-foreground", "--conf-file=/dev/null", "--no-resolv", "--no-hosts",
                "--listen-address=127.0.0.1",
                "--bind-interfaces",
                "--user=root", "--pid-file=", "--local=/test/", "--log-queries", "--log-facility=-",
            ] + records, output: testDir("dnsmasq.log"))
        guard eventually(within: 10, { nameServer?.text.contains("started") == true }) else {
            throw Failure(nameServer?.text ?? "")
        }
    }

    deinit {
        nameServer?.kill()
        _ = try? Run("ip", ["netns", "del", name])
        Files.remove(directory)
    }

    /// The query log of the name server.
    var log: String { nameServer?.text ?? "" }

    /// `ip netns exec` mounts the files in this directory over those in `/etc`.
    private var directory: String { "/etc/netns/" + name }

    private func runIP(_ arguments: [String]) throws {
        let run = try Run("ip", arguments)
        guard run.succeeded else { throw Failure("ip \(arguments): \(run.text)") }
    }

    /// Starts a program inside the namespace.
    func spawn(_ program: String, _ arguments: [String], output: String) throws -> Child {
        try Child("ip", ["netns", "exec", name, program] + arguments, output: output)
    }

    /// Runs a program to completion inside the namespace.
    func run(_ program: String, _ arguments: [String], environment: [String: String] = [:]) throws -> Run {
        try Run("ip", ["netns", "exec", name, program] + arguments, environment: environment)
    }
}
