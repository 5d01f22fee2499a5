import NIOCore
import Raft
import Replica
import Revisions
import Storage
import Wire

/// What those who run the cluster ask (spec v3.md §1: Cluster, Maintenance).
extension ReplicaService: OperatorDoor {
    package var storeBytes: (total: UInt64, inUse: UInt64) {
        guard let threads else { return (0, 0) }
        // What is applied and not written yet counts, too.
        let (stored, unwritten) = (threads.tree.bytes, threads.applier.bytesUnwritten)
        return (UInt64(max(0, stored.total + unwritten)), UInt64(max(0, stored.total - stored.free + unwritten)))
    }

    package var storeBytesMax: UInt64 {
        quota.bytesMax > 0 ? quota.bytesMax : storeBytes.total + UInt64(FileOperations.freeBytes(directory.tree) ?? 0)
    }

    package func mayGrow(by bytes: Int) -> Bool {
        guard quota.bytesMax > 0, !quota.mayGrow(by: bytes, inUse: storeBytes.inUse) else { return true }
        turn { mindQuota() }
        return false
    }

    // MARK: Alarms

    package var alarms: [MemberAlarm] { membership.alarms }

    package var isLearner: Bool { membership.isLearner }

    package func setAlarm(_ alarm: MemberAlarm, isRaised: Bool, answer: @escaping (Unavailable?) -> Void) {
        loop.assertInEventLoop()
        if alarms.contains(alarm) == isRaised { return answer(nil) }
        let kind: Member.Alarm = alarm.kind == .noSpace ? .noSpace : .corrupt
        turn {
            propose(.alarm(MemberID(alarm.member), kind, isRaised: isRaised)) { result in
                if case .unavailable(let reason) = result { answer(reason) } else { answer(nil) }
            }
        }
    }

    /// Within a turn.
    func mindQuota() {
        let own = MemberAlarm(member: identity.member.value, kind: .noSpace)
        guard !room.isStopping, machine.core.leader != .none,
            let isRaised = quota.mustChange(inUse: storeBytes.inUse, isRaised: alarms.contains(own))
        else { return }
        propose(.alarm(identity.member, .noSpace, isRaised: isRaised)) { [weak self] _ in self?.quota.answered() }
    }

    // MARK: Members

    package func addLearner(peerURLs: [String], answer: @escaping (MemberChangeResult) -> Void) {
        loop.assertInEventLoop()
        turn { confirmAccess(version: rights.version, answer) { [self] in propose(adding: peerURLs, isLearner: true, answer) } }
    }

    package func promote(member id: UInt64, answer: @escaping (PromotionResult) -> Void) {
        loop.assertInEventLoop()
        guard let member = membership.present.first(where: { $0.id.value == id }) else { return answer(.unknown) }
        guard member.isLearner else { return answer(.notALearner) }
        guard hasCaughtUp(member) else { return answer(.notInSync) }
        turn {
            propose(.add(Member(id: member.id, peerURLs: member.peerURLs))) { result in
                switch result {
                case .done: answer(.done)
                case .unknown, .removed: answer(.unknown)
                case .idExists, .urlExists: answer(.notALearner)
                case .refused(let reason): answer(.refused(reason))
                case .unavailable(let reason): answer(.unavailable(reason))
                }
            }
        }
    }

    /// A voter that lacks much of the log could stop a cluster that needs its word. Only the leader knows for certain; anybody else goes by whether it
    /// has started.
    private func hasCaughtUp(_ learner: Member) -> Bool {
        guard isLeading else { return !learner.clientURLs.isEmpty }
        let matched = machine.core.matched(of: [learner.id])[learner.id]?.value ?? 0
        return Double(matched) >= 0.9 * Double(machine.core.committed.value)
    }

    // MARK: Leadership

    package func moveLeadership(to target: UInt64, answer: @escaping (LeadershipResult) -> Void) {
        loop.assertInEventLoop()
        guard isLeading else { return answer(.notLeader) }
        guard machine.core.configuration.voters.contains(MemberID(target)) else { return answer(.badTarget) }
        guard target != identity.member.value else { return answer(.done) }
        turn { step(.transferLeadership(MemberID(target))) }
        awaitLeader(MemberID(target), until: WallClock.steady + configuration.requestTimeoutNanoseconds, answer)
    }

    private func awaitLeader(_ target: MemberID, until deadline: Int64, _ answer: @escaping (LeadershipResult) -> Void) {
        if machine.core.leader == target { return answer(.done) }
        if room.isStopping || WallClock.steady >= deadline { return answer(.unavailable(room.isStopping ? .stopped : .timedOut)) }
        let bound = NIOLoopBound((self, answer), eventLoop: loop)
        loop.scheduleTask(in: .milliseconds(10)) { bound.value.0.awaitLeader(target, until: deadline, bound.value.1) }
    }

    // MARK: Space and hashes

    /// Space goes back by itself when there is time for it; whoever asks gets it now, beside everybody else's requests.
    package func giveBackSpace(answer: @escaping (Unavailable?) -> Void) {
        loop.assertInEventLoop()
        guard let threads, !room.isStopping else { return answer(.stopped) }
        let (bound, loop) = (NIOLoopBound(answer, eventLoop: loop), loop)
        threads.applier.submit(.tidy { loop.execute { bound.value(nil) } })
    }

    package func hash(revision: Int64, answer: @escaping (RevisionResult<RevisionHash>) -> Void) {
        loop.assertInEventLoop()
        let now = revisions
        let wanted = revision == 0 ? now.current : revision
        // A store without keys has a hash, too.
        var sum = CRC32C()
        sum.update(UInt64(bitPattern: wanted))
        hash(sum, from: [0], RevisionHash(hash: 0, compacted: now.compacted, revision: wanted), answer)
    }

    /// A piece of the keys after the other, as they were at that revision, so that nobody else waits for long.
    private func hash(
        _ sum: CRC32C, from key: [UInt8], _ result: RevisionHash, _ answer: @escaping (RevisionResult<RevisionHash>) -> Void
    ) {
        var request = RangeRequest(KeyRange(key, .open))
        (request.revision, request.limit, request.pieceBytesMax) = (result.revision, Self.hashedAtOnce, Self.bytesHashedAtOnce)
        // A compaction meanwhile does not end it.
        request.isLaterPiece = key != [0]
        request.hasBegun = request.isLaterPiece
        read(.range(request), isSerializable: true) { [weak self] found in
            switch found {
            case .done(.range(let page), let revision):
                var sum = sum
                for state in page.found {
                    for number in [state.created, state.modified, state.version, state.lease, Int64(state.key.count)] {
                        sum.update(UInt64(bitPattern: number))
                    }
                    sum.update(state.key)
                    sum.update(state.value)
                }
                guard page.isMore, let last = page.found.last, let self else {
                    var result = result
                    result.hash = sum.value
                    return answer(.done(result, revision: revision))
                }
                hash(sum, from: last.key + [0], result, answer)
            case .done: answer(.unavailable(.stopped))
            case .refused(let refusal, let revision): answer(.refused(refusal, revision: revision))
            case .denied: answer(.denied)
            case .unavailable(let reason): answer(.unavailable(reason))
            }
        }
    }

    private static let hashedAtOnce: Int64 = 512
    private static let bytesHashedAtOnce = 1 << 20
}
