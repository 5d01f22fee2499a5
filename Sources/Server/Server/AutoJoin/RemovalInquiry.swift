import NIOCore
import ReplicaRuntime

/// Lets a member with `--auto-join` find out that it was removed, if no Raft connection can tell it. Confined to the
/// event loop.
///
/// A member normally learns that from a peer that it calls. But an old volume may know none of the present members, and
/// an empty log knows nobody. So while the member has no leader, it asks those of `--initial-cluster`. See
/// docs/architecture/auto-join.md#an-old-volume-is-attached-again.
final class RemovalInquiry {
    private let replica: ReplicaService
    private let listed: InitialMembers
    private let client: PeerClient

    private static let pause = TimeAmount.seconds(1)

    init(_ replica: ReplicaService, listed: InitialMembers, client: PeerClient) {
        self.replica = replica
        self.listed = listed
        self.client = client
    }

    /// The rounds end with the event loop, or with the member's removal.
    func scheduleRound() {
        replica.loop.assumeIsolated().scheduleTask(in: Self.pause) { self.ask() }
    }

    private func ask() {
        guard replica.status.leader == 0, let identity = replica.peerLinks?.identity else { return scheduleRound() }
        replica.loop.makeFutureWithTask { [listed, client] in
            await listed.askOthers(about: identity.member.value, using: client)
        }.assumeIsolated().whenSuccess { [self] answers in
            let isRemoved = answers.compactMap(\.status).contains {
                $0.confirmsRemoval(of: identity, hasRemoved: replica.hasRemoved)
            }
            if isRemoved { replica.handleRemoval() } else { scheduleRound() }
        }
    }
}
