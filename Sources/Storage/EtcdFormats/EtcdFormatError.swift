import SwiftProtobuf

/// An error from reading or writing etcd's files.
package enum EtcdFormatError: Error, Equatable, CustomStringConvertible {
    /// The operating system could not read the file.
    case unreadable(file: String, reason: String)
    case corrupt(file: String, location: String, reason: String)
    /// The files are intact, but cannot be used in their current state.
    case rejected(String)

    package var description: String {
        switch self {
        case .unreadable(let file, let reason): "cannot read \(file): \(reason)"
        case .corrupt(let file, let location, let reason): "\(file) is corrupt at \(location): \(reason)"
        case .rejected(let text): text
        }
    }
}

func decode<Message: SwiftProtobuf.Message>(_ bytes: some Sequence<UInt8>, of path: String) throws(EtcdFormatError) -> Message {
    do { return try Message(serializedBytes: Array(bytes)) } catch {
        throw .corrupt(file: path, location: Message.protoMessageName, reason: "it cannot be decoded")
    }
}

func encode(_ message: some SwiftProtobuf.Message) throws(EtcdFormatError) -> [UInt8] {
    do { return try message.serializedBytes() } catch {
        throw .rejected("cannot encode \(type(of: message).protoMessageName): \(error)")
    }
}
