import Access
import NIOCore
import ReplicaHost

/// Who makes a call, and whether he still waits for it.
final class V3Caller {
    let address: [UInt8]
    /// Of the certificate that was shown and verified; empty for none.
    let commonName: [UInt8]
    /// As it was sent: gRPC's `token`, HTTP's `Authorization`; empty for none.
    let token: [UInt8]
    /// Would rather have no answer than one of a member that knows no leader (`hasleader`).
    let requiresLeader: Bool

    struct Identity {
        let user: AccessName
        /// The hash of his password then: with another one, he is another.
        let password: AccessName?
        /// The auth revision in a signed token; nil for other credentials.
        var revision: UInt64?
    }

    /// Who he was when he was last authorized; nil: he names nobody, or users do not count.
    var identity: Identity?
    /// The v2 user that the caller has proven to be; set only for calls that a v2 user may make.
    var v2Identity: Identity?

    private(set) var hasLeft = false
    private var onLeave: (() -> Void)?
    /// Withdraws each `catchUp` that is in progress, by its number.
    private var waits: [Int: () -> Void] = [:]
    private var lastWait = 0
    /// What is to be taken back if he leaves: done after what `whenLeft` was given.
    var farewell: (() -> Void)?

    init(address: [UInt8], commonName: [UInt8] = [], token: [UInt8] = [], requiresLeader: Bool = false) {
        self.address = address
        self.commonName = commonName
        self.token = token
        self.requiresLeader = requiresLeader
    }

    /// As the log keeps it; never empty, which would be the cluster itself.
    var client: [UInt8] {
        Requester(user: (identity ?? v2Identity)?.user, address: address.isEmpty ? [UInt8(ascii: "@")] : address).client
    }

    /// What his call is counted by, until it is over.
    private var counted: (figures: CallFigures, start: NIODeadline?)?

    func begins(_ figures: CallFigures) { counted = (figures, figures.begin()) }

    /// The first end counts.
    func ends(_ code: GRPCCode) {
        guard let (figures, start) = counted else { return }
        counted = nil
        figures.end(code, since: start)
    }

    /// Calls `body` once when he leaves without his answer, or has done so. Each step of a call takes the place of the one before.
    func whenLeft(_ body: @escaping () -> Void) {
        if hasLeft { body() } else { onLeave = body }
    }

    /// Calls `body` when this member has applied everything that was acknowledged, or cannot; never, if the caller leaves first.
    ///
    /// The wait is withdrawn when the caller leaves. Without a quorum it lasts for seconds, and `body` holds the request, which
    /// the memory budget no longer counts once its stream is reset.
    func catchUp(_ revisions: any RevisionDoor, withdrawingFrom replica: any ReplicaDoor, _ body: @escaping (Unavailable?) -> Void) {
        if hasLeft { return }
        lastWait += 1
        let number = lastWait
        var isOver = false
        let token = revisions.catchUp { [self] reason in
            isOver = true
            waits[number] = nil
            body(reason)
        }
        if !isOver { waits[number] = { replica.withdraw(token) } }
    }

    /// He has his answer.
    func forget() { (onLeave, farewell) = (nil, nil) }

    func leave() {
        if hasLeft { return }
        hasLeft = true
        ends(.cancelled)
        let (told, last, withdrawals) = (onLeave, farewell, waits)
        forget()
        waits = [:]
        for withdraw in withdrawals.values { withdraw() }
        told?()
        last?()
    }
}
