import Codec
import History
import HistoryStore
import Primitives
import StorageFiles

/// Spaces the attempts at one kind of the archiver's work.
struct ArchiverRetry {
    var backoff: Backoff = Backoff(from: .seconds(1), to: .seconds(30))
    /// The earliest start of the next attempt.
    var notBefore: MonotonicTime = MonotonicTime.min

    /// Returns the seconds until the next attempt.
    mutating func recordFailure(at now: MonotonicTime) -> Int64 {
        let seconds = backoff.recordFailure().components.seconds
        notBefore = now + seconds * HistorySettings.second
        return seconds
    }
}

/// Counts and reports the failures and gaps of one destination, and spaces the attempts after a failure.
struct DestinationHealth {
    private static let hangSeconds: Int64 = Int64(Failpoint.limit("ETCLITE_ARCHIVE_HANG_SECONDS", otherwise: 30))

    private let store: any ArchiveDestination
    private let host: ArchiverHost
    var status: ArchiverStatus.Destination
    /// A base snapshot that keeps failing, as one that is too large for the store, must not hold back the segments.
    var baseRetry: ArchiverRetry = ArchiverRetry()
    /// For everything else.
    var retry: ArchiverRetry = ArchiverRetry()
    var isPostponed: Bool = false
    /// Whether the last failure was that the archive has another history.
    var isContradicted: Bool = false
    /// When the directory last was idle or responded, or was reported as hanging.
    var waitingSince: MonotonicTime = MonotonicTime.zero
    /// Whether the gap that retention is making has been counted.
    private var isDropping: Bool = false

    init(of store: any ArchiveDestination, host: ArchiverHost) {
        self.store = store
        self.host = host
        status = ArchiverStatus.Destination(name: store.label)
    }

    var flag: String { "--archive-\(store.label)" }
    var isFailing: Bool { retry.backoff.isFailing || baseRetry.backoff.isFailing }

    /// Counts a failure that holds up no file so far.
    mutating func report(_ error: StorageError) {
        status.failures += 1
        host.report(store.isLocal ? .archiveUnusable(error) : .remoteUnusable(error))
    }

    /// Reports a volume that hangs. The other stores run programs, which have a time limit.
    mutating func reportHang(isBusy: Bool, at now: MonotonicTime) {
        if store.isLocal, isBusy {
            guard now - waitingSince >= Self.hangSeconds * HistorySettings.second else { return }
            report(.failed("\(store.path) has not responded for \(Self.hangSeconds) s; check its volume"))
        }
        waitingSince = now
    }

    mutating func fail(_ name: String, isBase: Bool = false, _ error: StorageError, at now: MonotonicTime) {
        isPostponed = false
        isContradicted = false
        status.failures += 1
        let seconds = isBase ? baseRetry.recordFailure(at: now) : retry.recordFailure(at: now)
        host.report(.shippingFailed(destination: flag, name: name, error, retrySeconds: seconds))
    }

    mutating func recover(isBase: Bool) {
        let wasFailing = isFailing
        retry = ArchiverRetry()
        if isBase { baseRetry = ArchiverRetry() }
        if wasFailing, !isFailing { host.report(.shippingRecovered(destination: flag)) }
    }

    /// - Parameter end: The end of the segments that the destination had before.
    mutating func noteArrival(of segment: HistoryItem, after end: UInt64) {
        if segment.start > end, end > 0 || isDropping {
            if !isDropping { status.gaps += 1 }
            host.report(.archiveGap(destination: flag, first: end + 1, last: segment.start))
        }
        isDropping = false
    }

    mutating func noteDrop(of segment: HistoryItem, after end: UInt64) {
        guard !isDropping else { return }
        isDropping = true
        status.gaps += 1
        host.report(.droppedUnarchived(destination: flag, first: max(segment.start, end) + 1))
    }
}
