import FoundationEssentials
import GoCompat
import History
import MVCC

/// The JSON messages of the routes below `/etclite/inspect/`, shared by the server and `etclitectl`. Keys and values
/// are base64.
package enum Inspect {
    package static let pathPrefix = "/etclite/inspect/"

    /// A question about one key store.
    package enum Query: String, Sendable, CaseIterable {
        case status, position, changes, differences, usage
        /// The v2 API lists no hidden nodes, has no pages, and replaces bytes that are not UTF-8.
        case keys

        package static func all(in space: KeySpace) -> [Query] { allCases.filter { $0 != .keys || space == .v2 } }

        package func path(in space: KeySpace) -> String { "\(Inspect.pathPrefix)v\(space.rawValue)/\(rawValue)" }
    }

    package static let trafficPath = pathPrefix + "traffic"
    /// Returns a `ForgetReport`. With `upTo`, it first makes the cluster forget the entries up to that index.
    package static let forgetPath = "/etclite/forget"
    /// Returns an `UpgradeReport`. With `format`, it first finalizes the upgrade to that format.
    package static let upgradePath = "/etclite/upgrade"
    /// Accepts the state that a member has flushed, which needs neither a quorum nor free space, but may lack recent
    /// writes.
    package static let serializableQuery = "?serializable=true"

    /// The parameters of all routes. Each route ignores those of the others.
    package struct Request: Codable, Sendable {
        /// The selected keys, as in a v3 range request.
        package var key: Data?
        package var rangeEnd: Data?
        /// The v2 directory to which the selection is limited.
        package var subtree: Data?
        /// The moment to resolve: one of these three.
        package var index: UInt64?
        package var revision: Int64?
        package var time: Int64?
        /// The log indexes between which changes are wanted.
        package var after: UInt64?
        package var upTo: UInt64?
        /// The number of changes of the entry that follows `after` which earlier pages have covered.
        package var skip: Int?
        /// The caller wants only this many of the last changes. The member may leave out the earlier ones.
        package var last: Int?
        /// The maximum number of items in the response.
        package var limit: Int?
        /// The number of path segments by which keys are grouped.
        package var depth: Int?
        /// The key after which a scan of the usage continues.
        package var cursor: Data?
        /// The length of a traffic sample.
        package var milliseconds: Int?
        package var format: Int?
        /// A member of 1.4 demands it.
        private var acceptsPacked: Bool? = true
        /// Whether changes that the caller may not see at the start are left out, instead of being an error.
        package var skipsHidden: Bool?
        /// As in `ChangeFilter`. `excluded` has v3 prefixes or v2 directories.
        private var actions: [ChangeAction]?
        private var users: [Data]?
        private var excluded: [Data]?

        /// A member rejects a request with more brackets and commas. That also bounds the cost of a filter.
        package static let maxTokens = 64
        /// Each term takes one token, and the rest of a request for changes fewer than 24.
        private static let maxFilterTerms = maxTokens - 24

        package init() {}

        package init(_ keys: KeySelection) {
            key = Data(keys.range.start)
            rangeEnd = Data(keys.range.rangeEnd)
            subtree = keys.subtree.map { Data($0) }
        }

        package init(_ moment: Moment) {
            switch moment {
            case .index(let value): index = value
            case .revision(let value): revision = value
            case .time(let value): time = value
            }
        }

        package var moment: Moment? {
            index.map(Moment.index) ?? revision.map(Moment.revision) ?? time.map(Moment.time)
        }

        /// The client must still apply the filter: one with too many terms is not sent.
        package mutating func setFilter(_ filter: ChangeFilter, in space: KeySpace) {
            let prefixes = filter.excluded.filter { $0.space == space }.map { Data($0.range.start) }
            guard filter.actions.count + filter.users.count + prefixes.count <= Self.maxFilterTerms else {
                last = nil
                return
            }
            actions = filter.actions
            users = filter.users.map { Data($0) }
            excluded = prefixes
        }

        package func filter(in space: KeySpace) -> ChangeFilter {
            let keys = (excluded ?? []).map {
                space == .v2 ? KeySelection(subtree: Array($0)) : KeySelection(.v3, prefix: Array($0))
            }
            return ChangeFilter(actions: actions ?? [], users: (users ?? []).map { Array($0) }, excluded: keys)
        }

        package func keys(in space: KeySpace) -> KeySelection {
            let range = KeyRange(key: Array(key ?? Data()), rangeEnd: Array(rangeEnd ?? Data()))
            guard space == .v2, let subtree else { return KeySelection(space, range) }
            var keys = KeySelection(subtree: Array(subtree))
            if key != nil { keys.range = range }
            return keys
        }
    }

    /// The history that one member has.
    package struct Status: Codable, Sendable {
        package let origin: Origin
        package let isRecording: Bool
        package let current: HistoryPosition
        package let windows: [RetainedWindow]
        /// The errors of segments that cannot be read, and are therefore missing from the windows.
        package let problems: [String]
        /// As in `ArchiverStatus`.
        package let allowedBytes: Int
        package let isLimitedBySize: Bool
        package let bytesNeededForBase: Int
        /// Whether the caller's permissions hide the earlier part of the history.
        package var isConfined: Bool?
        /// Whether no v3 key was ever written. The revision does not tell, because a restore raises it.
        package var isV3Unused: Bool?
        /// For a user of v3, who may not be able to list them.
        package var hasV2Keys: Bool?

        package init(
            _ origin: Origin, isRecording: Bool, current: HistoryPosition, windows: [RetainedWindow],
            problems: [String],
            archiver: ArchiverStatus
        ) {
            allowedBytes = archiver.allowedBytes
            isLimitedBySize = archiver.isLimitedBySize
            bytesNeededForBase = archiver.bytesNeededForBase
            self.origin = origin
            self.isRecording = isRecording
            self.current = current
            self.windows = windows
            self.problems = problems
        }
    }

    package struct ForgetReport: Codable, Sendable {
        package let origin: Origin
        package let status: ForgetStatus

        package init(_ origin: Origin, _ status: ForgetStatus) {
            self.origin = origin
            self.status = status
        }
    }

    /// As in `UpgradeStatus`.
    package struct UpgradeReport: Codable, Sendable {
        package struct Member: Codable, Sendable {
            /// Hexadecimal.
            package let id: String
            package let name: String
            /// Both are nil if the member is not connected.
            package let release: String?
            package let latestFormat: Int?

            package init(id: UInt64, name: String, release: String?, latestFormat: Int?) {
                self.id = String(id, radix: 16)
                self.name = name
                self.release = release
                self.latestFormat = latestFormat
            }
        }

        package let format: Int
        package let target: Int
        package let members: [Member]
        package let obstacles: [String]

        package init(format: Int, target: Int, members: [Member], obstacles: [String]) {
            self.format = format
            self.target = target
            self.members = members
            self.obstacles = obstacles
        }
    }

    /// The member that responds.
    package struct Origin: Codable, Sendable {
        package let cluster: UInt64
        package let member: UInt64
        /// The other members, if the caller may list them.
        package let peers: [Peer]

        /// The cluster's time of day and its TTL clock while the request was served, in nanoseconds.
        package let time: Int64
        package let ttlTime: Int64

        package init(cluster: UInt64, member: UInt64, peers: [Peer], time: Int64, ttlTime: Int64) {
            self.time = time
            self.ttlTime = ttlTime
            self.cluster = cluster
            self.member = member
            self.peers = peers
        }
    }

    package struct Peer: Codable, Sendable {
        package var member: UInt64
        package var clientURLs: [String]

        package init(member: UInt64, clientURLs: [String]) {
            self.member = member
            self.clientURLs = clientURLs
        }
    }

    /// A page of changes, in the order in which they happened. It may be empty although more follow.
    package struct Changes: Codable, Sendable {
        /// Always empty. A client of 1.4 demands it.
        private var changes: [Change]? = []
        /// `PackedChanges`.
        private var packed: Data
        /// The `after` and `skip` of the next page. `after` equals the request's `upTo` on the last page.
        package var after: UInt64
        package var skip: Int
        /// Nil unless the selection includes keys, existing or not, that the caller may not read.
        package var permissions: Permissions?
        /// The same, for a client of 1.4.
        private var isFiltered: Bool?

        package init(_ changes: [KeyChange], after: UInt64, skip: Int, permissions: Permissions? = nil) {
            self.permissions = permissions
            packed = Data(PackedChanges.encode(changes))
            self.after = after
            self.skip = skip
            isFiltered = permissions != nil
        }

        /// Nil if they are malformed.
        package func keyChanges(in space: KeySpace) -> [KeyChange]? {
            PackedChanges.decode(Array(packed), in: space)
        }
    }

    /// A page of differences, in key order.
    package struct Differences: Codable, Sendable {
        /// Each key's last change, with the state before its first one. Only the plans that 1.3 has saved have this form.
        private var differences: [Change]?
        /// The same as `PackedChanges`.
        private var packed: Data?
        private var next: Data?
        private var isFiltered: Bool?
        package var permissions: Permissions?

        package init(_ page: DifferencePage, permissions: Permissions? = nil) {
            self.permissions = permissions
            let changes: [KeyChange] = page.differences.map { difference in
                var change = difference.last
                change.before = difference.before
                return change
            }
            packed = Data(PackedChanges.encode(changes))
            next = page.next.map { Data($0) }
            isFiltered = permissions != nil
        }

        /// Nil if it is malformed.
        package func page(in space: KeySpace) -> DifferencePage? {
            let changes: [KeyChange]? =
                if let packed { PackedChanges.decode(Array(packed), in: space) } else {
                    differences?.map { $0.change(in: space) }
                }
            guard let changes else { return nil }
            return DifferencePage(
                differences: changes.map { KeyDifference(before: $0.before, last: $0) }, next: next.map { Array($0) })
        }
    }

    /// The body of an error response.
    package struct Failure: Codable, Error, Sendable {
        package enum Reason: String, Codable, Sendable {
            case invalid, denied, notRetained, notYet, unclearTime
            /// The same request may succeed in a moment.
            case busy
            /// Another member may have an answer.
            case unavailable
            /// The server lacks the route.
            case unsupported
        }

        package var reason: Reason
        package var message: String
        /// With `notRetained`.
        package var windows: [RetainedWindow]?
        /// With `notYet`.
        package var current: HistoryPosition?
        package var unclearTime: UnclearTime?

        package init(_ reason: Reason, _ message: String) {
            self.reason = reason
            self.message = message
        }

        package static let denied = Failure(
            .denied, "permission denied; name a user who has the permission with --user")

        package init(_ error: HistoryError) {
            switch error {
            case .notRetained(let retained):
                self.init(.notRetained, "the query reaches beyond the history of this member")
                windows = retained
            case .notYet(let last):
                self.init(.notYet, "the query reaches beyond the last entry")
                current = last
            case .unclearTime(let unclear):
                self.init(.unclearTime, "the time names no single state; name a log index")
                unclearTime = unclear
            case .unreadable(let text): self.init(.unavailable, text)
            }
        }
    }

    /// Encoding fails only for floating-point numbers, which no message has.
    package static func encode(_ message: some Encodable) -> Data {
        let encoder: JSONEncoder = JSONEncoder()
        // Base64 is full of slashes, and a string without escapes is decoded much faster.
        encoder.outputFormatting = .withoutEscapingSlashes
        return (try? encoder.encode(message)) ?? Data()
    }

    package static func decode<Message: Decodable>(_ json: some Sequence<UInt8>) -> Message? {
        try? CheckedJSON.decode(Message.self, from: json)
    }

    // The JSON forms of the types of `History` that have byte strings, which become base64.

    struct State: Codable, Sendable {
        private let value: Data
        private let created: Int64
        private let modified: Int64
        private let version: Int64?
        private let lease: Int64?
        private let dir: Bool?
        private let expiration: Int64?
        private let ttlClockOffset: Int64?

        init(_ state: KeyState) {
            value = Data(state.value)
            created = state.created
            modified = state.modified
            expiration = state.expiration
            version = state.version == 0 ? nil : state.version
            lease = state.lease == 0 ? nil : state.lease
            ttlClockOffset = state.ttlClockOffset == 0 ? nil : state.ttlClockOffset
            dir = state.isDirectory ? true : nil
        }

        var state: KeyState {
            KeyState(
                value: Array(value), created: created, modified: modified, version: version ?? 0, lease: lease ?? 0,
                isDirectory: dir ?? false, expiration: expiration
            ).with(ttlClockOffset: ttlClockOffset ?? 0)
        }
    }

    /// Has no ordinal, which would count the changes of keys that the caller may not read.
    package struct Change: Codable, Sendable {
        private let key: Data
        private let index: UInt64
        private let revision: Int64
        private let time: Int64
        private let user: Data?
        private let client: Data
        private let action: ChangeAction
        private let before: State?
        private let after: State?

        package init(_ change: KeyChange) {
            key = Data(change.key)
            index = change.index
            revision = change.revision
            time = change.time
            user = change.user.map { Data($0) }
            client = Data(change.client)
            action = change.action
            before = change.before.map(State.init)
            after = change.after.map(State.init)
        }

        package func change(in space: KeySpace) -> KeyChange {
            KeyChange(
                space: space, key: Array(key), index: index, revision: revision, time: time,
                user: user.map { Array($0) },
                client: Array(client), action: action, before: before?.state, after: after?.state)
        }
    }
}
