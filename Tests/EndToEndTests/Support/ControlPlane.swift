import Foundation
import TestCertificates
import Testing

/// A Kubernetes control plane without nodes: kube-apiserver backed by etclite, and kube-controller-manager.
final class ControlPlane {
    /// The directory in which `tools/setup` installs the Kubernetes binaries, which Debian does not package.
    private static let binDirectory =
        Repository.root + "/.build-clients/kubernetes/bin/"

    static var isAvailable: Bool {
        access(binDirectory + "kube-apiserver", X_OK) == 0 && access(binDirectory + "kubectl", X_OK) == 0
    }

    static var hasHelm: Bool { access(binDirectory + "helm", X_OK) == 0 }

    /// The pause between two checks with `kubectl`, each of which takes CPU time from the processes that it waits for.
    static let pollSeconds = 0.7

    private let directory: String
    private let configuration: String
    private let arguments: [String]
    private var server: Child
    private var controllers: Child?

    /// - Parameter ports: The client ports of the etclite members.
    init(in testDir: TestDirectory, store ports: [UInt16], flags: [String] = [], startsControllers: Bool = true) throws
    {
        directory = testDir("kubernetes")
        configuration = directory + "/kubectl.yml"
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        try TestAuthority().issue("tokens").write(to: directory, as: "tokens")
        try "secret,admin,admin,system:masters\n".write(
            toFile: directory + "/users.csv", atomically: true, encoding: .utf8)
        let port = try Ports.free()
        try """
        apiVersion: v1
        kind: Config
        clusters: [{name: local, cluster: {server: "https://127.0.0.1:\(port)", insecure-skip-tls-verify: true}}]
        users: [{name: admin, user: {token: secret}}]
        contexts: [{name: local, context: {cluster: local, user: admin}}]
        current-context: local

        """.write(toFile: configuration, atomically: true, encoding: .utf8)
        let key = directory + "/tokens-key.pem"
        arguments =
            [
                "--etcd-servers=" + ports.map { "http://127.0.0.1:\($0)" }.joined(separator: ","),
                "--bind-address=127.0.0.1",
                "--secure-port=\(port)",
                "--cert-dir=\(directory)", "--service-cluster-ip-range=10.0.0.0/24",
                "--service-account-issuer=https://kubernetes.default",
                "--service-account-key-file=\(directory)/tokens.pem", "--service-account-signing-key-file=\(key)",
                "--token-auth-file=\(directory)/users.csv",
                "--authorization-mode=RBAC",
            ] + flags
        server = try Child(Self.binDirectory + "kube-apiserver", arguments, output: directory + "/server.log")
        try awaitReady()
        // Start the controllers last: they exit soon if the API server is unreachable.
        if startsControllers { try startControllers() }
    }

    func startControllers(flags: [String] = []) throws {
        controllers = try Child(
            Self.binDirectory + "kube-controller-manager",
            [
                "--kubeconfig=\(configuration)", "--service-account-private-key-file=\(directory)/tokens-key.pem",
                "--secure-port=0",
            ] + flags,
            output: directory + "/controllers.log")
    }

    deinit {
        controllers?.kill()
        server.kill()
    }

    private func awaitReady() throws {
        guard
            try eventually(
                within: 240, pause: Self.pollSeconds, { try kubectl("get", "--raw", "/readyz").text == "ok" })
        else {
            throw Failure("kube-apiserver is not ready: \(log)")
        }
    }

    func restartServer(adding flags: [String]) throws {
        server.kill()
        server = try Child(
            Self.binDirectory + "kube-apiserver", arguments + flags, output: directory + "/restarted.log")
        try awaitReady()
    }

    /// The variables with which a runbook finds `kubectl` and this control plane.
    var runbookVariables: [String: String] { ["KUBECONFIG": configuration, "PATH": Self.binDirectory] }

    var log: String { "\(server.text.suffix(3000))\n\(controllers?.text.suffix(3000) ?? "")" }

    func kubectl(_ arguments: String...) throws -> Run { try kubectl(arguments) }

    func kubectl(_ arguments: [String]) throws -> Run {
        try Run(
            Self.binDirectory + "kubectl", ["--kubeconfig", configuration, "--request-timeout=60s"] + arguments,
            seconds: 120)
    }

    /// The output of `kubectl get -o name`, one element per object.
    func names(_ arguments: String...) throws -> [String] {
        let run = try Run(
            Self.binDirectory + "kubectl", ["--kubeconfig", configuration, "get", "-o", "name"] + arguments,
            seconds: 120)
        guard run.succeeded else { throw Failure("\(arguments): \(run.text)\n\(log)") }
        return run.text.split(separator: "\n").map(String.init)
    }

    /// Creates objects of one kind with the given names in a single `kubectl` call.
    func create(_ kind: String, _ names: [String]) throws {
        let objects = names.map {
            #"{"apiVersion":"v1","kind":"\#(kind)","metadata":{"name":"\#($0)"},"data":{"name":"\#($0)"}}"#
        }
        let file = directory + "/objects.json"
        try #"{"apiVersion":"v1","kind":"List","items":[\#(objects.joined(separator: ","))]}"#.write(
            toFile: file, atomically: true, encoding: .utf8)
        let run = try kubectl("create", "-f", file)
        guard run.succeeded else { throw Failure("\(run.text.suffix(2000))\n\(log)") }
    }

    /// Starts a watch that runs until the returned process is killed.
    func watch(_ kind: String) throws -> Child {
        try Child(
            Self.binDirectory + "kubectl", ["--kubeconfig", configuration, "get", kind, "--watch-only", "-o", "name"],
            output: directory + "/watch.log")
    }
}
