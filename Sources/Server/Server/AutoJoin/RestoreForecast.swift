import History

/// The decisions that the members of a running cluster would take with their present flags if all were empty. They come
/// from `JoiningMember.decide`, as in a real start. Does no I/O. See "The forecast" in docs/architecture/archive.md.
struct RestoreForecast: Equatable {
    /// A member of the running cluster.
    struct Member: Sendable {
        enum Answer: Equatable, Sendable {
            case flags(JoinFlags)
            case noAutoJoin
            /// It is down, or has not told its flags yet.
            case unknown
        }

        let peerURLs: [String]
        let answer: Answer

        var flags: JoinFlags? { if case .flags(let flags) = answer { flags } else { nil } }

        func isListening(at urls: [String]) -> Bool {
            InitialMembers.overlap(peerURLs + (flags?.listed.own.peerURLs ?? []), urls)
        }
    }

    /// Nil if it depends on flags that are not known.
    private(set) var outlook: FlagsOutlook?
    /// The reason why the cluster would not be restored, for the log. It may contain paths.
    private(set) var reason: String?

    /// - Parameters:
    ///   - members: All members, including this one.
    ///   - own: This member's flags.
    init(_ members: [Member], own: JoinFlags) {
        let starting = members.compactMap(\.flags).filter { !$0.isRejected && $0.listed.isValid }
        let decisions = starting.map { JoiningMember(flags: $0).decide(Self.answers(to: $0.listed, from: members)) }
        let founders = zip(starting, decisions).filter { $0.1 == .bootstrap }.map(\.0)
        if founders.count == 1, let remote = founders[0].remote {
            outlook = remote == own.remote ? .clear : .otherArchive
        } else if let founder = founders.last {
            outlook = .flagsDiffer
            reason = "\(founder.listed.own.name) would bootstrap a cluster of its own; give all members the same flags"
        } else if !members.contains(where: { $0.answer == .unknown }) {
            // The first member by name bootstraps the cluster, so its reason is the one that counts.
            let first = zip(starting, decisions).min { $0.0.listed.own.name < $1.0.listed.own.name }
            if case .wait(let text)? = first?.1 { reason = text }
            outlook = Self.cause(for: first?.0 ?? own, among: members)
        }
    }

    /// The answers that an empty member with this list would get.
    private static func answers(to listed: InitialMembers, from members: [Member]) -> [InitialMembers.Answer] {
        listed.peerURLs.filter { $0.key != listed.own.name }.sorted { $0.key < $1.key }.map { name, urls in
            var answer = InitialMembers.Answer(name: name, url: urls.first ?? "")
            guard let member = members.first(where: { $0.isListening(at: urls) }) else {
                answer.failure = "it is no member of the cluster"
                return answer
            }
            guard let flags = member.flags, !flags.isRejected else {
                answer.failure = "it lacks --auto-join, or could not start empty"
                return answer
            }
            let status = JoiningMember(flags: flags).status
            if let mismatch = listed.mismatch(of: status, askedAs: name) {
                answer.failure = "\(answer.url) leads to \(mismatch)"
            } else {
                answer.status = status
            }
            return answer
        }
    }

    /// Names the kind of obstacle, once it is certain that there is one.
    private static func cause(for founder: JoinFlags, among members: [Member]) -> FlagsOutlook {
        let listed = founder.listed.peerURLs.values.map { urls in members.first { $0.isListening(at: urls) } }
        if listed.isEmpty || listed.contains(where: { $0 != nil && $0?.flags?.isRejected != false }) {
            return .invalidFlags
        }
        if listed.contains(where: { $0 == nil }) { return .listedMemberMissing }
        return founder.mayBootstrap ? .flagsDiffer : .clusterStateExisting
    }
}

extension InitialMembers {
    /// Whether the list has its owner, as it does unless the start of an empty member fails.
    fileprivate var isValid: Bool { peerURLs[own.name] != nil }
}
