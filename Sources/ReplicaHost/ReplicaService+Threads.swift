import Keyspace
import NIOCore
import Raft
import Replica
import Storage
import Wire

/// What the threads report.
extension ReplicaService {
    func receive(_ messages: [LoopMessage]) {
        loop.assertInEventLoop()
        // A reading is delivered before the loop follows the next change: what is kept of it (`keep`) must not be older than the cache.
        for message in messages { work { receive(message) } }
        turn { watches.flush(into: &turns.deliveries) }
        let forgotten = reads.takeForgotten()
        if let tree = threads?.tree { for old in forgotten { tree.free(old) } }
    }

    private func receive(_ message: LoopMessage) {
        switch message {
        case .persisted(let ticket, let requests, let bytes):
            for one in line.durable(requests) {
                send(one.messages)
                for request in one.answers { deliver(proposals.applied(request, .nothing)) }
            }
            step(.persisted(ticket))
            figures.counters.logBytesWritten &+= UInt64(max(0, bytes))
            if bytes > 0 { step(.logGrew(bytes: bytes)) }
        case .applied(let batch): take(batch)
        case .read(let number, let result):
            figures.count(result)
            deliver(reads.finished(number, result, keysIndex: tree.keysIndex))
        case .revisionRead(let number, let result): deliver(revisionReads.finished(number, result))
        case .changes(let question, let events, let next):
            revisionWatches.answered(question, events, next: next, at: WallClock.steady, into: &turns.deliveries)
        case .leaseKeys(let lease, let keys): leaseKeysFound(lease, keys)
        case .watch(let token, let path, let past, let index):
            if !watches.started(token, past, at: index, into: &turns.deliveries) { unwatch(path) }
        case .expirySlice(let time): expire(upTo: time)
        case .watchRefused(let token, let path): if !watches.refused(token, into: &turns.deliveries) { unwatch(path) }
        case .treeDurable(let index, let isAtRest): step(.treeDurable(index, isAtRest: isAtRest))
        case .logWasCut(let position): step(.logWasCut(position))
        case .spaceBudget(let budget): step(.logBytesAllowed(budget.logBytes))
        case .hindered(let file, let hindrance): write(to: file, isHinderedBy: hindrance)
        case .commitTook(let nanoseconds, isLog: true): figures.counters.logCommits.record(nanoseconds: nanoseconds)
        case .commitTook(let nanoseconds, isLog: false): figures.counters.treeCommits.record(nanoseconds: nanoseconds)
        case .installed(let tree): follow(tree)
        case .flushed: treeFileCaughtUp()
        case .digests(let digests): if !room.isStopping { step(.digests(digests)) }
        }
    }

    private func take(_ batch: AppliedBatch) {
        figures.applied(batch.results.count, nanoseconds: batch.nanoseconds)
        tree.follow(batch)
        line.follow(applied: batch.upTo.index)
        clock.catchUp(with: batch.newestTime)
        if let all = batch.members { follow(all) }
        if let access = batch.access { follow(access) }
        let isAlone = batch.results.count == 1
        let (isWatched, keeps) = (watches.count > 0, isLeading)
        var hasExpired = false
        // By place: a loop over the results themselves would copy each of them twice.
        let results = batch.results
        for place in results.indices {
            switch results[place].outcome {
            case .event(let event):
                reads.follow(event, keeps: keeps)
                if isWatched { watches.hear(event, isAlone: isAlone, into: &turns.deliveries) }
            case .expired(let events):
                tree.expired()
                hasExpired = true
                figures.count(expired: events.count)
                for event in events {
                    reads.follow(event, keeps: keeps)
                    watches.hear(event, isAlone: isAlone && events.count == 1, into: &turns.deliveries)
                }
            case .membership(let change): see(change)
            case .rangeAccess(.success(let outcome)): see(outcome)
            case .nothing, .refused, .membershipRefused, .access, .accessRefused, .rangeAccess, .revisions, .denied: break
            }
            if let operation = results[place].operation { figures.count(operation, results[place].outcome) }
        }
        followRevisions(batch)
        // Behind the events, so that no client is answered before those that watch are told.
        proposals.applied(results, into: &turns.deliveries)
        proposals.answersLeave(at: WallClock.steady)
        tellOutcomes(of: batch)
        let requests = machine.wantsAppliedRequests ? results.map(\.request) : []
        step(.applied(batch.upTo, requests: requests, members: batch.members))
        if proposals.isHolding { proposeOrHold() }
        if !reads.hasCaughtUp, isLeadingInFull { caughtUp() }
        publishIfReady()
        // The next slice, if this was not the last.
        if hasExpired { expire() }
    }

