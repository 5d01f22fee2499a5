import Codec
import MVCC
import NIOCore
import Raft
import ReplicaCore
import Storage

/// The `MaintenanceBackend` conformance: quota, alarms, learners, leadership transfer, space reclamation and hashes.
extension ReplicaService: MaintenanceBackend {
    package var storeBytes: (total: UInt64, inUse: UInt64) {
        guard let threads else { return (0, 0) }
        // Changes that are applied but not yet flushed count too.
        let (stored, unwritten) = (threads.flushWorker.bytes, threads.applyWorker.bytesUnwritten)
        return (UInt64(max(0, stored.total + unwritten)), UInt64(max(0, stored.total - stored.free + unwritten)))
    }

    package var maxStoreBytes: UInt64 {
        quota.maxBytes > 0 ? quota.maxBytes : storeBytes.total + UInt64(FileOperations.freeBytes(directory.stateDatabase) ?? 0)
    }

    package func mayGrow(by bytes: Int) -> Bool {
        guard quota.maxBytes > 0, !quota.mayGrow(by: bytes, inUse: storeBytes.inUse) else { return true }
        performUpdate { updateQuotaAlarm() }
        return false
    }

    // MARK: Alarms

    package var alarms: [MemberAlarm] { membership.alarms }

    package var isLearner: Bool { membership.isLearner }

    package func setAlarm(_ alarm: MemberAlarm, isRaised: Bool, completion: @escaping (Unavailable?) -> Void) {
        loop.assertInEventLoop()
        if alarms.contains(alarm) == isRaised { return completion(nil) }
        let kind: Member.Alarm = alarm.kind == .noSpace ? .noSpace : .corrupt
        performUpdate {
            propose(.alarm(MemberID(alarm.member), kind, isRaised: isRaised)) { result in
                if case .unavailable(let reason) = result { completion(reason) } else { completion(nil) }
            }
        }
    }

    /// Raises or clears this member's NOSPACE alarm if necessary. Must be called within an update.
    func updateQuotaAlarm() {
        let localAlarm = MemberAlarm(member: identity.member.value, kind: .noSpace)
        guard !diskState.isStopping, machine.core.leader != .none,
            let isRaised = quota.requiredAlarmState(inUse: storeBytes.inUse, isRaised: alarms.contains(localAlarm))
        else { return }
        propose(.alarm(identity.member, .noSpace, isRaised: isRaised)) { [weak self] _ in self?.quota.alarmChangeCompleted() }
    }

    // MARK: Members

    package func addLearner(peerURLs: [String], completion: @escaping (MemberChangeResult) -> Void) {
        loop.assertInEventLoop()
        performUpdate {
            confirmAuthorization(version: auth.version, completion) { [self] in
                propose(adding: peerURLs, isLearner: true, completion)
            }
        }
    }

    package func promote(member id: UInt64, completion: @escaping (PromotionResult) -> Void) {
        loop.assertInEventLoop()
        guard let member = membership.active.first(where: { $0.id.value == id }) else { return completion(.unknown) }
        guard member.isLearner else { return completion(.notALearner) }
        guard hasCaughtUp(member) else { return completion(.notInSync) }
        performUpdate {
            propose(.add(Member(id: member.id, peerURLs: member.peerURLs))) { result in
                switch result {
                case .done: completion(.done)
                case .unknown, .removed: completion(.unknown)
                case .idExists, .urlExists: completion(.notALearner)
                case .refused(let reason): completion(.refused(reason))
                case .unavailable(let reason): completion(.unavailable(reason))
                }
            }
        }
    }

    /// Whether a learner may be promoted: a voter that lags far behind could stall a cluster that needs its acknowledgement. Only
    /// the leader knows the lag; other members check whether the learner has started.
    private func hasCaughtUp(_ learner: Member) -> Bool {
        guard isLeading else { return !learner.clientURLs.isEmpty }
        let matched = machine.core.matched(of: [learner.id])[learner.id]?.value ?? 0
        return Double(matched) >= 0.9 * Double(machine.core.committed.value)
    }

