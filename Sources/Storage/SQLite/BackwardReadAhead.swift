import Glibc

/// Asks the kernel for the pages that precede a run of descending reads.
///
/// SQLite's integrity check walks each B-tree from its last page to its first, and the kernel reads ahead only forwards.
/// In a file that is not cached, each page would therefore wait for the disk: that took 40 of the 45 s of a restore.
final class BackwardReadAhead {
    private let descriptor: Int32
    private let pageBytes: Int
    private var lastPage = 0
    private var runLength = 0

    /// The pages of other tables may lie in between.
    private static let maxStep = 16
    private static let pagesPerRequest = 32
    private static let maxPagesAhead = 256

    /// - Parameter path: No connection of this process may have a lock on it, because closing any descriptor of a file
    ///   releases those (sqlite.org/howtocorrupt.html#posix_close_bug).
    init?(_ path: String, pageBytes: Int) {
        descriptor = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
        self.pageBytes = pageBytes
        if descriptor < 0 { return nil }
    }

    deinit { if descriptor >= 0 { close(descriptor) } }

    func willRead(page: Int) {
        runLength = (1...Self.maxStep).contains(lastPage - page) ? runLength + 1 : 0
        lastPage = page
        guard runLength > 0, runLength.isMultiple(of: Self.pagesPerRequest) else { return }
        // No more than the run has read so far, so that the end of a short run wastes little.
        let count = min(runLength, Self.maxPagesAhead, page)
        posix_fadvise(descriptor, (page - count) * pageBytes, count * pageBytes, POSIX_FADV_WILLNEED)
    }
}
