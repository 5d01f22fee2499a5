import Foundation

/// The store and the API server of a control plane node, with the certificates and the flags that kubeadm generates. Only the
/// addresses and the data directory are replaced.
final class KubeadmNode {
    private static let binDirectory = Repository.root + "/.build-clients/kubernetes/bin/"

    static var isAvailable: Bool { ControlPlane.isAvailable && access(binDirectory + "kubeadm", X_OK) == 0 }

    let dataDirectory: String
    let peerURL: String
    /// The flags of etcd's static pod.
    private(set) var storeFlags: [String] = []
    private let directory: String
    private let ports: (client: UInt16, peer: UInt16, metrics: UInt16, api: UInt16)
    private var serverFlags: [String] = []
    private var store: Child?
    private var server: Child?

    init(in testDir: TestDirectory) throws {
        (directory, dataDirectory) = (testDir("kubeadm"), testDir("etcd"))
        ports = (try Ports.free(), try Ports.free(), try Ports.free(), try Ports.free())
        peerURL = "https://127.0.0.2:\(ports.peer)"
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        // kubeadm rejects a loopback address.
        try """
        apiVersion: kubeadm.k8s.io/v1beta4
        kind: InitConfiguration
        localAPIEndpoint: {advertiseAddress: 192.0.2.1, bindPort: \(ports.api)}
        nodeRegistration: {name: node, criSocket: "unix:///none"}
        ---
        apiVersion: kubeadm.k8s.io/v1beta4
        kind: ClusterConfiguration
        kubernetesVersion: v1.34.0
        certificatesDir: \(directory)/pki
        encryptionAlgorithm: ECDSA-P256
        etcd: {local: {dataDir: \(dataDirectory), serverCertSANs: [127.0.0.2], peerCertSANs: [127.0.0.2]}}

        """.write(toFile: directory + "/kubeadm.yml", atomically: true, encoding: .utf8)
        try kubeadm("certs", "all")
        try kubeadm("kubeconfig", "super-admin", "--kubeconfig-dir", directory)
        try kubeadm("etcd", "local", "--dry-run")
        try kubeadm("control-plane", "apiserver", "--dry-run")
        storeFlags = try flags(ofPod: "etcd")
        serverFlags = try flags(ofPod: "kube-apiserver") + ["--bind-address=127.0.0.1"]
    }

    deinit {
        server?.kill()
        store?.kill()
    }

    private func kubeadm(_ phase: String...) throws {
        let run = try Run(
            Self.binDirectory + "kubeadm", ["init", "phase"] + phase + ["--config", directory + "/kubeadm.yml"],
            environment: ["KUBEADM_INIT_DRYRUN_DIR": directory])
        guard run.succeeded else { throw Failure("kubeadm \(phase): \(run.text)") }
    }

    private func flags(ofPod name: String) throws -> [String] {
        let manifest = try String(contentsOfFile: "\(directory)/\(name).yaml", encoding: .utf8)
        return manifest.split(separator: "\n").filter { $0.hasPrefix("    - --") }.map { line in
            String(line.dropFirst(6)).replacing("//192.0.2.1", with: "//127.0.0.2").replacing(/:23(79|80|81)\b/) {
                ":\($0.1 == "79" ? ports.client : $0.1 == "80" ? ports.peer : ports.metrics)"
            }
        }
    }

    var log: String { "\(store?.text.suffix(3000) ?? "")\n\(server?.text.suffix(3000) ?? "")" }

    /// Starts the store, and waits until a probe of the metrics port succeeds.
    func startStore(_ program: String, _ flags: [String], probe: String) throws {
        store = try Child(program, flags, output: directory + "/store.log")
        let isReady = eventually(within: 120) {
            (try? HTTPClient(port: ports.metrics).request("GET", probe).status) == 200 || store?.termination != nil
        }
        guard isReady, store?.termination == nil else { throw Failure("\(program) is not ready: \(log)") }
    }

    func stopStore() throws {
        store?.send(SIGTERM)
        guard store?.wait(seconds: 120) != nil else { throw Failure("the store does not stop: \(log)") }
    }

    func startServer() throws {
        server = try Child(Self.binDirectory + "kube-apiserver", serverFlags, output: directory + "/server.log")
        let isReady = eventually(within: 240) { (try? kubectl("get --raw /readyz")) == "ok" || server?.termination != nil }
        guard isReady, server?.termination == nil else {
            throw Failure("kube-apiserver is not ready: \(log)")
        }
    }

    func killServer() { server?.kill() }

    @discardableResult
    func kubectl(_ line: String) throws -> String {
        let run = try Run(
            Self.binDirectory + "kubectl",
            [
                "--kubeconfig", directory + "/super-admin.conf", "--server", "https://127.0.0.1:\(ports.api)",
                "--tls-server-name",
                "kubernetes", "--cache-dir", directory + "/cache", "--request-timeout=60s",
            ] + line.split(separator: " ").map(String.init), seconds: 120)
        guard run.succeeded else { throw Failure("kubectl \(line): \(run.text)\n\(log)") }
        return run.text
    }
}
