import Foundation
import TestCertificates
import TestSupport

/// Three members as in production: with mutual TLS on both ports, authentication, automatic compaction and a pruned
/// archive.
final class SecureCluster {
    enum Fault: CaseIterable {
        case kill, killTwo, outage, restart, pause, cutInbound, stallInbound, cutAll, administration
    }

    private(set) var members: [EncryptedMember] = []
    let archive: String
    private let testDir: TestDirectory
    private let authority: TestAuthority
    private let network = FaultNetwork()

    /// No fault ends this member's process, which would hide a leak.
    var survivor: EncryptedMember { members[0] }

    init(in testDir: TestDirectory, retentionSeconds retention: Int) throws {
        self.testDir = testDir
        archive = testDir("archive")
        authority = try TestAuthority()
        members = try ["a", "b", "c"].map(makeMember)
        for member in members { member.proxyPort = try network.proxy(of: member.name, forwardingTo: member.peerPort) }
        for member in members {
            member.initialCluster = members.map { "\($0.name)=\($0.peerURL)" }.joined(separator: ",")
            member.flags += [
                "--archive-dir=\(archive)", "--archive-interval=\(max(1, retention / 15))s",
                "--archive-retention=\(retention)s",
                "--history-retention=\(retention)s", "--auth-token-ttl=\(retention)",
                "--bcrypt-cost=4", "--io-threads=2",
                // As in etcd, a restarted leader does not compact for one retention, so a long one would make the size
                // erratic.
                "--auto-compaction-retention=20s",
                // An outage then ends with a snapshot.
                "--snapshot-count=1000", "--snapshot-catchup-entries=100",
                // Healing would hide corruption.
                "--auto-heal=false",
            ]
            try member.spawn()
        }
        for member in members { try member.awaitReady() }
        try enableAuthentication()
    }

    /// Returns a member with certificates that is not started.
    func makeMember(_ name: String) throws -> EncryptedMember {
        let member = try EncryptedMember(name, in: testDir)
        try member.trust(authority)
        try member.certify(by: authority)
        member.flags = member.tlsFlags() + member.tlsFlags("peer-")
        return member
    }

    /// Returns when the fault is over.
    func inject(_ fault: Fault, seconds: Double, using generator: inout SeededGenerator) throws {
        func hold() { usleep(UInt32((fault == .outage ? 45 : seconds) * 1e6)) }
        let any = generator.pick(members)
        let mortal = Array(members.dropFirst())
        switch fault {
        case .kill, .killTwo, .outage, .restart:
            let victims = fault == .killTwo ? mortal : [generator.pick(mortal)]
            for member in victims {
                if fault == .restart { try member.stop() } else { member.child?.kill() }
            }
            hold()
            for member in victims { try member.spawn() }
        case .pause:
            any.child?.send(SIGSTOP)
            hold()
            any.child?.send(SIGCONT)
        case .cutInbound, .stallInbound, .cutAll:
            for member in fault == .cutAll ? members : [any] {
                network.set(fault == .stallInbound ? .stall : .cut, from: FaultNetwork.unidentified, to: member.name)
            }
            hold()
            network.heal()
        case .administration:
            survivor.child?.send(SIGHUP)
            try control("--user root:root snapshot save \(testDir("backup.db"))")
            try control("--user root:root du /app/")
            Files.remove(testDir("backup.db"))
        }
    }

    private func enableAuthentication() throws {
        let user = SecureClient.user
        let common = ["user add root:root", "user add \(user):\(user)", "role add app"]
        let v3 = [
            "user grant-role root root", "role grant-permission app readwrite /app/ --prefix",
            "user grant-role \(user) app",
        ]
        let v2 = ["role grant app --path /app/* --readwrite", "user grant \(user) --roles app"]
        for command in common + v3 + ["auth enable"] { try control(command) }
        for command in common + v2 + ["auth enable"] { try control("--username root:root " + command, api: 2) }
    }

    private func control(_ command: String, api: Int = 3) throws {
        let names = api == 2 ? ["--ca-file", "--cert-file", "--key-file"] : ["--cacert", "--cert", "--key"]
        let tls = zip(names, ["ca", "member", "member-key"]).map { "\($0)=\(survivor.certificates)/\($1).pem" }
        let options =
            api == 2
            ? ["--no-sync", "--timeout=50s", "--total-timeout=50s"] : ["--dial-timeout=50s", "--command-timeout=50s"]
        let run = try Run(
            Program.client, ["--endpoints", survivor.url] + tls + options + command.components(separatedBy: " "),
            environment: ["ETCDCTL_API": "\(api)"])
        guard run.succeeded else { throw Failure("\(command): \(run.text)") }
    }
}
