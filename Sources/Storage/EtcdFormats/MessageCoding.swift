import StorageFiles
import SwiftProtobuf

func decode<Message: SwiftProtobuf.Message>(_ bytes: some Sequence<UInt8>, of path: String) throws(StorageError)
    -> Message
{
    do { return try Message(serializedBytes: Array(bytes)) } catch {
        throw .corrupted(file: path, location: Message.protoMessageName, reason: "it cannot be decoded")
    }
}

func encode(_ message: some SwiftProtobuf.Message) throws(StorageError) -> [UInt8] {
    do { return try message.serializedBytes() } catch {
        throw .rejected("cannot encode \(type(of: message).protoMessageName): \(error)")
    }
}
