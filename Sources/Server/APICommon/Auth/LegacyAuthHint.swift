import Logging
import Synchronization

/// The warning about the first rejected call that `--legacy-auth` would allow. An older client only keeps retrying, so
/// the operator would otherwise see no cause. See docs/patroni.md.
package enum LegacyAuthHint {
    private static let isLogged = Atomic(false)

    package static func log(rejecting caller: Caller) {
        guard !isLogged.exchange(true, ordering: .relaxed) else { return }
        Logger(label: "auth").warning(
            """
            rejected a call from \(String(decoding: caller.address, as: UTF8.self)) that etcd allowed before 3.4.42 and 3.5.28, \
            such as listing the members without a user; this is logged once. If that client is Patroni before 4.1.1, or \
            another one that cannot connect, start every member with --legacy-auth (see docs/patroni.md)
            """)
    }
}
