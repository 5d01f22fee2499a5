import Background
import Codec
import StateStore
import Workers

/// The readers of a pool's idle threads, with their transactions open, for the connection loops to borrow.
///
/// Beginning and ending a transaction can wait for the disk, so both stay with the reader's thread, which takes it back
/// after `milliseconds`. See docs/architecture/reads.md.
///
/// `@unchecked Sendable`: all state is accessed under the mutex of `returned`, and a reader has one user at a time.
final class ParkedReaders: @unchecked Sendable {
    private final class Place {
        let reader: RevisionReader
        let signal: Inbox<Void>
        var isBorrowed: Bool = false
        var wasBorrowed: Bool = false

        init(_ reader: RevisionReader, _ signal: Inbox<Void>) {
            self.reader = reader
            self.signal = signal
        }
    }

    static let milliseconds: Int = 5
    /// The pause after a miss, which doubles while the misses go on. Trying first then only adds cost, and each miss can
    /// start a read, which blocks if a hanging device has filled its queue.
    private static let pauseNanoseconds: ClosedRange<Int64> = 20_000_000...1_280_000_000

    private let returned: Condition = Condition()
    private var places: [Place] = []
    private var lastAttempt: MonotonicTime = .zero
    private var previousAttempt: MonotonicTime = .zero
    private var lastMiss: MonotonicTime = .zero
    private var pause: Int64 = pauseNanoseconds.lowerBound
    private var isRecalled: Bool = false

    /// Whether the loops read so often that a parked reader saves more wake-ups than it costs.
    var isWanted: Bool {
        let now: MonotonicTime = WallClock.monotonic
        return returned.withLock {
            !isRecalled && now - previousAttempt < Int64(Self.milliseconds) * 1_000_000
                && now - lastMiss > pause
        }
    }

    /// While set, no reader stays parked. A checkpoint polls for a moment without a transaction, and would never find one.
    func setRecalled(_ isRecalled: Bool) {
        let parked: [Place] = returned.withLock {
            self.isRecalled = isRecalled
            return isRecalled ? places : []
        }
        for place in parked { place.signal.wake() }
    }

    /// Offers the reader until `wait` returns, and then waits for its borrower.
    ///
    /// - Parameter signal: Ends the wait.
    /// - Returns: Whether a loop has used it.
    func park(_ reader: RevisionReader, signal: Inbox<Void>, during wait: () -> Void) -> Bool {
        let place: Place = Place(reader, signal)
        let isOffered: Bool = returned.withLock {
            if !isRecalled { places.append(place) }
            return !isRecalled
        }
        guard isOffered else { return false }
        wait()
        returned.withLock { places.removeAll { $0 === place } }
        returned.wait { !place.isBorrowed }
        return place.wasBorrowed
    }

    /// Runs `body` with a reader, if one is free. It must neither wait nor call a client's handler.
    func borrow(_ body: (RevisionReader) -> Void) {
        let now: MonotonicTime = WallClock.monotonic
        let free: Place? = returned.withLock {
            previousAttempt = exchange(&lastAttempt, with: now)
            let place: Place? = places.last { !$0.isBorrowed }
            place?.isBorrowed = true
            place?.wasBorrowed = true
            return place
        }
        guard let free else { return }
        body(free.reader)
        returned.notifyAll {
            if !free.reader.isReading {
                let isRepeated: Bool = now - lastMiss < pause + Self.pauseNanoseconds.lowerBound
                pause = isRepeated ? min(2 * pause, Self.pauseNanoseconds.upperBound) : Self.pauseNanoseconds.lowerBound
                lastMiss = now
            }
            free.isBorrowed = false
        }
    }
}
