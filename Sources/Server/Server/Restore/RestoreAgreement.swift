import Logging
import NIOConcurrencyHelpers
import Recovery
import ReplicaRuntime

/// The first start of one of several restored hosts: it exchanges votes with the others until it has a result. Runs on the
/// main thread. See docs/architecture/restore.md.
struct RestoreAgreement {
    enum Outcome {
        case agreed
        /// The cluster was serving already.
        case joinedLate
    }

    /// The last news of another host.
    private struct News: Sendable {
        /// A restored host's answer, or a vote that it has sent.
        var answer: RestoreAnswer?
        var heardAt: ContinuousClock.Instant = .now
        var error: String = "the first request is under way"
    }

    private(set) var host: RestoredHost
    private let client: PeerClient
    private let peerPort: PeerPort
    private let published: NIOLockedValueBox<RestoreVote>
    private let news: NIOLockedValueBox<[String: News]>

    init(host: RestoredHost, client: PeerClient, peerPort: PeerPort) {
        self.host = host
        self.client = client
        self.peerPort = peerPort
        published = NIOLockedValueBox(host.vote)
        news = NIOLockedValueBox(host.vote.peerURLs.filter { $0.key != host.vote.own.name }.mapValues { _ in News() })
    }

    /// Shows the stored vote to the other hosts.
    func publish() throws {
        published.withLockedValue { $0 = host.vote }
        try peerPort.enter { [vote = host.vote, news] in
            .restoring(
                RestoreEndpoint(vote, replica: nil, next: PortHandler.unavailable) { other in
                    news.withLockedValue { $0[other.own.name]?.answer = RestoreAnswer(vote: other) }
                    news.withLockedValue { $0[other.own.name]?.heardAt = .now }
                })
        }
    }

    /// Blocks until the host has stored a result.
    ///
    /// - Parameter isForced: Decides without the others, which `--force-new-cluster` then removes.
    /// - Throws: `StorageError`, or `CancellationError` when a shutdown signal arrives.
    mutating func run(isForced: Bool) throws -> Outcome {
        // Each host is polled alone, so that one whose packets are dropped does not delay the others.
        let polls: [Task<Void, any Error>] = news.withLockedValue(\.keys).map { name in
            Task { [client, published, news] in try await Self.poll(name, client, published, news) }
        }
        defer { for task in polls { task.cancel() } }
        var log: WaitLog = WaitLog("this host is restored, and waits", label: "restore")
        var nextReport: ContinuousClock.Instant = .now + .seconds(1)
        while host.vote.result == nil {
            let latest: [String: News] = currentNews()
            let answers: [RestoreAnswer] = latest.values.compactMap(\.answer)
            var vote: RestoreVote = host.vote
            vote.update(with: answers.map(\.vote), at: WallClock.systemTime)
            if isForced { vote.force(at: WallClock.systemTime) }
            let serving: [RestoreAnswer] = answers.filter { $0.place != nil }
            if let first = serving.first, serving.allSatisfy({ $0.place == .free }) { vote.join(first.vote) }
            if vote != host.vote {
                try host.store(vote)
                try publish()
                continue
            }
            if .now >= nextReport {
                log.report(reasonToWait(latest))
                nextReport = .now + WaitLog.pause
            }
            try client.pause(milliseconds: 5)
        }
        return announce()
    }

    private func announce() -> Outcome {
        let vote: RestoreVote = host.vote
        guard let result = vote.result else { preconditionFailure("restore: the agreement has ended") }
        let isLate: Bool = result.members[vote.own.name] != vote.own.number
        Logger(label: "restore").notice(
            """
            \(isLate ? "this host joins the serving" : "the restored hosts have agreed on the") cluster \
            \(MemberIdentity.text(result.cluster)), which continues from revision \(result.counters.revision)
            """)
        return isLate ? .joinedLate : .agreed
    }

    /// Forgets the hosts that have fallen silent.
    private func currentNews() -> [String: News] {
        news.withLockedValue { $0 }.mapValues { item in
            var item: News = item
            if item.heardAt.duration(to: .now) > .seconds(1) { item.answer = nil }
            return item
        }
    }

    /// Runs until its task is cancelled.
    private static func poll(
        _ name: String, _ client: PeerClient, _ published: NIOLockedValueBox<RestoreVote>,
        _ news: NIOLockedValueBox<[String: News]>
    ) async throws {
        let start: ContinuousClock.Instant = .now
        while true {
            let vote: RestoreVote = published.withLockedValue { $0 }
            for url in vote.peerURLs[name] ?? [] {
                do {
                    let answer: RestoreAnswer = try await client.exchange(vote, with: url)
                    guard answer.vote.own.name == name else {
                        throw PeerClient.ResponseError(description: "another member answers there")
                    }
                    news.withLockedValue { $0[name] = News(answer: answer, error: "it has stopped answering") }
                    break
                } catch { news.withLockedValue { $0[name]?.error = "\(url): \(error)" } }
            }
            // Poll fast at first, because members usually start together and clients are waiting; then back off.
            try await Task.sleep(for: .milliseconds(start.duration(to: .now) < .seconds(5) ? 20 : 250))
        }
    }

    private func reasonToWait(_ latest: [String: News]) -> String {
        let vote: RestoreVote = host.vote
        let hosts: [String] = latest.sorted { $0.key < $1.key }.map { name, item in
            guard let answer = item.answer else {
                let advice: String =
                    vote.candidate?.name == name
                    ? ", but has this host's vote; start it, or restore this host again" : ""
                return "\(name) does not take part (\(item.error))\(advice)"
            }
            guard vote.matches(answer.vote) else {
                return "\(name) was restored from another backup or with other flags"
            }
            guard let result = answer.vote.result else { return "\(name) waits too" }
            let cluster: String = "\(name) belongs to cluster \(MemberIdentity.text(result.cluster))"
            return switch answer.place {
            case nil: "\(cluster), which does not serve"
            case .free: "\(cluster), which serves"
            case .used: "\(cluster), in which this member has run before; restore that host too, or replace this member"
            case .removed: "\(cluster), which has removed this member; restore that host too, or add this one again"
            }
        }
        return
            "it needs \(vote.majority) of \(vote.peerURLs.count) hosts with the same restore, or a cluster of that restore "
            + "that serves. \(hosts.joined(separator: ". "))"
    }
}
