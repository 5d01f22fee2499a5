import CVFS

/// Divides what the calling thread writes into small slices, each of which is synced and followed by a pause. The kernel would
/// otherwise send all of it to the disk at once, ahead of the Raft log's next fsync.
package enum ThreadPacing {
    /// The size of a slice of sequential writing.
    package static let sliceBytes = Int(ETCLITE_SLICE_REQUESTS) * Int(ETCLITE_REQUEST_BYTES)

    private final class Pause {
        let run: () -> Void

        init(_ run: @escaping () -> Void) { self.run = run }
    }

    package static func run<Value, Failure>(pause: @escaping () -> Void, _ body: () throws(Failure) -> Value) throws(Failure)
        -> Value
    {
        let (previous, context) = (etclite_thread_pacer().pointee, Unmanaged.passRetained(Pause(pause)))
        etclite_thread_pacer().pointee = etclite_pacer(
            pause: { if let context = $0 { Unmanaged<Pause>.fromOpaque(context).takeUnretainedValue().run() } },
            context: context.toOpaque())
        defer {
            etclite_thread_pacer().pointee = previous
            context.release()
        }
        return try body()
    }

    package static var isActive: Bool { etclite_thread_pacer().pointee.pause != nil }

    /// Ends a slice that was written without SQLite.
    package static func pause() {
        let pacer = etclite_thread_pacer().pointee
        pacer.pause?(pacer.context)
    }
}
