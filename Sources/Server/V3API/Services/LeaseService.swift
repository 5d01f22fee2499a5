import APICommon
import Background
import DequeModule
import EtcdProto
import MVCC
import NIOCore
import ReplicaCore

/// `etcdserverpb.Lease`, except for keep-alives, which `KeepAliveCall` serves.
final class LeaseService {
    private typealias Listing = (leases: [Int64], response: ByteBuffer)

    private let context: ServiceContext
    private let listings = SharedResult<Listing>()
    /// Lookups can be slow, so they do not share the window of renewals.
    private let lookups = RequestWindow(permits: 256)

    /// etcd's maximum TTL, in seconds.
    static let maxTTL: Int64 = 9_000_000_000

    init(_ context: ServiceContext) { self.context = context }

    func grant(_ message: ByteBuffer, _ caller: Caller, _ completion: @escaping UnaryCompletion) throws(V3Error) {
        let request = try Etcdserverpb_LeaseGrantRequest(decoding: message)
        let seconds = request.ttl
        let id = request.id
        try context.checkAlarms(adds: 0)
        if seconds > Self.maxTTL { throw .leaseTooLong }
        let granted = max(seconds, context.minLeaseTTL)
        context.grant(id, seconds: granted, caller) { [context] result in
            completion(
                context.makeResponse(result) { id, header in
                    var buffer = ByteBuffer(header: header)
                    buffer.writeField(Field.LeaseGrantResponse.id, id)
                    buffer.writeField(Field.LeaseGrantResponse.ttl, granted)
                    return buffer
                })
        }
    }

    func revoke(_ request: Etcdserverpb_LeaseRevokeRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion)
        throws(V3Error)
    {
        if request.id == 0 { throw .leaseNotFound }
        try context.checkAlarms(adds: nil)
        // Apply checks permissions too, but a revoke in the leader's log already suspends the lease's renewal and
        // expiry.
        context.admitChange(checking: [request.id], by: caller) { [context] error, _ in
            if let error { return completion(.failure(error)) }
            let token = context.kv.propose(.revoke(leases: [request.id], isExpiry: false), client: caller.client) {
                result in
                completion(context.makeResponse(result) { _, header in ByteBuffer(header: header) })
            }
            context.withdraw(token, onCancelOf: caller)
        }
    }

    func timeToLive(
        _ request: Etcdserverpb_LeaseTimeToLiveRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion
    ) {
        lookups.enter(caller, on: context.loop) { [self] place in
            context.leaseAuthorizer.check(caller, may: .read, leases: request.keys ? [request.id] : []) {
                [self] error in
                if let error { return completion(.failure(error)) }
                context.kv.timeToLive(lease: request.id, keys: request.keys ? .all : nil) { [self] result in
                    extendLifetime(place)
                    if caller.isCancelled { return }
                    completion(result.mapError { V3Error($0) }.flatMap { makeResponse($0, of: request.id, caller) })
                }
            }
        }
    }

    private func makeResponse(_ time: LeaseTime?, of lease: Int64, _ caller: Caller) -> Result<ByteBuffer, V3Error> {
        var buffer = ByteBuffer(header: context.header)
        buffer.writeField(Field.LeaseTimeToLiveResponse.id, lease)
        buffer.writeField(Field.LeaseTimeToLiveResponse.ttl, time?.remainingSeconds ?? -1)
        buffer.writeField(Field.LeaseTimeToLiveResponse.grantedTTL, time?.grantedSeconds ?? 0)
        for key in time?.keys ?? [] {
            guard context.authorizer.mayStillRead(caller.identity, KeyRange(key)) else {
                return .failure(.permissionDenied)
            }
            buffer.writeField(Field.LeaseTimeToLiveResponse.keys, key)
        }
        return .success(buffer)
    }

    func leases(_ request: Etcdserverpb_LeaseLeasesRequest, _ caller: Caller, _ completion: @escaping UnaryCompletion) {
        lookups.enter(caller, on: context.loop) { [self] in list(caller, holding: $0, completion) }
    }

    private func list(_ caller: Caller, holding place: AnyObject, _ completion: @escaping UnaryCompletion) {
        // The list is linearizable: another member may have acknowledged a grant or a revoke that is not applied here
        // yet.
        let token = context.kv.waitForReadIndex { [self] failure in
            if let failure { return completion(.failure(V3Error(failure))) }
            let respond = { [context] (listing: Listing) in
                if caller.isCancelled { return }
                let checked = context.authorizer.policy.isLegacy ? [] : listing.leases
                context.leaseAuthorizer.check(caller, may: .read, leases: checked[...]) { error in
                    extendLifetime(place)
                    if error == .permissionDenied { LegacyAuthHint.log(rejecting: caller) }
                    completion(error.map { .failure($0) } ?? .success(listing.response))
                }
            }
            listings.get(on: context.replica, computedBy: makeListing, completion: respond)
        }
        context.withdraw(token, onCancelOf: caller)
    }

    private func makeListing(completion: @escaping (Listing) -> Void) {
        context.kv.listLeases { [context] list in
            let start = ByteBuffer(header: context.header)
            BackgroundPool.requests.run(on: context.loop, { Self.encode(list(), after: start) }) {
                completion($0.get())
            }
        }
    }

    private static func encode(_ leases: [Int64], after header: ByteBuffer) -> Listing {
        var buffer = header
        for lease in leases {
            buffer.writeMessageHead(Field.LeaseLeasesResponse.leases, bytes: ProtobufSize.field(lease))
            buffer.writeField(Field.LeaseStatus.id, lease)
        }
        return (leases, buffer)
    }
}

