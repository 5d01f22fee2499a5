import APICommon
import Auth
import Background
import HTTPTransport
import History
import InspectProto
import MVCC
import NIOCore
import ReplicaCore
import ReplicaRuntime
import V3API

/// Serves the routes below `/etclite/inspect/`: the history, the usage and the traffic. Confined to the event loop.
///
/// A query waits for a ReadIndex round, authenticates its caller as the API of its keys does, and then runs on another
/// thread with a copy of the users and roles. Its result is dropped if they have changed meanwhile.
final class InspectEndpoint {
    private let context: ServiceContext
    private var replica: any ReplicaBackend { context.replica }

    private static let timeout = TimeAmount.seconds(50)
    private static let maxSmallRequestBytes = 1024

    init(_ context: ServiceContext) { self.context = context }

    // MARK: History and usage

    func respond(to request: HTTPRequest, _ query: Inspect.Query, in space: KeySpace, on exchange: HTTPExchange) {
        if case .tooLarge = request.bodyState {
            return Self.reject(exchange, Inspect.Failure(.invalid, "the body is too large"))
        }
        let caller = JSONGateway.caller(request)
        caller.follow(exchange)
        // A client that has disconnected looks like one that has only half-closed.
        exchange.onInputClosed { exchange.abort() }
        let isSerializable = request.target.hasSuffix(Inspect.serializableQuery)
        let admit = { [self] in
            authenticate(request, caller, in: space, on: exchange) { [self] user in
                let work = InspectQuery(
                    query: query, space: space, body: request.body, isSerializable: isSerializable, user: user,
                    access: replica.authStores, origin: origin(for: user, in: space),
                    archiver: replica.archiverStatus)
                caller.waitForTurn(at: context.shared.queries, on: context.loop) {
                    self.run(work, caller, $0, on: exchange)
                }
            }
        }
        let start = { [replica] in query == .status ? replica.refreshStatistics { admit() } : admit() }
        if isSerializable, !replica.status.rejectsReads { return start() }
        // First, so that a token or a permission that another member has just acknowledged is known here.
        caller.catchUp(replica) { reason in
            guard let reason else { return start() }
            let advice =
                "check the cluster with `etclitectl endpoint health`, or query this member alone with --consistency s"
            Self.reject(
                exchange,
                reason == .overloaded ? .overloaded : .init(.unavailable, "\(V3Error(reason).message); \(advice)"))
        }
    }

    /// Calls `body` with the caller's name, which is nil for a guest or while the API's authentication is off; or
    /// responds.
    private func authenticate(
        _ request: HTTPRequest, _ caller: Caller, in space: KeySpace, on exchange: HTTPExchange,
        _ body: @escaping (AuthName?) -> Void
    ) {
        guard space == .v2, replica.isV2AuthEnabled else {
            return context.gate.admit(caller, space == .v2 ? .keys(.v2) : .v3KeysAsUser) { rejection in
                switch rejection {
                case nil: body(caller.identity?.user)
                case .denied?: Self.reject(exchange, .denied)
                case .unavailable?: Self.reject(exchange, .overloaded)
                }
            }
        }
        context.gate.authenticator.authenticate(request, of: caller, on: exchange) { [context] verdict in
            let access = context.replica.authStores
            guard context.authorizer.policy.allows(.keys(.v2), in: access) else {
                return Self.reject(exchange, .denied)
            }
            // The v2 API accepts a proxy's certificate for its clients, but that grants them only the current keys.
            let isAnonymous = request.bytes(of: .authorization)?.isEmpty != false && caller.commonName.isEmpty
            switch isAnonymous ? .guest : verdict {
            case .user(let name): body(name)
            case .guest where access.v2.role(BuiltIn.guest)?.permissions.read?.isEmpty == false: body(nil)
            case .guest, .rejected: Self.reject(exchange, .denied)
            }
        }
    }

