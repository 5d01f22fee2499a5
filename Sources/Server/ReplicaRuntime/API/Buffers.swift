import Background
import Glibc
import NIOCore
import ReplicaCore

extension ByteBuffer: EncodedBytes {}

extension EncodedBytes {
    /// The buffer that the client API has stored.
    package var buffer: ByteBuffer {
        guard let buffer = self as? ByteBuffer else { preconditionFailure("the client API stores only byte buffers") }
        return buffer
    }
}

extension ListingFile {
    /// Takes ownership of `descriptor`. `onRelease` is called after it is closed.
    package convenience init(
        descriptor: Int32, size: UInt64, hasWaiter: @escaping @Sendable () -> Bool = { false },
        onRelease: @escaping @Sendable () -> Void
    ) {
        self.init(size: size, descriptor: descriptor, hasWaiter: hasWaiter) {
            // Closing deletes the file, which waits for the disk.
            BackgroundPool.member.submit {
                close(descriptor)
                onRelease()
            }
        }
    }
}
