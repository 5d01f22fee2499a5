import Auth
import HTTPTransport
import MVCC
import ReplicaCore

/// The gRPC status codes. `unimplemented` is returned for methods that etcd does not have either.
package enum GRPCCode: UInt8, Sendable {
    case ok = 0
    case cancelled = 1
    case unknown = 2
    case invalidArgument = 3
    case deadlineExceeded = 4
    case notFound = 5
    case alreadyExists = 6
    case permissionDenied = 7
    case resourceExhausted = 8
    case failedPrecondition = 9
    case aborted = 10
    case outOfRange = 11
    case unimplemented = 12
    case `internal` = 13
    case unavailable = 14
    case dataLoss = 15
    case unauthenticated = 16

    package var goName: String {
        let name = "\(self)"
        return self == .ok ? "OK" : self == .cancelled ? "Canceled" : name.prefix(1).uppercased() + name.dropFirst()
    }

    /// The HTTP status that etcd 3.5's gateway maps the code to.
    package var status: HTTPStatus {
        switch self {
        case .ok: .ok
        case .cancelled: HTTPStatus(408)
        case .invalidArgument, .failedPrecondition, .outOfRange: .badRequest
        case .deadlineExceeded: HTTPStatus(504)
        case .notFound: .notFound
        case .alreadyExists, .aborted: .conflict
        case .permissionDenied: .forbidden
        case .resourceExhausted: HTTPStatus(429)
        case .unimplemented: .notImplemented
        case .unavailable: .serviceUnavailable
        case .unauthenticated: .unauthorized
        case .unknown, .internal, .dataLoss: .internalServerError
        }
    }
}

/// An error of the v3 API. Clients match errors by their exact message, so etcd's errors are all defined in this file.
package struct V3Error: Error, Equatable {
    package let code: GRPCCode
    package let message: String

    package init(_ code: GRPCCode, _ message: String) {
        self.code = code
        self.message = message
    }

    /// The error as the lock and election services return it. In etcd they use an internal client, which loses the
    /// status code. A client needs that code to repeat its call on another member.
    package var withoutCode: V3Error { self == V3Error(.servedByOthers) ? self : V3Error(.unknown, message) }

    /// The error as Go formats it, which etcd uses as the cancel reason of a watch.
    package var goDescription: String {
        "rpc error: code = \(code.goName) desc = \(message)"
    }
}

// Requests.
extension V3Error {
    package static let keyEmpty = V3Error(.invalidArgument, "etcdserver: key is not provided")
    package static let keyNotFound = V3Error(.invalidArgument, "etcdserver: key not found")
    package static let valueProvided = V3Error(.invalidArgument, "etcdserver: value is provided")
    package static let leaseProvided = V3Error(.invalidArgument, "etcdserver: lease is provided")
    package static let tooManyOperations = V3Error(.invalidArgument, "etcdserver: too many operations in txn request")
    package static let duplicateKey = V3Error(.invalidArgument, "etcdserver: duplicate key given in txn request")
    package static let sortInvalid = V3Error(.invalidArgument, "etcdserver: invalid sort option")
    package static let requestTooLarge = V3Error(.invalidArgument, "etcdserver: request is too large")
    package static let tooManyRequests = V3Error(.resourceExhausted, "etcdserver: too many requests")
    /// grpc-go has the same limit.
    package static let responseTooLarge = V3Error(
        .resourceExhausted, "trying to send message larger than max (\(Int32.max) bytes)")
    package static let readTooLarge = V3Error(
        .resourceExhausted,
        "etcdserver: this read needs too much memory; use ranges in key order with a limit, or raise --memory-budget")
    package static let resultTooLarge: V3Error = V3Error(
        .resourceExhausted,
        "etcdserver: the request was not applied, because its response would be too large; "
            + "ask for fewer keys at a time, or raise --memory-budget")
    package static let appliedResponseTooLarge = V3Error(
        .resourceExhausted, "etcdserver: the request was applied, but its response is too large; use range requests")
    package static let cancelled = V3Error(.cancelled, "context canceled")
    package static let malformed = V3Error(
        .internal, "grpc: failed to unmarshal the received message: proto: illegal wireType or length")