    private func run(_ query: InspectQuery, _ caller: Caller, _ permit: FairSemaphore.Permit, on exchange: HTTPExchange)
    {
        guard exchange.isOpen else { return }
        // A box, because the handler must be released on the event loop and the thread may hold the last reference.
        let handler = NIOLoopBoundBox<((Result<ByteBuffer, Inspect.Failure>) -> Void)?>(nil, eventLoop: context.loop)
        let work: @Sendable (Inspection) -> Void = { files in
            let result = Result { () throws(Inspect.Failure) in try query.run(files) }
            handler.eventLoop.execute { handler.value.take()?(result) }
        }
        guard let cancel = replica.inspect(work) else { return Self.reject(exchange, .overloaded) }
        caller.onCancel(cancel)
        let timer = context.loop.assumeIsolated().scheduleTask(in: Self.timeout) {
            cancel()
            Self.reject(exchange, .init(.unavailable, "the query took too long; ask for fewer keys or a shorter time"))
        }
        let respond = { [self] (result: Result<ByteBuffer, Inspect.Failure>) in
            defer { extendLifetime(permit) }
            timer.cancel()
            caller.clearCancelHandlers()
            guard replica.authStores == query.access, !replica.isQuarantined else {
                return Self.reject(exchange, .init(.busy, "the permissions changed during the query; try again"))
            }
            switch result {
            case .success(let body): Self.respond(exchange, body)
            case .failure(let failure): Self.reject(exchange, failure)
            }
        }
        // The result does not come from the replica. A round trip to it gives a connection loop permissions that are as
        // new.
        handler.value = { [replica] result in replica.refreshStatistics { respond(result) } }
    }

    private func origin(for user: AuthName?, in space: KeySpace) -> Inspect.Origin {
        let principal = space == .v2 ? AccessPolicy.Principal(v2: user) : AccessPolicy.Principal(v3: user)
        let rule = AccessRule.clusterInfo(space == .v2 ? .v2 : .v3)
        return origin(withPeers: context.authorizer.policy.allows(rule, principal, in: replica.authStores))
    }

    private func origin(withPeers: Bool) -> Inspect.Origin {
        let own = replica.status
        let peers = replica.members.filter { withPeers && $0.id != own.memberID }
        return Inspect.Origin(
            cluster: own.clusterID, member: own.memberID,
            peers: peers.map { Inspect.Peer(member: $0.id, clientURLs: $0.clientURLs) }, time: own.now,
            ttlTime: own.ttlNow)
    }

    // MARK: Traffic

    /// Counts the requests of the next `milliseconds`, and responds afterwards.
    func sampleTraffic(_ request: HTTPRequest, on exchange: HTTPExchange, isStillAllowed: @escaping () -> Bool) {
        guard request.body.readableBytes <= Self.maxSmallRequestBytes,
            let parameters = try? Inspect.Request(parsing: request.body),
            (0...Inspect.maxSampleMilliseconds).contains(parameters.milliseconds ?? 0)
        else {
            return Self.reject(exchange, Inspect.Failure(.invalid, "the body or the duration of the sample is invalid"))
        }
        guard let sample = context.traffic.startSample(depth: parameters.depth ?? 2) else {
            return Self.reject(exchange, .overloaded)
        }
        let duration = TimeAmount.milliseconds(Int64(parameters.milliseconds ?? 0))
        let timer = context.loop.assumeIsolated().scheduleTask(in: duration) { [self] in
            context.traffic.end(sample)
            guard isStillAllowed() else { return Self.reject(exchange, .denied) }
            let traffic = Inspect.Traffic(
                origin(withPeers: true), prefixes: sample.prefixes.rows, clients: sample.clients.rows)
            Self.respond(exchange, ByteBuffer(bytes: Inspect.encode(traffic)))
        }
        exchange.onClose { [context] in
            timer.cancel()
            context.traffic.end(sample)
        }
        exchange.onInputClosed { exchange.abort() }
    }

    // MARK: Forgetting