extension ServiceContext {
    /// The minimum TTL in seconds: 1.5 election timeouts, so that no lease expires during an election.
    var minLeaseTTL: Int64 { Int64((replica.status.electionTimeoutMilliseconds * 3 / 2 + 999) / 1000) }

    /// Waits for a place in `leaseChanges`, and then checks the caller's permission to renew or revoke the leases.
    fileprivate func admitChange(
        checking leases: ArraySlice<Int64>, by caller: Caller, _ body: @escaping (V3Error?, AnyObject) -> Void
    ) {
        leaseChanges.enter(caller, on: loop) { [self] place in
            leaseAuthorizer.check(caller, may: .write, leases: leases) { body($0, place) }
        }
    }

    /// - Parameter id: 0 picks an unused random ID.
    /// - Parameter completion: Receives the lease ID.
    func grant(_ id: Int64, seconds: Int64, _ caller: Caller, _ completion: @escaping (MVCCResult<Int64>) -> Void) {
        let chosen = id == 0 ? Int64.random(in: 1...Int64.max) : id
        let token = kv.propose(.grant(lease: chosen, seconds: seconds), client: caller.client) { [self] result in
            switch result {
            case .done(_, let revision): completion(.done(chosen, revision: revision))
            // The random ID is already in use; pick another.
            case .rejected(.leaseExists, _) where id == 0: grant(0, seconds: seconds, caller, completion)
            case .rejected(let error, let revision): completion(.rejected(error, revision: revision))
            case .denied: completion(.denied)
            case .unavailable(let reason): completion(.unavailable(reason))
            }
        }
        withdraw(token, onCancelOf: caller)
    }
}

/// `Lease.LeaseKeepAlive`. Responses are sent in request order, however long each renewal takes.
final class KeepAliveCall: RequestStream {
    private struct PendingRenewal {
        let lease: Int64
        var seconds: Int64?
    }

    private let context: ServiceContext
    private let caller: Caller
    private let responseStream: any ResponseStream
    private var pending: Deque<PendingRenewal> = []
    /// The sequence number of the first element of `pending`.
    private var firstSequence = 0
    private var isPaused = false
    private var isInputEnded = false
    private var hasEnded = false

    /// With this many requests in flight, the client has to wait until half of them are done. A follower sends the
    /// leader one message for each, and many thousands at once would delay the heartbeats.
    private static let maxPending = 256
    /// The approximate memory per request in flight, here and in the replica.
    private static let bytesPerRequest = 256

    init(_ context: ServiceContext, _ caller: Caller, _ responseStream: any ResponseStream) {
        self.context = context
        self.caller = caller
        self.responseStream = responseStream
    }

    func receive(_ message: ByteBuffer) {
        if hasEnded { return }
        do throws(V3Error) {
            let lease = try Etcdserverpb_LeaseKeepAliveRequest(decoding: message).id
            // An older Patroni does not log in again when a renewal is denied.
            let isOpenToAll = context.authorizer.policy.isLegacy && context.authorizer.backend.isV3AuthEnabled
            // A stream cannot be given a new token, and its leases would expire if it ended with its token.
            let isAdmitted = try isOpenToAll ? true : context.authorizer.isStillAuthenticated(caller)
            try context.authorize(caller, isAdmitted ? .anyone : .authenticatedUser)
            let sequence = firstSequence + pending.count
            pending.append(PendingRenewal(lease: lease))
            // The first request is part of the call, so a lease is renewed even if its caller has used up its share.
            let hasRoom = pending.count == 1 || caller.keep(Self.bytesPerRequest)
            if !isPaused, !hasRoom || pending.count >= Self.maxPending || context.leaseChanges.isFull {
                isPaused = true
                responseStream.pauseRequests()
            }
            context.admitChange(checking: isOpenToAll ? [] : [lease], by: caller) { [weak self] error, place in
                guard let self, !hasEnded else { return }
                if error == .permissionDenied { LegacyAuthHint.log(rejecting: caller) }
                if let error { return finish(error) }
                context.kv.keepAlive(lease: lease) { [weak self] in
                    extendLifetime(place)
                    self?.handleRenewal($0, sequence)
                }
            }
        } catch {
            finish(error)
        }
    }

    func inputEnded() {
        isInputEnded = true
        if pending.isEmpty { finish(nil) }
    }

    private func handleRenewal(_ result: Result<LeaseTime?, Unavailable>, _ sequence: Int) {
        if hasEnded || caller.isCancelled { return }
        switch result {
        case .failure(let reason): return finish(V3Error(reason))
        // A lease that does not exist has a TTL of 0.
        case .success(let time): pending[sequence - firstSequence].seconds = time?.grantedSeconds ?? 0
        }
        while let next = pending.first, let seconds = next.seconds {
            pending.removeFirst()
            firstSequence += 1
            caller.drop(Self.bytesPerRequest)
            var response = ByteBuffer(header: context.header)
            response.writeField(Field.LeaseKeepAliveResponse.id, next.lease)
            response.writeField(Field.LeaseKeepAliveResponse.ttl, seconds)
            responseStream.send(response)
        }
        if isPaused, pending.count <= Self.maxPending / 2 {
            isPaused = false
            responseStream.resumeRequests()
        }
        if isInputEnded, pending.isEmpty { finish(nil) } else { responseStream.flush() }
    }

    private func finish(_ error: V3Error?) {
        if hasEnded { return }
        hasEnded = true
        responseStream.finish(error)
    }
}
