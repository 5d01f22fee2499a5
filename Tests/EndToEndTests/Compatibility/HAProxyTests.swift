import Foundation
import TestCertificates
import Testing

@Suite(
    "HAProxy", .blocking,
    .enabled(if: ["haproxy", "etcdctl", "curl"].allSatisfy(Program.isInstalled), "needs haproxy, etcdctl and curl"))
struct HAProxyTests {
    /// In `tcp` mode the member gets each client's own protocol, so HAProxy must not negotiate one with it.
    @Test(arguments: [("http", "alpn h2,http/1.1"), ("tcp", "")])
    func gRPCAndJSONPassThroughWithALPNAndMutualTLS(mode: String, backendALPN: String) throws {
        let testDir = try TestDirectory()
        let authority = try TestAuthority()
        let member = try EncryptedMember("a", in: testDir)
        try member.trust(authority)
        try member.certify(by: authority)
        member.flags = member.tlsFlags() + member.tlsFlags("peer-")
        try member.start()

        let pair = try authority.issue("haproxy", hosts: ["127.0.0.1"])
        try Files.write(Array((pair.certificate + pair.key).utf8), to: testDir("haproxy.pem"))
        let port = try Ports.free()
        let ca = member.certificates + "/ca.pem"
        let tls = "ssl crt \(testDir("haproxy.pem"))"
        let configuration = """
            global
              maxconn 100
            defaults
              mode \(mode)
              timeout connect 60s
              timeout client 5m
              timeout server 5m
            listen etcd
              bind 127.0.0.1:\(port) \(tls) alpn h2,http/1.1
              option log-health-checks
              option httpchk GET /health
              server a 127.0.0.1:\(member.port) \(tls) ca-file \(ca) verify required \(backendALPN) check inter 30s

            """
        try Files.write(Array(configuration.utf8), to: testDir("haproxy.cfg"))
        let haproxy = try Child("haproxy", ["-db", "-f", testDir("haproxy.cfg")], output: testDir("haproxy.log"))
        try #require(eventually(within: 60) { haproxy.text.contains("Layer7 check passed") }, "\(haproxy.text)")

        let url = "https://127.0.0.1:\(port)"
        let etcdctl = ["--endpoints", url, "--cacert", ca, "--dial-timeout=30s", "--command-timeout=30s"]
        let watch = try Child("etcdctl", etcdctl + ["watch", "--rev=1", "k"], output: testDir("watch.log"))
        let put = try Run("etcdctl", etcdctl + ["put", "k", "over-grpc"])
        #expect(put.text == "OK\n", "\(haproxy.text)")
        #expect(eventually(within: 60) { watch.text.contains("over-grpc") }, "\(watch.text)")
        for (option, version) in [("--http1.1", "1.1"), ("--http2", "2")] {
            let body = #"{"key":"aw==","value":"\#(Data("over-\(version)".utf8).base64EncodedString())"}"#
            let run = try Run(
                "curl",
                ["-sSf", "-m", "30", option, "--cacert", ca, "-w", " %{http_version}", "-d", body, url + "/v3/kv/put"])
            #expect(run.text.contains("revision") && run.text.hasSuffix(" " + version), "\(run.text)")
            #expect(eventually(within: 60) { watch.text.contains("over-\(version)") }, "\(watch.text)")
        }
        // A gRPC error has no message body, only trailers.
        #expect(
            try Run("etcdctl", etcdctl + ["get", "--rev=100", "k"]).text.contains(
                "required revision is a future revision"))
    }
}
