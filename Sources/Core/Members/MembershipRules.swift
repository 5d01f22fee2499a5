import Raft

/// The reason why a membership change is rejected. It is the same on every member.
package enum MembershipError: Hashable, Sendable {
    /// The ID belongs to a removed member and cannot be reused.
    case idWasRemoved(MemberID)
    case idExists(MemberID)
    /// Another member has this peer URL.
    case peerURLExists(String)
    case unknownID(MemberID)
    case tooManyLearners
    /// The change would remove the last voter, after which nothing could be committed.
    case lastVoter
    /// The leader had too many changes queued. The change itself may be valid and can be retried.
    case notNow
}

/// Validation and application of membership changes, shared by the state machine and by the leader's check before it
/// proposes one.
package enum MembershipRules {
    /// Returns nil if the change is valid.
    package static func rejection(of change: MembershipChange, in members: [Member]) -> MembershipError? {
        switch change {
        case .add(let member): rejection(ofAdding: member, in: members)
        case .remove(let id): rejection(ofRemoving: id, in: members)
        case .update(let id, let peerURLs): checkExists(id, members) ?? checkURLsUnused(peerURLs, by: id, members)
        case .publish(let id, _, _), .operatorAlarm(let id, isRaised: true): checkExists(id, members)
        // That alarm outlasts its member.
        case .operatorAlarm(_, isRaised: false): nil
        case .alarm(let id, _, _): id == .none ? nil : checkExists(id, members)
        case .clusterVersion, .format: nil
        }
    }

    private static func rejection(ofAdding member: Member, in members: [Member]) -> MembershipError? {
        if let existing = members.first(where: { $0.id == member.id }) {
            if existing.isRemoved { return .idWasRemoved(member.id) }
            return isPromotion(member, of: existing) ? nil : .idExists(member.id)
        }
        return checkURLsUnused(member.peerURLs, by: member.id, members)
    }

    /// An additional check by the leader. It must not decide during apply, because `--max-learners` may differ between
    /// members.
    package static func exceedsLearners(_ change: MembershipChange, in members: [Member], max: Int) -> Bool {
        guard case .add(let member) = change, member.isLearner else { return false }
        return members.count { $0.isLearner && !$0.isRemoved } >= max
    }

    /// The reason to report for a valid change that the leader has voided. The entry does not record it.
    package static func reasonForVoiding(_ change: MembershipChange, in members: [Member]) -> MembershipError {
        canonicalURLConflict(change, in: members)
            ?? (exceedsLearners(change, in: members, max: 0) ? .tooManyLearners : .notNow)
    }

    private static func rejection(ofRemoving id: MemberID, in members: [Member]) -> MembershipError? {
        if let rejection = checkExists(id, members) { return rejection }
        return configuration(of: members).voters == [id] ? .lastVoter : nil
    }

    private static func checkExists(_ id: MemberID, _ members: [Member]) -> MembershipError? {
        guard let member = members.first(where: { $0.id == id }) else { return .unknownID(id) }
        return member.isRemoved ? .idWasRemoved(id) : nil
    }

    private static func checkURLsUnused(_ peerURLs: [String], by id: MemberID, _ members: [Member]) -> MembershipError?
    {
        for member in members where member.id != id && !member.isRemoved {
            if let url = peerURLs.first(where: { member.peerURLs.contains($0) }) { return .peerURLExists(url) }
        }
        return nil
    }

    /// An additional check by the leader: another member has one of the peer URLs in a different but equivalent form.
    package static func canonicalURLConflict(_ change: MembershipChange, in members: [Member]) -> MembershipError? {
        let (id, peerURLs): (MemberID, [String])
        switch change {
        case .add(let member) where !members.contains(where: { $0.id == member.id }):
            id = member.id
            peerURLs = member.peerURLs
        case .update(let member, let urls):
            id = member
            peerURLs = urls
        case .add, .remove, .publish, .clusterVersion, .format, .alarm, .operatorAlarm: return nil
        }
        let others = members.filter { $0.id != id && !$0.isRemoved }.flatMap(\.peerURLs).map {
            CanonicalHost.canonical(url: $0)
        }
        return peerURLs.first { others.contains(CanonicalHost.canonical(url: $0)) }.map { .peerURLExists($0) }
    }

    /// Adding an existing learner as a voter promotes it. Its published attributes are kept.
    private static func isPromotion(_ member: Member, of existing: Member) -> Bool {
        existing.isLearner && !member.isLearner
    }

    /// Returns the member list after a valid change. Like the input, it is ordered by ID.
    package static func applying(_ change: MembershipChange, to members: [Member]) -> [Member] {
        var members = members
        func update(_ id: MemberID, _ change: (inout Member) -> Void) {
            guard let position = members.firstIndex(where: { $0.id == id }) else { return }
            change(&members[position])
        }
        switch change {
        case .add(let member):
            if members.contains(where: { $0.id == member.id }) {
                update(member.id) { $0.isLearner = false }
            } else {
                members.append(member)
                members.sort { $0.id < $1.id }
            }
        case .remove(let id): update(id) { $0.isRemoved = true }
        case .update(let id, let peerURLs): update(id) { $0.peerURLs = peerURLs }
        case .publish(let id, let name, let clientURLs):
            update(id) {
                $0.name = name
                $0.clientURLs = clientURLs
            }
        case .alarm(let id, let alarm, let isRaised):
            if id == .none, members.first?.id != id {
                members.insert(Member(id: id, peerURLs: [], isRemoved: true), at: 0)
            }
            update(id) { if alarm != .noSpace || !$0.hasOperatorAlarm { $0.set(alarm, isRaised: isRaised) } }
            members.removeAll { $0.id == .none && $0.alarms.isEmpty }
        case .operatorAlarm(let id, let isRaised):
            update(id) {
                $0.set(.noSpace, isRaised: isRaised)
                $0.hasOperatorAlarm = isRaised
            }
        case .clusterVersion, .format: break
        }
        return members
    }

    /// Returns the Raft configuration for these members.
    package static func configuration(of members: [Member]) -> Configuration {
        Configuration(
            voters: members.filter { !$0.isRemoved && !$0.isLearner }.map(\.id),
            learners: members.filter { !$0.isRemoved && $0.isLearner }.map(\.id))
    }

    /// Returns the corresponding Raft configuration change, or nil if the voters and learners stay the same.
    package static func configurationChange(of change: MembershipChange) -> ConfigurationChange? {
        switch change {
        case .add(let member): member.isLearner ? .addLearner(member.id) : .addVoter(member.id)
        case .remove(let id): .remove(id)
        case .update, .publish, .clusterVersion, .format, .alarm, .operatorAlarm: nil
        }
    }
}

extension Member {
    fileprivate mutating func set(_ alarm: Alarm, isRaised: Bool) {
        alarms.removeAll { $0 == alarm }
        if isRaised { alarms = (alarms + [alarm]).sorted() }
    }
}
