import Codec
import History

/// The fields of `Inspect.Change` as varints and byte strings. As JSON, a change costs more to send than to read from a
/// segment.
package enum PackedChanges {
    package static func encode(_ changes: [KeyChange]) -> [UInt8] {
        var writer = ByteWriter()
        for change in changes {
            writer.write(change.key)
            writer.writeVarint(change.index)
            writer.writeSigned(change.revision)
            writer.writeSigned(change.time)
            writer.writeOptional(change.user) { $0.write($1) }
            writer.write(change.client)
            writer.write(change.action.rawValue)
            writer.writeOptional(change.before) { $0.writeState($1) }
            writer.writeOptional(change.after) { $0.writeState($1) }
        }
        return writer.bytes
    }

    /// Returns nil if the bytes are malformed.
    package static func decode(_ bytes: [UInt8], in space: KeySpace) -> [KeyChange]? {
        var reader = ByteReader(bytes)
        var changes: [KeyChange] = []
        while !reader.isAtEnd {
            guard let key = reader.readString(), let index = reader.readVarint(), let revision = reader.readSigned(),
                let time = reader.readSigned(), let user = reader.readOptional({ $0.readString() }),
                let client = reader.readString(), let action = reader.readByte().flatMap(ChangeAction.init(rawValue:)),
                let before = reader.readOptional({ $0.readState() }),
                let after = reader.readOptional({ $0.readState() })
            else { return nil }
            changes.append(
                KeyChange(
                    space: space, key: key, index: index, revision: revision, time: time, user: user, client: client,
                    action: action, before: before, after: after))
        }
        return changes
    }
}

extension ByteWriter {
    fileprivate mutating func writeSigned(_ number: Int64) { writeVarint(UInt64(bitPattern: number)) }

    fileprivate mutating func writeOptional<Value>(_ value: Value?, _ writeValue: (inout ByteWriter, Value) -> Void) {
        writeVarint(value == nil ? 0 : 1)
        if let value { writeValue(&self, value) }
    }

    fileprivate mutating func writeState(_ state: KeyState) {
        write(state.value)
        for number in [state.created, state.modified, state.version, state.lease, state.ttlClockOffset] {
            writeSigned(number)
        }
        writeVarint(state.isDirectory ? 1 : 0)
        writeOptional(state.expiration) { $0.writeSigned($1) }
    }
}

extension ByteReader {
    fileprivate mutating func readSigned() -> Int64? { readVarint().map { Int64(bitPattern: $0) } }

    /// The outer optional is nil if the bytes are malformed.
    fileprivate mutating func readOptional<Value>(_ readValue: (inout ByteReader) -> Value?) -> Value?? {
        guard let mark = readVarint() else { return .none }
        if mark == 0 { return .some(nil) }
        guard let value = readValue(&self) else { return .none }
        return .some(value)
    }

    fileprivate mutating func readState() -> KeyState? {
        guard let value = readString(), let created = readSigned(), let modified = readSigned(),
            let version = readSigned(),
            let lease = readSigned(), let offset = readSigned(), let directory = readVarint(),
            let expiration = readOptional({ $0.readSigned() })
        else { return nil }
        return KeyState(
            value: value, created: created, modified: modified, version: version, lease: lease,
            isDirectory: directory != 0,
            expiration: expiration
        ).with(ttlClockOffset: offset)
    }
}