    // MARK: Leadership

    package func moveLeadership(to target: UInt64, completion: @escaping (LeadershipResult) -> Void) {
        loop.assertInEventLoop()
        guard isLeading else { return completion(.notLeader) }
        guard machine.core.configuration.voters.contains(MemberID(target)) else { return completion(.badTarget) }
        guard target != identity.member.value else { return completion(.done) }
        performUpdate { step(.transferLeadership(MemberID(target))) }
        awaitLeader(MemberID(target), until: WallClock.monotonic + configuration.requestTimeoutNanoseconds, completion)
    }

    private func awaitLeader(_ target: MemberID, until deadline: Int64, _ completion: @escaping (LeadershipResult) -> Void) {
        if machine.core.leader == target { return completion(.done) }
        if diskState.isStopping || WallClock.monotonic >= deadline {
            return completion(.unavailable(diskState.isStopping ? .stopped : .timedOut))
        }
        let bound = NIOLoopBound((self, completion), eventLoop: loop)
        loop.scheduleTask(in: .milliseconds(10)) { bound.value.0.awaitLeader(target, until: deadline, bound.value.1) }
    }

    // MARK: Space and hashes

    /// Space is normally reclaimed when the member is idle. This reclaims it now, concurrently with other requests.
    package func reclaimSpace(completion: @escaping (Unavailable?) -> Void) {
        loop.assertInEventLoop()
        guard let threads, !diskState.isStopping else { return completion(.stopped) }
        let (bound, loop) = (NIOLoopBound(completion, eventLoop: loop), loop)
        threads.applyWorker.submit(.vacuum { loop.execute { bound.value(nil) } })
    }

    package func hash(revision: Int64, completion: @escaping (MVCCResult<MVCCHash>) -> Void) {
        loop.assertInEventLoop()
        let now = revisions
        let targetRevision = revision == 0 ? now.current : revision
        // An empty store has a hash too.
        var sum = CRC32C()
        sum.update(UInt64(bitPattern: targetRevision))
        hash(sum, from: [0], MVCCHash(hash: 0, compacted: now.compacted, revision: targetRevision), completion)
    }

    /// Hashes the keys at one revision chunk by chunk, so that other requests are not delayed for long.
    private func hash(
        _ sum: CRC32C, from key: [UInt8], _ result: MVCCHash, _ completion: @escaping (MVCCResult<MVCCHash>) -> Void
    ) {
        var request = RangeRequest(KeyRange(key, .open))
        (request.revision, request.limit, request.maxChunkBytes) = (result.revision, Self.hashChunkKeys, Self.hashChunkBytes)
        // A concurrent compaction does not abort the scan.
        request.isContinuation = key != [0]
        request.isInProgress = request.isContinuation
        read(.range(request), isSerializable: true) { [weak self] found in
            switch found {
            case .done(.range(let page), let revision):
                var sum = sum
                for state in page.keyValues {
                    for number in [state.created, state.modified, state.version, state.lease, Int64(state.key.count)] {
                        sum.update(UInt64(bitPattern: number))
                    }
                    sum.update(state.key)
                    sum.update(state.value)
                }
                guard page.hasMore, let last = page.keyValues.last, let self else {
                    var result = result
                    result.hash = sum.value
                    return completion(.done(result, revision: revision))
                }
                hash(sum, from: last.key + [0], result, completion)
            case .done: completion(.unavailable(.stopped))
            case .refused(let error, let revision): completion(.refused(error, revision: revision))
            case .denied: completion(.denied)
            case .unavailable(let reason): completion(.unavailable(reason))
            }
        }
    }

    private static let hashChunkKeys: Int64 = 512
    private static let hashChunkBytes = 1 << 20
}
