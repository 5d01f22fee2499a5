import CVFS

/// Divides what the calling thread writes into small slices, each of which is synced and followed by a pause. The
/// kernel would otherwise send all of it to the disk at once, ahead of the Raft log's next fsync.
package enum ThreadPacing {
    /// The size of a slice of sequential writing.
    package static let sliceBytes = Int(ETCLITE_SLICE_REQUESTS) * Int(ETCLITE_REQUEST_BYTES)

    private final class Pause {
        let run: () -> Void
        let isBehind: () -> Bool

        init(_ run: @escaping () -> Void, _ isBehind: @escaping () -> Bool) {
            self.run = run
            self.isBehind = isBehind
        }
    }

    /// - Parameter isBehind: While it returns true, SQLite writes in much larger slices.
    package static func run<Value, Failure>(
        pause: @escaping () -> Void, isBehind: @escaping () -> Bool = { false }, _ body: () throws(Failure) -> Value
    ) throws(Failure)
        -> Value
    {
        let previous = etclite_thread_pacer().pointee
        let context = Unmanaged.passRetained(Pause(pause, isBehind))
        etclite_thread_pacer().pointee = etclite_pacer(
            pause: { if let context = $0 { Unmanaged<Pause>.fromOpaque(context).takeUnretainedValue().run() } },
            is_behind: { context in
                guard let context else { return 0 }
                return Unmanaged<Pause>.fromOpaque(context).takeUnretainedValue().isBehind() ? 1 : 0
            },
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
