import APICommon
import Auth
import Codec
import HTTPTransport
import NIOCore
import ReplicaCore
import ReplicaRuntime
import V2Store

/// Serves `/v2/keys`: parses a request into an operation, runs it on the replica, and encodes the response.
package final class KeysEndpoint {
    private let replica: any ReplicaBackend
    private let metrics: RequestMetrics
    private let machines: MachinesEndpoint
    /// Bodies are encoded here and then copied after the headers, so a typical response does not allocate.
    private var scratch = ByteBuffer()
    private let clusterID: ClusterIDField
    private let authenticator: Authenticator
    private let watches: WatchGuard
    private let policy: AccessPolicy
    private let traffic: TrafficMonitor

    /// The length of `/v2/keys`.
    package static let prefixBytes = 8
    /// A scratch buffer that has grown beyond this size is freed instead of reused.
    private static let maxScratchBytes = 64 << 10
    /// The credit for the previous value that a write returns. The result is sent even if it is larger.
    private static let typicalMaxValueBytes: Int = 2 << 20

    package init(
        replica: any ReplicaBackend, metrics: RequestMetrics, machines: MachinesEndpoint, clusterID: ClusterIDField,
        authenticator: Authenticator, watches: WatchGuard, policy: AccessPolicy, traffic: TrafficMonitor
    ) {
        self.replica = replica
        self.metrics = metrics
        self.machines = machines
        self.clusterID = clusterID
        self.authenticator = authenticator
        self.watches = watches
        self.policy = policy
        self.traffic = traffic
    }

    package func rejectAsUnauthorized(on exchange: HTTPExchange) { reject(.unauthorized, on: exchange) }

    /// - Parameters:
    ///   - rawKey: The key as the client sent it, including any trailing slash.
    ///   - query: The range of the query in the request target.
    package func respond(
        to request: HTTPRequest, path: TreePath, rawKey: @autoclosure () -> ArraySlice<UInt8>, query: Range<Int>?,
        on exchange: HTTPExchange
    ) {
        let operation: KeysOperation
        let parameters: KeysParameters
        do throws(V2Error) {
            guard path.isWithinLimits else { throw .pathTooLong }
            parameters = try Self.parameters(of: request, query: query)
            operation = try KeysQuery.operation(request.verb, path, parameters)
        } catch {
            return reject(error, on: exchange)
        }
        guard replica.isV2AuthEnabled else { return perform(operation, request, path, as: nil, on: exchange) }
        let key = Array(rawKey())
        let recursive = KeysQuery.isRecursive(parameters)
        if let verdict = authenticator.cachedVerdict(request, on: exchange) {
            return authorize(verdict, operation, request, path, key, recursive: recursive, on: exchange)
        }
        let caller = Caller(address: request.remoteAddress)
        caller.follow(exchange)
        authenticator.authenticate(request, of: caller, on: exchange) { [self] verdict in
            // The client may have disconnected during the password check.
            guard exchange.isOpen else { return }
            authorize(verdict, operation, request, path, key, recursive: recursive, on: exchange)
        }
    }

    /// - Parameter key: The key as the client sent it.
    private func authorize(
        _ verdict: Authenticator.Verdict, _ operation: KeysOperation, _ request: HTTPRequest, _ path: TreePath,
        _ key: AuthName,
        recursive: Bool, on exchange: HTTPExchange
    ) {
        let user: AuthName?
        switch verdict {
        case .guest: user = nil
        case .user(let name):
            user = name
            exchange.account.identify(as: name)
        case .rejected: return reject(.unauthorized, on: exchange)
        }
        guard policy.allows(.keys(.v2), in: replica.authStores) else { return reject(.unauthorized, on: exchange) }
        guard replica.authStores.v2.allows(user, operation.permission, key, recursive: recursive) else {
            return reject(.unauthorized, on: exchange)
        }
        perform(operation, request, path, as: WatchPermission(user: user, key: key, recursive: recursive), on: exchange)
    }

    /// - Parameter permission: The permission that allowed the request; nil if authentication is off.
    private func perform(
        _ operation: KeysOperation, _ request: HTTPRequest, _ path: TreePath, as permission: WatchPermission?,
        on exchange: HTTPExchange
    ) {
        if traffic.isSampling {
            let written: Int? = if case .change(let command, _) = operation { command.value.count } else { nil }
            traffic.count(v2: path.bytes, written: written, user: permission?.user, address: request.remoteAddress)
        }
        switch operation {
        case .read(let recursive, let quorum):
            let timing = metrics.begin(quorum ? .quorumGet : .get, path, from: request, as: permission?.user)
            if machines.owns(path) {
                let status = replica.status
                respondWithOutcome(machines.read(path), at: path, index: status.keysIndex, status, timing, on: exchange)
            } else {
                read(
                    path, recursive: recursive, quorum: quorum, isHead: request.verb == .head,
                    as: permission, timing,
                    on: exchange)
            }
        case .watch(let recursive, let isStream, let since):
            // A watch opened while authentication is off needs guest permission once it is turned on.
            WatchResponder(
                exchange, replica: replica, isStream: isStream, waitIndex: since, clusterID: clusterID,
                guardedBy: watches,
                permission ?? WatchPermission(user: nil, key: path.bytes, recursive: recursive), policy: policy
            ).start(path, recursive: recursive)
        case .change(let command, let onlyAction):
            let timing = metrics.begin(
                request.verb == .put ? .put : request.verb == .post ? .post : .delete, path, from: request,
                as: permission?.user,
                valueBytes: command.value.count)
            if machines.owns(path) {
                let error = V2Error.keyword(path, index: replica.status.keysIndex)
                return reject(error, timing, on: exchange)
            }
            guard command.isWithinLimits else { return reject(.pathTooLong, timing, on: exchange) }
            let client = Requester(
                user: permission?.user, address: request.remoteAddress, commonName: request.commonName
            ).client
            // Only this operation never returns a previous value.
            if command.operation == .createInOrder || exchange.account.takeCredit(Self.typicalMaxValueBytes) {
                return propose(command, client: client, onlyAction: onlyAction, timing, on: exchange)
            }
            reserveResult(of: command, timing, on: exchange) { [self] in
                propose(command, client: client, onlyAction: onlyAction, timing, on: exchange)
            }
        }
    }

    private func reserveResult(
        of command: Command, _ timing: RequestMetrics.Timing, on exchange: HTTPExchange,
        then proceed: @escaping () -> Void
    ) {
        let caller: Caller = Caller(address: [])
        caller.account = exchange.account
        caller.reserveResult { [self] measured in
            guard exchange.isOpen else { return }
            let token: RequestToken = replica.read(command.path, recursive: false, quorum: false, encoder: nil) {
                result in
                guard case .found(.file(let node)) = result.outcome else { return measured(0) }
                measured(node.value.count + command.value.count)
            }
            withdraw(token, timing, onCloseOf: exchange)
        } then: {
            if exchange.isOpen { proceed() }
        }
    }

    private func propose(
        _ command: Command, client: [UInt8], onlyAction: Bool, _ timing: RequestMetrics.Timing,
        on exchange: HTTPExchange
    ) {
        let token = replica.propose(command, client: client) { [self] result in
            switch result {
            case .applied(let event):
                metrics.end(timing)
                let isNew = event.action == .create || event.action == .set && event.previous == nil
                resetScratch()
                scratch.writeEvent(event, onlyAction: onlyAction && !event.action.isRemoval)
                if exchange.isOpen { exchange.account.chargeResult(scratch.readableBytes) }
                succeed(isNew ? .created : .ok, index: event.index, replica.origin, body: scratch, on: exchange)
            case .rejected(let storeError, let index):
                reject(V2Error(storeError, index: index), timing, on: exchange)
            case .denied: reject(.unauthorized, timing, on: exchange)
            case .unavailable(let reason):
                reject(V2Error(reason), timing, on: exchange)
            }
        }
        withdraw(token, timing, onCloseOf: exchange)
    }

    /// Parses the body and then the query, as etcd does. The first error in either is reported.
    private static func parameters(of request: HTTPRequest, query: Range<Int>?) throws(V2Error) -> KeysParameters {
        var parameters = KeysParameters()
        do throws(FormEncoding.SyntaxError) {
            if request.verb == .put || request.verb == .post, try isForm(request) {
                if case .tooLarge = request.bodyState {
                    throw FormEncoding.SyntaxError("http: POST too large")
                }
                try parameters.add(request.body.readableBytesUInt8Span)
            }
            if let query {
                try request.withTarget { target throws(FormEncoding.SyntaxError) in
                    try parameters.add(target.extracting(query))
                }
            }
        } catch {
            throw .form(error.cause)
        }
        return parameters
    }

    private static func isForm(_ request: HTTPRequest) throws(FormEncoding.SyntaxError) -> Bool {
        let result = request.withField(.contentType) { type in
            Result { () throws(FormEncoding.SyntaxError) in type.isEmpty ? false : try MediaType.isForm(type) }
        }
        return try result?.get() ?? false
    }

    // MARK: Reads and responses

    private func read(
        _ path: TreePath, recursive: Bool, quorum: Bool, isHead: Bool, as permission: WatchPermission?,
        _ timing: RequestMetrics.Timing,
        on exchange: HTTPExchange
    ) {
        if !quorum, let getResult = replica.cached(path, recursive: recursive) {
            let status = replica.status
            let index = status.keysIndex
            switch getResult {
            case .file(let node):
                return respondWithOutcome(.found(.file(node)), at: path, index: index, status, timing, on: exchange)
            case .rejected(let storeError):
                return respondWithOutcome(.rejected(storeError), at: path, index: index, status, timing, on: exchange)
            case .listing(let body):
                metrics.end(timing)
                return succeed(.ok, index: index, status.origin, body: body.buffer, on: exchange)
            }
        }
        let encoder = ListingWriter(now: replica.status.v2Time, client: exchange.account.turn)
        let accessVersion = replica.authVersion
        let token = replica.read(path, recursive: recursive, quorum: quorum, encoder: encoder) { [self] result in
            // A lagging member may have applied a permission change, and later writes, while the read waited.
            if replica.authVersion != accessVersion {
                let permission = permission ?? WatchPermission(user: nil, key: path.bytes, recursive: recursive)
                guard permission.isGranted(in: replica.authStores, policy: policy) else {
                    return reject(.unauthorized, timing, on: exchange)
                }
            }
            let status = replica.status
            if case .found(.directory(let node, let listed)) = result.outcome {
                metrics.end(timing)
                // A listing is cached for later requests, so it gets its own buffer.
                var body = ByteBufferAllocator().buffer(capacity: 256 + listed.count * 160)
                body.writeGetResult(.directory(node, listed), at: path, now: status.v2Time)
                if node?.expiration == nil, listed.allSatisfy({ $0.node.expiration == nil }) {
                    replica.cacheListing(body, path: path, recursive: recursive)
                }
                return succeed(.ok, index: result.index, status.origin, body: body, on: exchange)
            }
            respondWithOutcome(
                result.outcome, at: path, index: result.index, status, timing, isHead: isHead, on: exchange)
        }
        withdraw(token, timing, onCloseOf: exchange)
    }

    /// Withdraws the request when its client disconnects. A client that has only half-closed may still read, and
    /// usually gets its response at once. Without a leader, however, the request would wait and could take effect after
    /// the client has given up, so it is withdrawn too.
    private func withdraw(_ token: RequestToken, _ timing: RequestMetrics.Timing, onCloseOf exchange: HTTPExchange) {
        if token == .completed { return }
        exchange.onClose { [self] in replica.withdraw(token) }
        exchange.onInputClosed { [self] in
            guard exchange.isOpen, replica.status.leader == 0 else { return }
            replica.withdraw(token)
            reject(V2Error(.noLeader), timing, on: exchange)
        }
    }

    /// - Parameter status: Passed in so that it is fetched only once; fetching it is a tenth of the cost of a read
    ///   here.
    private func respondWithOutcome(
        _ outcome: ReadResult.Outcome, at path: TreePath, index: UInt64, _ status: ReplicaStatus,
        _ timing: RequestMetrics.Timing,
        isHead: Bool = false, on exchange: HTTPExchange
    ) {
        switch outcome {
        case .found(let getResult):
            metrics.end(timing)
            resetScratch()
            scratch.writeGetResult(getResult, at: path, now: status.v2Time)
            succeed(.ok, index: index, status.origin, body: scratch, on: exchange)
        case .listed(let file):
            metrics.end(timing)
            exchange.startStream(
                .ok, .json, contentLength: file.size, fields: clusterID.keysFields(index: index, status.origin))
            if isHead { return exchange.endStream() }
            let source = CopySource(descriptor: file.descriptor, size: file.size)
            FileTransfer(source, on: exchange, hasWaiter: file.hasWaiter) { withExtendedLifetime(file) {} }.start()
        case .encoded(let body):
            metrics.end(timing)
            succeed(.ok, index: index, status.origin, body: body.buffer, on: exchange)
        case .rejected(let storeError): reject(V2Error(storeError, index: index), timing, on: exchange)
        case .unavailable(let reason): reject(V2Error(reason), timing, on: exchange)
        }
    }

    private func succeed(
        _ code: HTTPStatus, index: UInt64, _ origin: ResponseOrigin, body: ByteBuffer, on exchange: HTTPExchange
    ) {
        exchange.respond(code, .json, body: body, fields: clusterID.keysFields(index: index, origin))
    }

    private func reject(_ error: V2Error, _ timing: RequestMetrics.Timing? = nil, on exchange: HTTPExchange) {
        if let timing { metrics.end(timing, failedWith: error.status) }
        resetScratch()
        error.write(into: &scratch)
        exchange.respond(error, body: scratch, clusterID.fields(for: replica.status.clusterID))
    }

    private func resetScratch() {
        if scratch.capacity > Self.maxScratchBytes { scratch = ByteBuffer() }
        scratch.clear(minimumCapacity: 1024)
    }
}

extension HTTPExchange {
    package func respond(_ error: V2Error, body: ByteBuffer, _ clusterID: HTTPFieldList) {
        respond(error.status, .json, body: body, fields: clusterID + [("X-Etcd-Index", String(error.index))])
    }
}

/// Caches the header field `X-Etcd-Cluster-Id`, since the ID rarely changes.
package final class ClusterIDField {
    private var id: UInt64?
    private var cached: HTTPFieldList = []

    package init() {}

    /// A list of that one field.
    package func fields(for id: UInt64) -> HTTPFieldList {
        if self.id != id {
            self.id = id
            cached = [("X-Etcd-Cluster-Id", String(id, radix: 16))]
        }
        return cached
    }

    /// The fields of a successful response about keys.
    func keysFields(index: UInt64, _ origin: ResponseOrigin) -> HTTPFieldList {
        [
            fields(for: origin.clusterID)[0], ("X-Etcd-Index", String(index)),
            ("X-Raft-Index", String(origin.commitIndex)),
            ("X-Raft-Term", String(origin.term)),
        ]
    }
}
