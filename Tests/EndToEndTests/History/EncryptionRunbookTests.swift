import Foundation
import Testing

@Suite(
    "The runbook for encryption at rest", .blocking,
    .enabled(
        if: ControlPlane.isAvailable, "needs kube-apiserver and kubectl, which tools/setup installs with micromamba"))
struct EncryptionRunbookTests {
    @Test func noFileOfAnyMemberHasASecretInPlainTextAfterwards() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir)
        try cluster.start()
        let kubernetes = try ControlPlane(in: testDir, store: cluster.ports)
        func kubectl(_ line: String) throws -> String {
            let run = try kubernetes.kubectl(["-n", "kube-system"] + line.split(separator: " ").map(String.init))
            guard run.succeeded else { throw Failure("kubectl: \(run.text)\n\(kubernetes.log)") }
            return run.text
        }
        let secret = "PLAIN-SECRET"
        for (name, count) in [("short", 1), ("long", 2000), ("deleted", 50)] {
            _ = try kubectl("create secret generic \(name) --from-literal=a=\(String(repeating: secret, count: count))")
        }
        _ = try kubectl("delete secret deleted")

        let runbook = try Runbook("encrypt-kubernetes-secrets", in: testDir)
        runbook.variables.merge(kubernetes.runbookVariables) { $1 }
        try runbook.run(
            "1.", ["ENCRYPTION": testDir("encryption.yaml"), "ETCDCTL_ENDPOINTS": cluster.members[0].clientURL])
        try kubernetes.restartServer(adding: ["--encryption-provider-config=" + testDir("encryption.yaml")])
        try runbook.run("2.")
        for member in cluster.members {
            // So few writes are only in the log until a timer flushes them.
            var files = ""
            let isInEveryKindOfFile = try eventually(within: 60, pause: 0.5) {
                files = try Files.containing(secret, below: member.directory).joined(separator: " ")
                return ["log.db", "tree.db", "history/"].allSatisfy { files.contains($0) }
            }
            #expect(isInEveryKindOfFile, "\(files)")
        }
        try runbook.run("3.")
        for member in cluster.members { #expect(try Files.containing(secret, below: member.directory) == []) }
        try runbook.run("4.", ["BACKUP": testDir("backup.db")])
        #expect(try kubectl("get secret short -o jsonpath={.data.a}") == V3JSONClient.base64(secret))
        for member in cluster.members { try member.stop() }
        #expect(try Files.containing(secret, below: testDir.path) == [])
        #expect(runbook.unvisited == [])
    }
}
