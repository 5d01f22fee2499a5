import Auth
import Codec
import History
import MVCC
import Members
import Raft
import StateStore
import StorageFiles
import TestDoubles
import TestSupport
import V2Store

/// A random log for both stores, and what each entry does according to the stores' in-memory reference tables.
///
/// v2 changes are found by comparing whole trees, so the model shares nothing with the recording.
struct HistoryModel {
    typealias Keys = [[UInt8]: KeyState]

    /// The result of one entry.
    struct Step {
        var position: HistoryPosition
        var outcome = EntryOutcome.applied
        var changes: [KeyChange] = []
        var keys: [KeySpace: Keys] = [.v2: [:], .v3: [:]]
    }

    private(set) var entries: [LogEntry] = []
    /// By log index.
    private(set) var steps = [Step(position: HistoryPosition(index: 0, time: 0, revision: 1, keysIndex: 0))]
    private var tree = KeyTree(table: MemoryNodeTable(), index: 0)
    private var store = MVCCStore(table: MemoryMVCCTable())
    private var source: CommandSource
    private var random: SeededGenerator
    private var term: UInt64 = 1
    private var isAuthEnabled = false

    /// The member is the only voter, so its whole log is committed. Both kinds of authentication are enabled halfway.
    init(seed: UInt64, count: Int) {
        source = CommandSource(seed: seed)
        random = SeededGenerator(seed: ~seed)
        _ = tree.skipIndex()
        append(
            Timeline.fork(.add(Member(id: Logs.identity.member, peerURLs: ["http://a:2380"])), index: 1, term: 1)
                .payload)
        while entries.count < count {
            if entries.count == count / 2 { enableAuth() }
            switch random.below(40) {
            case 0:
                term += 1
                append(.empty)
            case 1..<24: addV2()
            default: addV3()
            }
        }
    }

    var last: UInt64 { UInt64(entries.count) }

    subscript(index: UInt64) -> Step { steps[Int(index)] }

    func keys(_ selection: KeySelection, at index: UInt64) -> [KeyAndState] {
        (self[index].keys[selection.space] ?? [:]).filter { selection.contains($0.key) }
            .map { KeyAndState(key: $0.key, state: $0.value) }.sorted { $0.key.lexicographicallyPrecedes($1.key) }
    }

    func changes(of selection: KeySelection, after start: UInt64, upTo end: UInt64) -> [KeyChange] {
        steps[Int(start) + 1..<Int(end) + 1].flatMap(\.changes).filter {
            $0.space == selection.space && selection.contains($0.key)
        }
    }

    func differences(of selection: KeySelection, after start: UInt64, upTo end: UInt64) -> [KeyDifference] {
        Dictionary(changes(of: selection, after: start, upTo: end).map { ($0.key, $0) }) { _, later in later }
            .map { KeyDifference(before: self[start].keys[selection.space]?[$0.key], last: $0.value) }
            .sorted { $0.key.lexicographicallyPrecedes($1.key) }
    }

    // MARK: Entries

    /// Members' clocks differ, so times go back and forth.
    private mutating func nextTime() -> Int64 {
        source.now * 1_000_000_000 + Int64(random.below(6000) - 3000) * 1_000_000
    }

    private mutating func nextClient() -> (requester: Requester, isDenied: Bool) {
        let address = Array("10.0.0.\(random.below(4)):4711".utf8)
        if random.chance(10) { return (Requester(user: nil, address: []), false) }
        guard isAuthEnabled else { return (Requester(user: nil, address: address), false) }
        let isDenied = random.chance(10)
        return (Requester(user: Array((isDenied ? "eve@home" : "root").utf8), address: address), isDenied)
    }

    private mutating func enableAuth() {
        let root = Array("root".utf8)
        for command in [V2AuthCommand.createUser(User(name: root, password: [1], roles: [root])), .enable] {
            append(V2AuthCodec.encode(command, time: nextTime(), client: [], request: 0))
        }
        for command in [
            V3AuthCommand.addUser(root, password: [1]), .addRole(root), .grantRole(root, to: root), .enable,
        ] {
            append(V3AuthCodec.encode(command, time: nextTime(), client: [], request: 0))
        }
        isAuthEnabled = true
    }

