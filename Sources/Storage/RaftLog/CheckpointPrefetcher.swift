import Glibc
import SQLite

/// Asks the kernel to load the parts of `log.db` that the next checkpoint will overwrite. It is only a hint.
///
/// The log's pages are smaller than the kernel's, so writing one that is not cached first reads its neighbours. New
/// entries reuse the pages of the oldest ones, which have left the cache after a reboot or when memory is short. A
/// checkpoint then waited for thousands of reads in turn, and delayed commits by 750 ms.
final class CheckpointPrefetcher {
    private let descriptor: Int32
    private let pageBytes: Int
    /// The end of the frames whose pages have been requested.
    private var requested: WALPosition?

    /// Neighbouring pages of this many frames share a request.
    private static let framesPerBatch = 256
    private static let cachePageBytes = 4096
    /// The kernel cuts a request to its read-ahead size, which is 128 KiB by default.
    private static let cachePagesPerRequest = 32

    /// Returns nil if the file cannot be opened.
    ///
    /// - Important: The result must outlive the connection that writes the file. Closing any descriptor of a file
    ///   releases all the locks that the process holds on it (sqlite.org/howtocorrupt.html#posix_close_bug).
    init?(_ path: String, pageBytes: Int) {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { return nil }
        self.descriptor = descriptor
        self.pageBytes = pageBytes
    }

    deinit { close(descriptor) }

    /// Requests the pages of the frames that were committed since the last batch. It does not wait for the disk.
    func advance(to end: WALPosition, of connection: Connection) {
        let first = requested.flatMap { $0.generation == end.generation ? $0.frames : nil } ?? 0
        guard end.frames - first >= Self.framesPerBatch else { return }
        requested = end
        let cachePages = connection.pages(ofFrames: first..<end.frames).map {
            (Int($0) - 1) * pageBytes / Self.cachePageBytes
        }
        var run = 0..<0
        for page in cachePages.sorted() where !run.contains(page) {
            if page == run.upperBound, run.count < Self.cachePagesPerRequest {
                run = run.lowerBound..<page + 1
            } else {
                request(run)
                run = page..<page + 1
            }
        }
        request(run)
    }

    private func request(_ cachePages: Range<Int>) {
        // A length of zero would mean the rest of the file.
        guard !cachePages.isEmpty else { return }
        let offset = cachePages.lowerBound * Self.cachePageBytes
        let bytes = cachePages.count * Self.cachePageBytes
        posix_fadvise(descriptor, off_t(offset), off_t(bytes), POSIX_FADV_WILLNEED)
    }
}
