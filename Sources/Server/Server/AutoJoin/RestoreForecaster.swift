import Background
import Logging
import NIOCore
import ReplicaRuntime

/// Keeps the `RestoreForecast` of a member whose `--initial-restore` names its remote archive up to date, by asking the
/// others for their flags. Confined to the event loop.
final class RestoreForecaster {
    private let configuration: ServerConfiguration
    private let replica: ReplicaService
    private let endpoint: JoinEndpoint?
    private let client: PeerClient
    private var reportedReason: String?

    /// - Parameter endpoint: Nil without `--auto-join`.
    init(_ configuration: ServerConfiguration, _ replica: ReplicaService, endpoint: JoinEndpoint?, client: PeerClient) {
        self.configuration = configuration
        self.replica = replica
        self.endpoint = endpoint
        self.client = client
    }

    /// Runs a round now, and schedules the next. They end with the event loop.
    func run() {
        let status = replica.status
        let others = replica.members.filter { $0.id != status.memberID }.map(\.peerURLs)
        let ownURLs = replica.members.filter { $0.id == status.memberID }.flatMap(\.peerURLs)
        let result = replica.loop.makeFutureWithTask { [configuration, client] in
            // The checks read a file, and may resolve names.
            let rejection = await withTaskExecutorPreference(BackgroundPool.member) {
                configuration.rejectionOfEmptyStart
            }
            var own = JoinFlags(configuration)
            own.isRejected = rejection != nil
            let members = await PeerClient.responses(of: others) { urls in
                await RestoreForecaster.ask(urls, of: status.clusterID, using: client)
            }
            let all = members + [RestoreForecast.Member(peerURLs: ownURLs, answer: .flags(own))]
            return (own, RestoreForecast(all, own: own), rejection)
        }
        result.assumeIsolated().whenSuccess { [self] own, forecast, rejection in
            endpoint?.ifEmpty = own
            publish(forecast, rejection: rejection)
        }
    }

    private func publish(_ forecast: RestoreForecast, rejection: String?) {
        replica.flagsOutlook = forecast.outlook
        if forecast.outlook != nil {
            let reason = rejection ?? forecast.reason
            if let reason, reason != reportedReason {
                Logger(label: "auto-join").warning(
                    "if all volumes were lost, an automatic restore would wait: \(reason)")
            }
            reportedReason = reason
        }
        // Flags change only with a restart, and the forecast should be no older than a listing of the archive.
        let longest: TimeAmount = .seconds(forecast.outlook == nil ? 1 : 5)
        let pause = max(.milliseconds(250), min(longest, .nanoseconds(configuration.history.archiveInterval / 4)))
        replica.loop.assumeIsolated().scheduleTask(in: pause) { self.run() }
    }

    private static func ask(_ urls: [String], of cluster: UInt64, using client: PeerClient) async
        -> RestoreForecast.Member
    {
        for url in urls {
            do {
                let status = try await client.joinStatus(at: url)
                if status.cluster == cluster, let flags = status.ifEmpty {
                    return .init(peerURLs: urls, answer: .flags(flags))
                }
            } catch {
                if error is PeerClient.NoAutoJoin { return .init(peerURLs: urls, answer: .noAutoJoin) }
            }
        }
        return .init(peerURLs: urls, answer: .unknown)
    }
}

extension ServerConfiguration {
    /// The error with which a member with `--auto-join` would end if it started empty; nil if there is none.
    fileprivate var rejectionOfEmptyStart: String? {
        do throws(StartupError) {
            try verifyBootstrapFlags(hostEnvironment: .live)
            _ = try RootPassword.text(self)
            return nil
        } catch { return error.reason }
    }
}