    private mutating func addV2() {
        guard var command = CommandCodec.decode(source.entry().payload) else { return }
        // Random paths seldom exist, and random conditions seldom hold.
        if command.operation != .expire, tree.table.count > 0, random.chance(30) {
            command.path = random.pick(tree.table.all).path
        }
        let time = nextTime()
        let client = nextClient()
        let payload = CommandCodec.encode(command, time: time, client: client.requester.client, request: last)
        guard !client.isDenied else { return append(payload, .denied) }
        var events: [Event] = []
        if command.operation == .expire {
            events = tree.expire(at: time, watched: WatchedPaths())
        } else if case .success(let event) = tree.apply(command, at: time, watched: WatchedPaths()) {
            events = [event]
        } else {
            return append(payload, .rejected)
        }
        let old = self[last].keys[.v2] ?? [:]
        let new = v2Keys
        var changes: [KeyChange] = []
        for key in Set(old.keys).union(new.keys)
        where old[key] != new[key] || events.contains(where: { $0.path.bytes == key }) {
            let path = TreePath(clean: key)
            let event = events.first { $0.path == path || path.isBelow($0.path) } ?? events[0]
            let action = ChangeAction.allCases.first { "\($0)" == (event.isRefresh ? "refresh" : "\(event.action)") }
            changes.append(
                KeyChange(
                    space: .v2, key: key, index: last + 1, revision: Int64(event.index), time: time,
                    user: client.requester.user,
                    client: client.requester.address, action: action ?? .put, before: old[key], after: new[key]))
        }
        append(payload, .applied, changes.canonical)
    }

    private mutating func addV3() {
        let command = RandomCommands(valueBytes: 300).next(&random, current: store.current, compacted: store.compacted)
        let time = nextTime()
        let client = nextClient()
        let payload = MVCCCodec.encode(command, time: time, client: client.requester.client, request: last)
        guard !client.isDenied else { return append(payload, .denied) }
        let applied = store.apply(command)
        var removal = ChangeAction.delete
        if case .revoke(_, let isExpiry) = command { removal = isExpiry ? .expire : .revoke }
        var keys = self[last].keys[.v3] ?? [:]
        let changes = applied.events.enumerated().map { ordinal, event in
            let key = event.state.key
            let after = event.isDeletion ? nil : KeyState(event.state)
            defer { keys[key] = after }
            return KeyChange(
                space: .v3, key: key, index: last + 1, ordinal: ordinal, revision: event.state.modified, time: time,
                user: client.requester.user, client: client.requester.address,
                action: event.isDeletion ? removal : .put,
                before: keys[key], after: after)
        }
        switch applied.outcome {
        case .failure: append(payload, .rejected, changes)
        case .success(.operation(.txn(succeeded: false, _))): append(payload, .comparisonFailed, changes)
        case .success: append(payload, .applied, changes)
        }
    }

    private var v2Keys: Keys {
        Dictionary(uniqueKeysWithValues: tree.table.all.map { ($0.path.bytes, KeyState($0.node)) })
    }

    private mutating func append(
        _ payload: EntryPayload, _ outcome: EntryOutcome = .applied, _ changes: [KeyChange] = []
    ) {
        let time = payload.time == 0 ? self[last].position.time : payload.time
        entries.append(LogEntry(index: Index(last + 1), term: Term(term), payload: payload))
        let v3Keys = store.table.states(in: KeyRange([], .open), at: nil, limit: .none, withValues: true)
        steps.append(
            Step(
                position: HistoryPosition(index: last, time: time, revision: store.current, keysIndex: tree.index),
                outcome: outcome,
                changes: changes,
                keys: [.v2: v2Keys, .v3: Dictionary(uniqueKeysWithValues: v3Keys.map { ($0.key, KeyState($0)) })]))
    }
}

struct KeyAndState: Equatable {
    let key: [UInt8]
    let state: KeyState
}

extension [KeyChange] {
    /// The order of the nodes of one v2 change is unspecified. This sorts them by key, and clears their ordinals.
    var canonical: [KeyChange] {
        guard first?.space == .v2 else { return self }
        return map(\.canonical).sorted {
            $0.revision != $1.revision ? $0.revision < $1.revision : $0.key.lexicographicallyPrecedes($1.key)
        }
    }
}

extension KeyChange {
    var canonical: KeyChange {
        var change = self
        if space == .v2 { change.ordinal = 0 }
        return change
    }
}

extension KeySelection {
    static func all(_ space: KeySpace) -> KeySelection { KeySelection(space, prefix: []) }

    /// Selections of every shape, which the model's keys match in part.
    static let samples: [KeySelection] = [
        .all(.v2), .all(.v3), KeySelection(subtree: Array("/a".utf8)), KeySelection(.v2, prefix: Array("/a".utf8)),
        KeySelection(.v2, KeyRange(Array("/a!/b".utf8), .before(Array("/b/a0".utf8)))),
        KeySelection(.v2, KeyRange(Array("/b".utf8))),
        KeySelection(.v3, prefix: Array("a/".utf8)), KeySelection(.v3, KeyRange(Array("a".utf8))),
    ]
}
