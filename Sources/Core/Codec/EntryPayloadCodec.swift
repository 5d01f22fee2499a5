import Raft

/// The wire encoding of an entry payload: kind, version and operation (one byte each), path, value and options
/// (strings), time (word), client (string), request, the proposer's member ID and its run (words).
enum EntryPayloadCodec {
    /// The size of the shortest payload: three bytes, four empty strings and four words. It bounds the number of
    /// payloads that a buffer can hold.
    static let minBytes = 3 + 4 + 32

    static func encode(_ payload: EntryPayload, into writer: inout ByteWriter) {
        writer.write(payload.kind)
        writer.write(payload.version)
        writer.write(payload.operation)
        writer.write(payload.path)
        writer.write(payload.value)
        writer.write(payload.options)
        writer.write(UInt64(bitPattern: payload.time))
        writer.write(payload.client)
        writer.write(payload.request)
        writer.write(payload.proposer.member.value)
        writer.write(payload.proposer.run)
    }

    /// Returns nil if the input is truncated. Unknown kinds and versions are passed through unchanged.
    static func decode(from reader: inout ByteReader) -> EntryPayload? {
        guard let kind = reader.readByte(), let version = reader.readByte(), let operation = reader.readByte(),
            let path = reader.readString(), let value = reader.readString(), let options = reader.readString(),
            let time = reader.readWord(), let client = reader.readString(), let request = reader.readWord(),
            let member = reader.readWord(), let run = reader.readWord()
        else { return nil }
        return EntryPayload(
            rawKind: kind, version: version, operation: operation, path: path, value: value, options: options,
            time: Int64(bitPattern: time), client: client, request: request,
            proposer: Proposer(member: MemberID(member), run: run))
    }
}