    private func see(_ change: MembershipChange) {
        switch change {
        case .add(let member): notice(.memberAdded(member.id, peerURLs: member.peerURLs, cluster: identity.cluster))
        case .clusterVersion(let version): take(clusterVersion: version)
        case .remove(let member): notice(.memberRemoved(member, cluster: identity.cluster))
        case .update, .publish, .alarm: break
        }
    }

    private func take(clusterVersion version: String) {
        notice(.clusterVersionSet(version, before: membership.clusterVersion))
        if let reason = membership.take(clusterVersion: version) { fail(.refused(reason)) }
    }

    /// Log and tree are those of a snapshot. What came between is known to nobody here as single events.
    private func follow(_ installed: InstalledTree) {
        let before = tree.keysIndex
        tree.follow(installed)
        line.follow(applied: installed.position.index)
        clock.catchUp(with: installed.newestTime)
        if installed.clusterVersion != membership.clusterVersion { take(clusterVersion: installed.clusterVersion) }
        reads.forgetAll()
        figures.counters.isInstalling = false
        notice(.snapshotInstalled(installed.position.index))
        step(.snapshotInstalled(installed.position, members: installed.members))
        follow(installed.members)
        follow(installed.access)
        for watcher in watches.startAgain(since: before + 1, into: &turns.deliveries) {
            unwatch(watcher.path)
            submit(watcher)
        }
        answers.clear()
        leaseBook.replace(installed.leases, checkpoint: installed.leaseCheckpoint)
        for stream in revisionWatches.startAgain(current: installed.revisions.current, compacted: installed.revisions.compacted) { feed(stream) }
        publishIfReady()
    }

    private func write(to file: WrittenFile, isHinderedBy hindrance: Hindrance?) {
        let isNew = room.note(file, hindrance, at: WallClock.steady)
        tellOfRoom()
        let isFull = hindrance != nil
        line.treeDisk(isFull: room.isTreeFull)
        if isFull, file == .tree {
            // Its file would never catch up.
            deliver(copies.failBackups(.diskFull))
        }
        if hindrance == .noRoom { copies.abandonSnapshot() }
        if isFull, isNew {
            // Those on their way may still happen when there is room; their clients need not wait to be told.
            let failed = proposals.takeAll()
            figures.counters.proposalsFailed += UInt64(failed.count)
            for waiting in failed { deliver(ProposalDesk.failure(of: waiting, room.whyHindered ?? .diskFull)) }
            step(.abandoned(failed.map(\.request)))
        }
        step(.disk(room.disk))
    }

    func tellOfRoom() {
        switch room.news(at: WallClock.steady) {
        case .hindered(.noRoom): notice(.diskFull)
        // The log thread, or the tree thread, looks who it is.
        case .hindered(.locked), nil: break
        case .hindered(.removed): notice(.filesRemoved(directory.member))
        case .free:
            notice(.diskHasRoom)
            links?.tellOfRoom()
        }
    }

    func keepReserve() {
        guard room.mayReserve(at: WallClock.steady), !Reserve.isKept(in: directory) else { return }
        let path = directory.path
        WorkerThread(name: "reserve") { Reserve.keep(in: DataDirectory(path: path)) }.detach()
    }
}
