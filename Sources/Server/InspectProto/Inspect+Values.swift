import FoundationEssentials
import History

/// The JSON forms of the types of `History` that have byte strings, which become base64.
extension Inspect {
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
            (value, created, modified, expiration) = (Data(state.value), state.created, state.modified, state.expiration)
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
            (key, index, revision, time) = (Data(change.key), change.index, change.revision, change.time)
            (user, client, action) = (change.user.map { Data($0) }, Data(change.client), change.action)
            (before, after) = (change.before.map(State.init), change.after.map(State.init))
        }

        package func change(in space: KeySpace) -> KeyChange {
            KeyChange(
                space: space, key: Array(key), index: index, revision: revision, time: time, user: user.map { Array($0) },
                client: Array(client), action: action, before: before?.state, after: after?.state)
        }
    }
}
