import Foundation
import Testing

@Suite("Reaching a cluster that requires TLS")
struct ConnectionAdviceTests {
    /// The files are empty, so a command that loads them fails with their path. The short timeout ends any other.
    @Test func onlyKubeAndStatusWithoutConnectionSettingsUseKubeadmsCertificates() async throws {
        let directory = FileManager.default.temporaryDirectory.appending(path: "etclite-kubeadm-\(UUID().uuidString)")
        try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(at: directory) }
        func errors(_ words: String..., environment: [String: String] = ["ETCDCTL_API": "3"]) async -> String {
            await etcdctl(
                words, flags: ["--command-timeout", "1ms"], environment: environment, kubeadmDirectory: directory.path
            )
            .err
        }
        #expect(await !errors("kube", "deleted").contains("kubeadm"))
        for name in ["ca.crt", "healthcheck-client.crt", "healthcheck-client.key"] {
            try Data().write(to: directory.appending(path: name))
        }

        let text = await errors("kube", "deleted")
        #expect(
            text.hasPrefix("Using kubeadm's certificates in \(directory.path).\n")
                && text.contains(directory.path + "/"),
            "\(text)")
        #expect(await !errors("kube", "deleted", "--endpoints", "other:2379").contains("kubeadm"))
        #expect(await !errors("kube", "deleted", environment: ["ETCDCTL_ENDPOINTS": "other:2379"]).contains("kubeadm"))
        #expect(await errors("status") == text)
        #expect(await !errors("status", "--endpoints", "other:2379").contains("kubeadm"))
        #expect(await !errors("lease", "grant").contains("kubeadm"))
    }

    @Test func plainTextConnectionThatClosesWithoutAResponseNamesTheTLSFlags() async throws {
        let outcome = try await StubServer.run(respond: { _, _ in .bytes("") }) {
            await etcdctl3(["--endpoints", $0.url, "kube", "deleted"])
        }
        #expect(outcome.status == 1 && outcome.err.contains("--cacert, --cert and --key"), "\(outcome)")
    }
}
