import Glibc

/// The client certificate that kubeadm makes for a stacked etcd. The node and the member's Pod have it at the same
/// path.
struct KubeadmCertificates: Sendable {
    /// With any of these, the user has chosen a cluster or an identity.
    private static let connectionFlags = [
        "endpoints", "discovery-srv", "cacert", "cert", "key", "insecure-transport", "insecure-skip-tls-verify", "user",
        "auth-jwt-token",
    ]

    var directory = "/etc/kubernetes/pki/etcd"

    /// Returns the environment variables that select the certificates, and tells the user. Nil if they do not apply.
    func variables(completing options: V3.Options, console: Console) -> [String: String]? {
        let files = [
            "ETCDCTL_CACERT": "ca.crt", "ETCDCTL_CERT": "healthcheck-client.crt",
            "ETCDCTL_KEY": "healthcheck-client.key",
        ]
        .mapValues { directory + "/" + $0 }
        guard options.given.isDisjoint(with: Self.connectionFlags), files.values.allSatisfy({ access($0, F_OK) == 0 })
        else {
            return nil
        }
        guard files.values.allSatisfy({ access($0, R_OK) == 0 }) else {
            console.errorLine(
                "Warning: you may not read kubeadm's certificates in \(directory). To use them, run this as root.")
            return nil
        }
        console.errorLine("Using kubeadm's certificates in \(directory).")
        return files
    }
}
