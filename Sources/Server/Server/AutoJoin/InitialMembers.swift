import Discovery
import Members

/// The members that `--initial-cluster` names, and the questions that one of them asks the others on their peer ports.
struct InitialMembers: Codable, Equatable, Sendable {
    /// The response of one listed member.
    struct Answer: Sendable {
        let name: String
        var url = ""
        /// Nil if the member is silent, or another one answers at its address.
        var status: JoinStatus?
        /// The reason, if there is no status.
        var failure = ""
    }

    let own: JoinIdentity
    /// The peer URLs of all listed members, by name.
    let peerURLs: [String: [String]]

    /// The list in a form that is equal on all hosts that have the same one.
    var items: [String] { peerURLs.flatMap { name, urls in urls.map { "\(name)=\($0)" } }.sorted() }

    /// Returns one answer for each other member, sorted by name.
    ///
    /// - Parameter member: Asks whether this member was removed.
    func askOthers(about member: UInt64? = nil, using client: PeerClient) async -> [Answer] {
        let others = peerURLs.keys.filter { $0 != own.name }
        return await PeerClient.responses(of: others) { await ask($0, about: member, using: client) }.sorted {
            $0.name < $1.name
        }
    }

    func ask(_ name: String, about member: UInt64? = nil, using client: PeerClient) async -> Answer {
        var answer = Answer(name: name)
        for url in peerURLs[name, default: []] where answer.status == nil {
            answer.url = url
            do {
                let status = try await client.joinStatus(at: url, about: member)
                if let mismatch = mismatch(of: status, askedAs: name) {
                    answer.failure = "\(url) leads to \(mismatch)"
                } else {
                    answer.status = status
                }
            } catch {
                answer.failure = "\(error)"
            }
        }
        return answer
    }

    /// Describes the sender of `status` if it is not the listed member `name`. An address can lead anywhere: DNS lags,
    /// IP addresses are reused, and lines are copied from another cluster.
    func mismatch(of status: JoinStatus, askedAs name: String) -> String? {
        let sender: JoinIdentity = status.sender
        if sender.name != name { return "a member named \(sender.name)" }
        if sender.token != own.token { return "a member with another --initial-cluster-token; all need the same" }
        if Self.overlap(sender.peerURLs, peerURLs[name, default: []]) { return nil }
        return "a member whose peer URL is \(sender.peerURLs.joined(separator: ", "))"
    }

    /// Whether the lists have an address in common, however it is spelled.
    static func overlap(_ left: [String], _ right: [String]) -> Bool {
        !Set(left.map { CanonicalHost.canonical(url: $0) }).isDisjoint(
            with: right.map { CanonicalHost.canonical(url: $0) })
    }
}

extension InitialMembers {
    /// An invalid list counts as empty, because a member that has data must start whatever its bootstrap flags are.
    init(_ configuration: ServerConfiguration) {
        let members = (try? configuration.parseInitialCluster().members) ?? []
        let peerURLs = Dictionary(members.map { ($0.name, $0.peerURLs.map(\.text)) }) { $0 + $1 }
        let ownURLs = configuration.initialAdvertisePeerURLs.map(\.text) + peerURLs[configuration.name, default: []]
        let own = JoinIdentity(
            name: configuration.name, token: configuration.clusterName, peerURLs: Set(ownURLs).sorted())
        self.init(own: own, peerURLs: peerURLs)
    }
}

extension [InitialMembers.Answer] {
    /// The members without a status, each with the reason; empty if all have answered.
    var silentMembers: String {
        filter { $0.status == nil }.map { "\($0.name) (\($0.failure))" }.joined(separator: ", ")
    }
}
