import Foundation
import Testing

/// A single member of etcd 3.4, which serves both APIs.
final class Etcd {
    let port: UInt16
    private let child: Child

    init(in testDir: TestDirectory) throws {
        if !Program.isEtcd34("etcd") { try Test.cancel("needs etcd 3.4") }
        let port = try Ports.free()
        let url = "http://127.0.0.1:\(port)"
        let peer = "http://127.0.0.1:\(try Ports.free())"
        let child = try Child(
            "etcd",
            [
                "--data-dir", testDir("etcd"), "--listen-client-urls", url, "--advertise-client-urls", url,
                "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster",
                "default=" + peer,
                "--enable-v2",
            ], output: testDir("etcd.log"))
        try #require(eventually(within: 60) { (try? V3JSONClient(port: port).range("/")) != nil }, "\(child.text)")
        self.port = port
        self.child = child
    }

    func stop() {
        child.send(SIGTERM)
        _ = child.wait(seconds: 60)
    }
}
