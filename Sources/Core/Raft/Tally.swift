/// The responses to one request for votes or pre-votes.
struct Tally: Sendable {
    enum Outcome { case pending, won, lost }

    private(set) var granted: [MemberID] = []
    private var rejected: [MemberID] = []

    /// Counts each voter's response once and ignores non-voters (thesis §3.4).
    mutating func record(granted isGranted: Bool, from member: MemberID, in configuration: Configuration) -> Outcome {
        guard configuration.voters.contains(member), !granted.contains(member), !rejected.contains(member) else {
            return .pending
        }
        if isGranted { granted.append(member) } else { rejected.append(member) }
        if granted.count >= configuration.quorum { return .won }
        return rejected.count > configuration.voters.count - configuration.quorum ? .lost : .pending
    }
}