    package static func messageTooLarge(_ bytes: Int, max: Int) -> V3Error {
        V3Error(.resourceExhausted, "grpc: received message larger than max (\(bytes) vs. \(max))")
    }

    package static let noRequest = V3Error(
        .internal, "cardinality violation: received no request message from non-client-streaming RPC")

    package static func unknownMethod(_ path: String) -> V3Error { V3Error(.unimplemented, "unknown method \(path)") }
}

// The MVCC store.
extension V3Error {
    package static let compacted = V3Error(.outOfRange, "etcdserver: mvcc: required revision has been compacted")
    package static let noSpace = V3Error(.resourceExhausted, "etcdserver: mvcc: database space exceeded")

    package static func deletionTooLarge(keys: Int64, maxKeys: Int64) -> V3Error {
        V3Error(
            .resourceExhausted,
            "etclite: too little disk space to delete \(keys) keys at once; free some space, "
                + "or delete up to \(maxKeys) keys at a time and compact after each deletion")
    }

    package static let corrupt = V3Error(.dataLoss, "etcdserver: corrupt cluster")
    package static let leaseNotFound = V3Error(.notFound, "etcdserver: requested lease not found")
    package static let leaseTooLong = V3Error(.outOfRange, "etcdserver: too large lease TTL")

    package init(_ error: MVCCError) {
        switch error {
        case .compacted: self = .compacted
        case .futureRevision: self.init(.outOfRange, "etcdserver: mvcc: required revision is a future revision")
        case .keyNotFound: self = .keyNotFound
        case .tooLarge: self = .requestTooLarge
        case .leaseNotFound: self = .leaseNotFound
        case .leaseExists: self.init(.failedPrecondition, "etcdserver: lease already exists")
        case .noSpace: self = .noSpace
        case .corrupt: self = .corrupt
        }
    }
}

// Members.
extension V3Error {
    package static let memberExists = V3Error(.failedPrecondition, "etcdserver: member ID already exist")
    package static let peerURLExists = V3Error(.failedPrecondition, "etcdserver: Peer URLs already exists")
    package static let tooFewStarted = V3Error(
        .failedPrecondition, "etcdserver: re-configuration failed due to not enough started members")
    package static let memberURLsInvalid = V3Error(.invalidArgument, "etcdserver: given member URLs are invalid")
    package static let memberNotFound = V3Error(.notFound, "etcdserver: member not found")
    package static let notALearner = V3Error(.failedPrecondition, "etcdserver: can only promote a learner member")
    package static let learnerNotReady = V3Error(
        .failedPrecondition, "etcdserver: can only promote a learner member which is in sync with leader")
    package static let tooManyLearners = V3Error(.failedPrecondition, "etcdserver: too many learner members in cluster")
    package static let notLeader = V3Error(.failedPrecondition, "etcdserver: not leader")
    package static let badTransferee = V3Error(.failedPrecondition, "etcdserver: bad leader transferee")
    package static let downgradeTargetInvalid = V3Error(
        .invalidArgument, "etcdserver: invalid downgrade target version")
    package static let noDowngrade = V3Error(.failedPrecondition, "etcdserver: no inflight downgrade job")
    package static let unhealthy = V3Error(.unavailable, "etcdserver: unhealthy cluster")
}

// Transient unavailability.
extension V3Error {
    package static let noLeader = V3Error(.unavailable, "etcdserver: no leader")
    package static let stopped = V3Error(.unavailable, "etcdserver: server stopped")
    package static let timedOut = V3Error(.unavailable, "etcdserver: request timed out")

    /// A Go client retries on another member only if the code is that of its own etcd version. Other clients retry
    /// Unavailable.
    package static func notForLearners(_ caller: Caller) -> V3Error {
        V3Error(
            caller.expects36Errors ? .failedPrecondition : .unavailable, "etcdserver: rpc not supported for learner")
    }

