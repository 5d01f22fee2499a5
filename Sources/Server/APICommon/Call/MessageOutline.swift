import NIOCore
import SwiftProtobuf

/// A few numbers about a protobuf message, which SwiftProtobuf reads without keeping the message's contents.
///
/// An empty element of a list takes two bytes on the wire, and about a hundred once it is decoded. So the elements of
/// an untrusted message are counted before it is decoded.
package protocol MessageOutline: SwiftProtobuf.Message {}

extension MessageOutline {
    package static var protoMessageName: String { "\(Self.self)" }

    package var unknownFields: UnknownStorage {
        get { UnknownStorage() }
        set {}
    }

    /// An outline is never encoded or compared.
    package func traverse<V: SwiftProtobuf.Visitor>(visitor: inout V) {}
    package func isEqualTo(message: any SwiftProtobuf.Message) -> Bool { false }
}

/// The number of fields at the top level of any message.
package struct FieldCount: MessageOutline {
    package private(set) var count = 0

    package init() {}

    package mutating func decodeMessage<D: SwiftProtobuf.Decoder>(decoder: inout D) throws {
        while try decoder.nextFieldNumber() != nil { count += 1 }
    }
}

extension SwiftProtobuf.Message {
    /// Decodes a message that a client has sent, or that the member has encoded.
    package init(decoding message: ByteBuffer) throws(V3Error) {
        // A request may be retained after its client has left, when the memory budget no longer counts it.
        var options = BinaryDecodingOptions()
        options.discardUnknownFields = true
        do { self = try Self(serializedBytes: message.readableBytesSpan, options: options) } catch { throw .malformed }
    }
}
