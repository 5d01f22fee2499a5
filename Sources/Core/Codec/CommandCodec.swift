import V2Store

/// Encodes a v2 store command as an entry payload, version 1.
///
/// The operation, path and value have their own fields. `options` is empty if there is nothing else. Otherwise it is a
/// flags byte followed by the flagged fields, in this order: TTL clock offset (word), expiration (word), previous value
/// (string), previous index (varint), TTL (word).
package enum CommandCodec {
    package static let version: UInt8 = 1

    private enum Flag {
        static let directory: UInt8 = 1
        static let recursive: UInt8 = 2
        static let refresh: UInt8 = 4
        static let expiration: UInt8 = 8
        static let previousValue: UInt8 = 16
        static let previousIndex: UInt8 = 32
        static let ttlClockOffset: UInt8 = 64
        static let ttl: UInt8 = 128
    }

    package static func encode(_ command: Command, time: Int64, client: [UInt8], request: UInt64) -> EntryPayload {
        EntryPayload(
            kind: .keys, version: version, operation: command.operation.rawValue, path: command.path.bytes,
            value: command.value, options: options(of: command), time: time, client: client, request: request)
    }

    /// Returns nil if the payload is not one that this version writes.
    package static func decode(_ payload: EntryPayload) -> Command? {
        guard payload.kind == EntryKind.keys.rawValue, payload.version == version,
            let operation = Command.Operation(rawValue: payload.operation)
        else { return nil }
        var command = Command(operation, TreePath(clean: payload.path))
        command.value = payload.value
        guard !payload.options.isEmpty else { return command }
        var reader = ByteReader(payload.options)
        guard let flags = reader.readByte() else { return nil }
        command.isDirectory = flags & Flag.directory != 0
        command.isRecursive = flags & Flag.recursive != 0
        command.isRefresh = flags & Flag.refresh != 0
        if flags & Flag.ttlClockOffset != 0 {
            guard let word = reader.readWord() else { return nil }
            command.ttlClockOffset = Int64(bitPattern: word)
        }
        if flags & Flag.expiration != 0 {
            guard let word = reader.readWord() else { return nil }
            command.expiration = Int64(bitPattern: word)
        }
        if flags & Flag.previousValue != 0 {
            guard let value = reader.readString() else { return nil }
            command.previousValue = value
        }
        if flags & Flag.previousIndex != 0 {
            guard let index = reader.readVarint() else { return nil }
            command.previousIndex = index
        }
        if flags & Flag.ttl != 0 {
            guard let word = reader.readWord() else { return nil }
            command.ttl = Int64(bitPattern: word)
        }
        return reader.isAtEnd ? command : nil
    }

    /// Whether the payload may enter the log: it can be decoded, and its path respects the limits for new entries.
    package static func isProposable(_ payload: EntryPayload) -> Bool { decode(payload)?.isWithinLimits ?? false }

    /// The `ttlClockOffset` of the command that has these options.
    package static func ttlClockOffset(inOptions options: [UInt8]) -> Int64 {
        var reader = ByteReader(options)
        guard let flags = reader.readByte(), flags & Flag.ttlClockOffset != 0 else { return 0 }
        return Int64(bitPattern: reader.readWord() ?? 0)
    }

    /// Whether the payload is a v2 command that needs `stamped` before it enters the log.
    package static func hasTTL(_ payload: EntryPayload) -> Bool {
        payload.kind == EntryKind.keys.rawValue && (payload.options.first ?? 0) & Flag.ttl != 0
    }

    /// Returns the payload with the leader's time of day. The TTL of a v2 command starts at that time.
    package static func stamped(_ payload: EntryPayload, at time: Int64, ttlClockOffset: Int64 = 0) -> EntryPayload {
        var stamped = payload
        stamped.time = time
        guard var command = decode(payload) else { return stamped }
        command.startTTL(at: Int64(clamping: Int128(time) + Int128(ttlClockOffset)))
        command.ttlClockOffset = ttlClockOffset
        stamped.options = options(of: command)
        return stamped
    }

    private static func options(of command: Command) -> [UInt8] {
        var flags: UInt8 = 0
        if command.isDirectory { flags |= Flag.directory }
        if command.isRecursive { flags |= Flag.recursive }
        if command.isRefresh { flags |= Flag.refresh }
        if command.expiration != nil { flags |= Flag.expiration }
        if command.previousValue != nil { flags |= Flag.previousValue }
        if command.previousIndex != 0 { flags |= Flag.previousIndex }
        if command.ttlClockOffset != 0 { flags |= Flag.ttlClockOffset }
        if command.ttl != nil { flags |= Flag.ttl }
        guard flags != 0 else { return [] }
        var writer = ByteWriter()
        writer.write(flags)
        if command.ttlClockOffset != 0 { writer.write(UInt64(bitPattern: command.ttlClockOffset)) }
        if let expiration = command.expiration { writer.write(UInt64(bitPattern: expiration)) }
        if let value = command.previousValue { writer.write(value) }
        if command.previousIndex != 0 { writer.writeVarint(command.previousIndex) }
        if let ttl = command.ttl { writer.write(UInt64(bitPattern: ttl)) }
        return writer.bytes
    }
}
