import Glibc
import Synchronization

/// A `ListingComparison` at the flushed revision, whose pages arrive while the recorder watches. Confined to one thread.
final class BackgroundComparison {
    private final class Response: Sendable {
        let page = Mutex<Result<EtcdSource.Page?, any Error>?>(nil)
    }

    private let source: EtcdSource
    private let revision: Int64
    private let isStopping: () -> Bool
    private let response = Response()
    private var comparison: ListingComparison
    private var task: Task<Void, Never>?

    init(of store: RecordingStore, with source: EtcdSource, isStopping: @escaping () -> Bool) throws {
        (self.source, self.isStopping, revision, comparison) = (source, isStopping, store.revision, try ListingComparison(store))
        request(EtcdSource.Cursor(revision: revision))
    }

    deinit { task?.cancel() }

    /// Compares the next page, if it has arrived. Returns true if that was the last, and all keys are equal.
    /// No call may follow that, or an error.
    func advance() throws -> Bool {
        guard let result = response.page.withLock({ $0.take() }) else { return false }
        guard let page = try result.get() else { throw RecorderError.unconfirmed(after: revision) }
        if let next = page.next { request(next) }
        for state in page.keys { try comparison.add(state) }
        guard page.next == nil ? comparison.isEqual : !comparison.isContradicted else {
            throw RecorderError.unconfirmed(after: revision)
        }
        return page.next == nil
    }

    func finish() throws {
        while try !advance() {
            if isStopping() { throw CancellationError() }
            usleep(5000)
        }
    }

    private func request(_ cursor: EtcdSource.Cursor) {
        task = Task.detached { [source, response] in
            let result: Result<EtcdSource.Page?, any Error>
            do { result = .success(try await source.readPage(at: cursor)) } catch { result = .failure(error) }
            response.page.withLock { $0 = result }
        }
    }
}
