import Glibc
import NIOConcurrencyHelpers
import Raft

/// A `ListingComparison` whose pages arrive while the recorder watches. Confined to one thread.
///
/// It compares at the last recorded revision. If that is unconfirmed, it then compares at the confirmed one too.
final class BackgroundComparison {
    private let source: EtcdSource
    private unowned let store: RecordingStore
    /// The last entry that is not known to come from this cluster.
    private var kept: Index
    private var hasMatched = false
    private var isComplete = false
    private let isStopping: () -> Bool
    private let response = NIOLockedValueBox<Result<EtcdSource.Page?, any Error>?>(nil)
    private var comparison: ListingComparison
    private var task: Task<Void, Never>?

    init(of store: RecordingStore, with source: EtcdSource, isStopping: @escaping () -> Bool) throws {
        self.source = source
        self.store = store
        self.isStopping = isStopping
        kept = store.index
        comparison = try ListingComparison(store, at: store.revision)
        request(EtcdSource.Cursor(revision: comparison.revision))
    }

    deinit { task?.cancel() }

    /// Compares the next page, if it has arrived. Returns whether all keys have proved equal. No call may follow an
    /// error.
    func advance() throws -> Bool {
        if !isComplete { isComplete = try comparePage() }
        return isComplete
    }

    private func comparePage() throws -> Bool {
        guard let result = response.withLockedValue({ $0.take() }) else { return false }
        guard let page = try result.get() else {
            if hasMatched { return true }
            try store.writeLog()
            guard store.loggedRevision > comparison.revision else {
                throw RecorderError.interrupted("revision \(comparison.revision) was compacted during its comparison")
            }
            try restart(at: store.loggedRevision)
            return false
        }
        if let next = page.next { request(next) }
        for state in page.keys { try comparison.add(state) }
        guard page.next == nil ? comparison.isEqual : !comparison.isContradicted else {
            throw RecorderError.contradicted(at: comparison.revision, keeping: kept)
        }
        guard page.next == nil else { return false }
        if comparison.revision == store.committedRevision { return true }
        hasMatched = true
        kept = store.committedIndex
        try restart(at: store.committedRevision)
        return false
    }

    func finish() throws {
        while try !advance() {
            if isStopping() { throw CancellationError() }
            usleep(5000)
        }
    }

    private func restart(at revision: Int64) throws {
        comparison = try ListingComparison(store, at: revision)
        request(EtcdSource.Cursor(revision: revision))
    }

    private func request(_ cursor: EtcdSource.Cursor) {
        task = Task.detached { [source, response] in
            let result: Result<EtcdSource.Page?, any Error>
            do { result = .success(try await source.readPage(at: cursor)) } catch { result = .failure(error) }
            response.withLockedValue { $0 = result }
        }
    }
}