    /// Serves `Inspect.forgetPath` for a caller who has the role root.
    func forget(_ request: HTTPRequest, by user: AuthName?, on exchange: HTTPExchange) {
        guard request.body.readableBytes <= Self.maxSmallRequestBytes,
            let parameters = try? Inspect.Request(parsing: request.body), parameters.upTo ?? 0 <= Int64.max
        else { return Self.reject(exchange, Inspect.Failure(.invalid, "the body or the log index is invalid")) }
        let caller = JSONGateway.caller(request)
        caller.follow(exchange)
        let report = { [self] in
            _ = caller.waitForTurn(at: context.shared.queries, on: context.loop) {
                self.reportForgetting($0, on: exchange)
            }
        }
        guard let index = parameters.upTo else { return report() }
        let client = Requester(user: user, address: request.remoteAddress).client
        let token = context.kv.propose(.forget(index: index), client: client) { result in
            switch result {
            case .done: report()
            case .denied: Self.reject(exchange, .denied)
            case .rejected:
                Self.reject(exchange, .init(.invalid, "the members' states differ; run: etclitectl alarm list"))
            case .unavailable(let reason):
                Self.reject(
                    exchange, .init(.unavailable, "\(V3Error(reason).message); it may still take effect; try again"))
            }
        }
        context.withdraw(token, onCancelOf: caller)
    }

    private func reportForgetting(_ permit: FairSemaphore.Permit, on exchange: HTTPExchange) {
        let origin = origin(withPeers: true)
        let handler = NIOLoopBoundBox<((Result<ForgetStatus, HistoryError>) -> Void)?>(nil, eventLoop: context.loop)
        let work: @Sendable (Inspection) -> Void = { files in
            let result = Result { () throws(HistoryError) in try files.forgetStatus() }
            handler.eventLoop.execute { handler.value.take()?(result) }
        }
        guard replica.inspect(work) != nil else { return Self.reject(exchange, .overloaded) }
        handler.value = { result in
            defer { extendLifetime(permit) }
            switch result {
            case .success(let status):
                Self.respond(exchange, ByteBuffer(bytes: Inspect.encode(Inspect.ForgetReport(origin, status))))
            case .failure(let error): Self.reject(exchange, Inspect.Failure(error))
            }
        }
    }

    // MARK: Upgrades

    /// Serves `Inspect.upgradePath` for a caller who has the role root.
    func upgrade(_ request: HTTPRequest, on exchange: HTTPExchange) {
        guard request.body.readableBytes <= Self.maxSmallRequestBytes,
            let parameters = try? Inspect.Request(parsing: request.body)
        else { return Self.reject(exchange, Inspect.Failure(.invalid, "the body is invalid")) }
        guard let format = parameters.format else { return reportUpgrade(on: exchange) }
        context.cluster.finalizeUpgrade(to: format) { [self] result in
            switch result {
            case .done: reportUpgrade(on: exchange)
            case .rejected(let reason): Self.reject(exchange, .init(.invalid, reason))
            case .unavailable(let reason):
                Self.reject(
                    exchange, .init(.unavailable, "\(V3Error(reason).message); it may still take effect; try again"))
            case .idExists, .urlExists, .unknown, .removed:
                Self.reject(exchange, .init(.invalid, "this member cannot propose format \(format); ask another one"))
            }
        }
    }

    private func reportUpgrade(on exchange: HTTPExchange) {
        context.cluster.upgradeStatus { status in
            let members = status.members.map {
                Inspect.UpgradeReport.Member(
                    id: $0.id, name: $0.name, release: $1?.release, latestFormat: $1?.latestFormat)
            }
            let report = Inspect.UpgradeReport(
                format: status.format, target: status.target, members: members,
                obstacles: status.obstacles(to: status.target))
            Self.respond(exchange, ByteBuffer(bytes: Inspect.encode(report)))
        }
    }

    // MARK: Responses

    private static func respond(_ exchange: HTTPExchange, _ body: ByteBuffer) {
        if exchange.isOpen, !exchange.account.charge(.response, body.readableBytes) {
            return reject(exchange, .overloaded)
        }
        exchange.respond(.ok, .json, body: body)
    }

    private static func reject(_ exchange: HTTPExchange, _ failure: Inspect.Failure) {
        let status: HTTPStatus =
            switch failure.reason {
            case .invalid, .notYet, .unclearTime: .badRequest
            case .denied: .unauthorized
            case .notRetained: .gone
            case .unsupported: .notFound
            case .busy, .unavailable: .serviceUnavailable
            }
        exchange.respond(status, .json, body: ByteBuffer(bytes: Inspect.encode(failure)))
    }
}