    package init(_ reason: Unavailable) {
        switch reason {
        case .timedOut: self = .timedOut
        case .timedOutLeaderLost:
            self.init(.unavailable, "etcdserver: request timed out, possibly due to previous leader failure")
        case .timedOutConnectionLost:
            self.init(.unavailable, "etcdserver: request timed out, possibly due to connection lost")
        case .noLeader: self = .noLeader
        case .stopped: self = .stopped
        case .diskFull: self = .noSpace
        case .filesLocked: self.init(.unavailable, "etcdserver: another program has locked the files of this member")
        case .filesRemoved: self.init(.unavailable, "etcdserver: the files of this member were removed")
        case .diskHangs: self.init(.unavailable, "etcdserver: the disk of this member does not answer")
        case .lagging: self.init(.unavailable, "etcdserver: this member lags far behind the others")
        case .unheard: self.init(.unavailable, "etcdserver: the leader does not hear this member")
        // With this message, etcd's clientv3 knows that nothing was done and retries on another member, even for
        // writes.
        case .servedByOthers: self.init(.unavailable, "there is no connection available")
        case .corrupt: self = .corrupt
        case .overloaded: self = .tooManyRequests
        case .exceedsBudget(let reason):
            self.init(.resourceExhausted, "etcdserver: \(reason) for this member's --memory-budget")
        case .failed(let reason): self.init(.internal, "etcdserver: \(reason)")
        }
    }
}

// Users and roles.
extension V3Error {
    package static let userEmpty = V3Error(.invalidArgument, "etcdserver: user name is empty")
    package static let userNotFound = V3Error(.failedPrecondition, "etcdserver: user name not found")
    package static let roleNotFound = V3Error(.failedPrecondition, "etcdserver: role name not found")
    package static let authenticationFailed = V3Error(
        .invalidArgument, "etcdserver: authentication failed, invalid user ID or password")
    package static let permissionNotGiven = V3Error(.invalidArgument, "etcdserver: permission not given")
    /// Whether the error depends on this member's applied state, which may lag behind a change that another member has
    /// already acknowledged.
    package var mayBeStale: Bool {
        self == .permissionDenied || self == .noSpace || self == .corrupt || self == .userEmpty
    }

    package static let permissionDenied = V3Error(.permissionDenied, "etcdserver: permission denied")
    package static let authenticationOff = V3Error(.failedPrecondition, "etcdserver: authentication is not enabled")
    package static let tokenInvalid = V3Error(.unauthenticated, "etcdserver: invalid auth token")
    package static let authRevisionOld = V3Error(.invalidArgument, "etcdserver: revision of auth store is old")

    package init(_ error: V3AuthError) {
        switch error {
        case .userNameIsEmpty: self = .userEmpty
        case .userExists: self.init(.failedPrecondition, "etcdserver: user name already exists")
        case .noSuchUser: self = .userNotFound
        case .roleNameIsEmpty: self.init(.invalidArgument, "etcdserver: role name is empty")
        case .roleExists: self.init(.failedPrecondition, "etcdserver: role name already exists")
        case .noSuchRole: self = .roleNotFound
        case .roleNotGranted: self.init(.failedPrecondition, "etcdserver: role is not granted to the user")
        case .rangeNotGranted: self.init(.failedPrecondition, "etcdserver: permission is not granted to the role")
        case .noRootUser: self.init(.failedPrecondition, "etcdserver: root user does not exist")
        case .rootHasNoRole: self.init(.failedPrecondition, "etcdserver: root user does not have root role")
        case .cannotRemoveRoot: self.init(.invalidArgument, "etcdserver: invalid auth management")
        case .notEnabled: self = .authenticationOff
        case .oldRevision: self = .authRevisionOld
        case .limitExceeded:
            self.init(.resourceExhausted, "etcdserver: too many users, roles or permissions, or a name is too long")
        }
    }
}
