import HTTPTransport
import MVCC
import ReplicaCore

/// The gRPC status codes. `unimplemented` is returned for methods that etcd does not have either.
enum GRPCCode: UInt8, Sendable {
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

    var goName: String {
        let name = "\(self)"
        return self == .ok ? "OK" : self == .cancelled ? "Canceled" : name.prefix(1).uppercased() + name.dropFirst()
    }

    /// The HTTP status that etcd 3.5's gateway maps the code to.
    var status: HTTPStatus {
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
struct V3Error: Error, Equatable {
    let code: GRPCCode
    let message: String

    init(_ code: GRPCCode, _ message: String) {
        self.code = code
        self.message = message
    }

    /// The error as the lock and election services return it. In etcd they use an internal client, which loses the status code.
    var withoutCode: V3Error { V3Error(.unknown, message) }

    /// The error as Go formats it, which etcd uses as the cancel reason of a watch.
    var goDescription: String {
        "rpc error: code = \(code.goName) desc = \(message)"
    }
}

// Requests.
extension V3Error {
    static let keyEmpty = V3Error(.invalidArgument, "etcdserver: key is not provided")
    static let keyNotFound = V3Error(.invalidArgument, "etcdserver: key not found")
    static let valueProvided = V3Error(.invalidArgument, "etcdserver: value is provided")
    static let leaseProvided = V3Error(.invalidArgument, "etcdserver: lease is provided")
    static let tooManyOperations = V3Error(.invalidArgument, "etcdserver: too many operations in txn request")
    static let duplicateKey = V3Error(.invalidArgument, "etcdserver: duplicate key given in txn request")
    static let sortInvalid = V3Error(.invalidArgument, "etcdserver: invalid sort option")
    static let requestTooLarge = V3Error(.invalidArgument, "etcdserver: request is too large")
    static let tooManyRequests = V3Error(.resourceExhausted, "etcdserver: too many requests")
    /// grpc-go has the same limit.
    static let responseTooLarge = V3Error(.resourceExhausted, "trying to send message larger than max (\(Int32.max) bytes)")
    static let readTooLarge = V3Error(
        .resourceExhausted,
        "etcdserver: this transaction or sort needs too much memory; use ranges in key order, or raise --memory-budget")
    static let appliedResponseTooLarge = V3Error(
        .resourceExhausted, "etcdserver: the request was applied, but its response is too large; use range requests")
    static let cancelled = V3Error(.cancelled, "context canceled")
    static let malformed = V3Error(.internal, "grpc: failed to unmarshal the received message: proto: illegal wireType or length")

    static func messageTooLarge(_ bytes: Int, max: Int) -> V3Error {
        V3Error(.resourceExhausted, "grpc: received message larger than max (\(bytes) vs. \(max))")
    }

    static let noRequest = V3Error(.internal, "cardinality violation: received no request message from non-client-streaming RPC")

    static func unknownMethod(_ path: String) -> V3Error { V3Error(.unimplemented, "unknown method \(path)") }
}

// The MVCC store.
extension V3Error {
    static let compacted = V3Error(.outOfRange, "etcdserver: mvcc: required revision has been compacted")
    static let futureRevision = V3Error(.outOfRange, "etcdserver: mvcc: required revision is a future revision")
    static let noSpace = V3Error(.resourceExhausted, "etcdserver: mvcc: database space exceeded")

    static func deletionTooLarge(keys: Int64, maxKeys: Int64) -> V3Error {
        V3Error(
            .resourceExhausted,
            "etclite: too little disk space to delete \(keys) keys at once; free some space, "
                + "or delete up to \(maxKeys) keys at a time and compact after each deletion")
    }

    static let corrupt = V3Error(.dataLoss, "etcdserver: corrupt cluster")
    static let leaseNotFound = V3Error(.notFound, "etcdserver: requested lease not found")
    static let leaseExists = V3Error(.failedPrecondition, "etcdserver: lease already exists")
    static let leaseTooLong = V3Error(.outOfRange, "etcdserver: too large lease TTL")

    init(_ error: MVCCError) {
        switch error {
        case .compacted: self = .compacted
        case .futureRevision: self = .futureRevision
        case .keyNotFound: self = .keyNotFound
        case .leaseNotFound: self = .leaseNotFound
        case .leaseExists: self = .leaseExists
        case .noSpace: self = .noSpace
        case .corrupt: self = .corrupt
        }
    }
}

// Members.
extension V3Error {
    static let memberExists = V3Error(.failedPrecondition, "etcdserver: member ID already exist")
    static let peerURLExists = V3Error(.failedPrecondition, "etcdserver: Peer URLs already exists")
    static let tooFewStarted = V3Error(
        .failedPrecondition, "etcdserver: re-configuration failed due to not enough started members")
    static let memberURLsInvalid = V3Error(.invalidArgument, "etcdserver: given member URLs are invalid")
    static let memberNotFound = V3Error(.notFound, "etcdserver: member not found")
    static let notALearner = V3Error(.failedPrecondition, "etcdserver: can only promote a learner member")
    static let learnerNotReady = V3Error(
        .failedPrecondition, "etcdserver: can only promote a learner member which is in sync with leader")
    static let tooManyLearners = V3Error(.failedPrecondition, "etcdserver: too many learner members in cluster")
    static let notLeader = V3Error(.failedPrecondition, "etcdserver: not leader")
    static let badTransferee = V3Error(.failedPrecondition, "etcdserver: bad leader transferee")
    static let downgradeTargetInvalid = V3Error(.invalidArgument, "etcdserver: invalid downgrade target version")
    static let noDowngrade = V3Error(.failedPrecondition, "etcdserver: no inflight downgrade job")
    static let unhealthy = V3Error(.unavailable, "etcdserver: unhealthy cluster")
}

// Transient unavailability.
extension V3Error {
    static let noLeader = V3Error(.unavailable, "etcdserver: no leader")
    static let stopped = V3Error(.unavailable, "etcdserver: server stopped")
    static let timedOut = V3Error(.unavailable, "etcdserver: request timed out")

    /// A Go client retries on another member only if the code is that of its own etcd version. Other clients retry Unavailable.
    static func notForLearners(_ caller: V3Caller) -> V3Error {
        V3Error(caller.expects36Errors ? .failedPrecondition : .unavailable, "etcdserver: rpc not supported for learner")
    }

    init(_ reason: Unavailable) {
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
        // With this message, etcd's clientv3 knows that nothing was done and retries on another member, even for writes.
        case .servedByOthers: self.init(.unavailable, "there is no connection available")
        case .corrupt: self = .corrupt
        case .overloaded: self = .tooManyRequests
        case .failed(let reason): self.init(.internal, "etcdserver: \(reason)")
        }
    }
}

// Users and roles.
extension V3Error {
    static let rootUserMissing = V3Error(.failedPrecondition, "etcdserver: root user does not exist")
    static let rootRoleMissing = V3Error(.failedPrecondition, "etcdserver: root user does not have root role")
    static let userExists = V3Error(.failedPrecondition, "etcdserver: user name already exists")
    static let userEmpty = V3Error(.invalidArgument, "etcdserver: user name is empty")
    static let userNotFound = V3Error(.failedPrecondition, "etcdserver: user name not found")
    static let roleExists = V3Error(.failedPrecondition, "etcdserver: role name already exists")
    static let roleNotFound = V3Error(.failedPrecondition, "etcdserver: role name not found")
    static let roleEmpty = V3Error(.invalidArgument, "etcdserver: role name is empty")
    static let authenticationFailed = V3Error(.invalidArgument, "etcdserver: authentication failed, invalid user ID or password")
    static let permissionNotGiven = V3Error(.invalidArgument, "etcdserver: permission not given")
    /// Whether the error depends on this member's applied state, which may lag behind a change that another member has already
    /// acknowledged.
    var mayBeStale: Bool { self == .permissionDenied || self == .noSpace || self == .corrupt || self == .userEmpty }

    static let permissionDenied = V3Error(.permissionDenied, "etcdserver: permission denied")
    static let roleNotGranted = V3Error(.failedPrecondition, "etcdserver: role is not granted to the user")
    static let permissionNotGranted = V3Error(.failedPrecondition, "etcdserver: permission is not granted to the role")
    static let authenticationOff = V3Error(.failedPrecondition, "etcdserver: authentication is not enabled")
    static let tokenInvalid = V3Error(.unauthenticated, "etcdserver: invalid auth token")
    static let managementInvalid = V3Error(.invalidArgument, "etcdserver: invalid auth management")
    static let authRevisionOld = V3Error(.invalidArgument, "etcdserver: revision of auth store is old")
}
