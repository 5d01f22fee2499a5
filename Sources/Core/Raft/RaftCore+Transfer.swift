/// A leadership transfer in progress.
struct LeadershipTransfer: Sendable {
    var target: MemberID
    var deadline: UInt64
    /// The transfer was started because the leader is out of disk space. If it fails, the next target is tried.
    var isForDiskSpace = false
    /// Whether the start and failure of the transfer are logged. False for repeated attempts.
    var isLogged = true
}

/// Leadership transfer (thesis §3.10): the leader brings the target up to date, then sends it TimeoutNow.
extension RaftCore {
    mutating func startTransfer(to requested: MemberID?, into output: inout CoreOutput) {
        guard role == .leader else { return }
        // Any target will do, and a transfer is already in progress.
        if requested == nil, transfer != nil { return }
        let slot = if let requested { self.slot(ofPeer: requested) } else { pickTransferTarget() }
        guard let slot, peers[slot].isVoter else {
            if let requested, requested != id { output.logEvents.append(.transferFailed(to: requested)) }
            return
        }
        if transfer?.target == peers[slot].id { return }
        abortTransfer(into: &output)
        startTransfer(to: slot, isForDiskSpace: false, isLogged: true, into: &output)
    }

    mutating func startTransfer(to slot: Int, isForDiskSpace: Bool, isLogged: Bool, into output: inout CoreOutput) {
        let target = peers[slot].id
        transfer = LeadershipTransfer(
            target: target, deadline: now + settings.electionMilliseconds, isForDiskSpace: isForDiskSpace,
            isLogged: isLogged)
        if isLogged { output.logEvents.append(.transferStarted(to: target)) }
        maybeSendTimeoutNow(to: slot, into: &output)
    }

    mutating func abortTransfer(into output: inout CoreOutput) {
        guard let current = transfer else { return }
        transfer = nil
        if current.isLogged { output.logEvents.append(.transferFailed(to: current.target)) }
    }

    /// Sends TimeoutNow if the peer is the transfer target and has the whole log.
    mutating func maybeSendTimeoutNow(to slot: Int, into output: inout CoreOutput) {
        guard let transfer, transfer.target == peers[slot].id, peers[slot].match == log.last.index else { return }
        send(.timeoutNow, to: transfer.target, into: &output)
    }

    mutating func handleTimeoutNow(_ member: MemberID, into output: inout CoreOutput) {
        guard role == .follower || role == .preCandidate, leader == .none || leader == member, isPromotable else {
            return
        }
        startElection(isTransfer: true, into: &output)
    }
}
