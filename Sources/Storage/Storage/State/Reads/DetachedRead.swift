import MVCC

/// The work and the memory that one `DetachedRead` may take. A larger read is made of `DetachedChunk`s.
package struct ReadLimits: Sendable {
    /// The buffered keys that the apply thread examines; takes about a millisecond.
    package var bufferedKeys = 5000
    /// The ranges of a transaction, and the parts of their counts.
    package var overlays = 512
    package var listedKeys = 5000
    /// The keys that are counted in one transaction of the file. A range of more keys is worth indexing.
    package var keysPerCountStep: Int64 = 1024
    package var countSteps = 40
    package var responseBytes = 16 << 20

    package init() {}
}

/// A range or a read-only transaction with all that it needs from the write buffers, so that any thread can run it at any later
/// time. Its result is that of the revision at which the apply thread made it.
package struct DetachedRead: Sendable {
    package enum Outcome: Sendable {
        case finished(Result<OperationResult, MVCCError>)
        /// A compaction has overtaken the read. Submit it again.
        case compacted
        /// Submit the read again after `StateMachine.index` has covered this range.
        case unindexed(KeyRange)
        case tooLarge
    }

    package let operation: Operation
    package let revisions: (current: Int64, compacted: Int64)
    package let skippedRevisions: Range<Int64>
    let limits: ReadLimits
    var overlays: [Overlay] = []
    var counts: [CountPlan] = []

    /// The oldest revision whose rows the read needs.
    package var oldestRevision: Int64 { overlays.reduce(revisions.current) { min($0, $1.revision) } }

    package func run(on file: RevisionReader) throws(StorageError) -> (outcome: Outcome, findings: ReadFindings) {
        let table = OverlaidTable(file, at: revisions.current, overlays, counts, limits)
        let store = MVCCStore(table: table, current: revisions.current, compacted: revisions.compacted, skipped: skippedRevisions)
        do {
            guard let result = try store.read(operation, maxBytes: limits.responseBytes) else { return (.tooLarge, .init()) }
            if case .range(let request) = operation, case .success(.range(let page)) = result {
                noteRemainder(after: page, of: request, in: table)
            }
            return (.finished(result), table.findings)
        } catch {
            switch error {
            case .storage(let error): throw error
            case .compacted: return (.compacted, ReadFindings())
            case .unindexed(let range): return (.unindexed(range), ReadFindings())
            case .tooLarge: return (.tooLarge, ReadFindings())
            }
        }
    }

    /// Notes the count of the page that the client will ask for next.
    private func noteRemainder(after page: RangeResult, of request: RangeRequest, in table: OverlaidTable) {
        let revision = request.revision > 0 ? request.revision : revisions.current
        guard page.hasMore, request.isPlainListing, let last = page.keyValues.last,
            let count = request.isContinuation ? table.knownCount(in: request.range, at: revision) : page.count
        else { return }
        // The successor of a key is that key plus a zero byte.
        table.findings.add(
            count: count - Int64(page.keyValues.count), of: KeyRange(last.key + [0], request.range.end), at: revision)
    }
}

/// One page of a `PagedSnapshot`, detached like a `DetachedRead`.
package struct DetachedChunk<Interruption: Error>: Sendable {
    let query: PagedSnapshot<Interruption>.Query
    let overlay: Overlay
    let limits: ReadLimits

    /// Returns nil if the revision has been compacted.
    package func run(on file: RevisionReader) throws(StorageError) -> PagedSnapshot<Interruption>.Page? {
        do throws(ReadInterruption) {
            switch query {
            case .states(let range, let limit, let withValues):
                var limits = limits
                limits.listedKeys = .max
                let table = OverlaidTable(file, at: overlay.revision, [overlay], [], limits)
                return .states(try table.states(in: range, at: nil, limit: limit, withValues: withValues))
            case .count(let range) where range.end == .single:
                return .count(
                    try OverlaidTable(file, at: overlay.revision, [overlay], [], limits).count(in: range, at: nil), next: nil)
            case .count(let range):
                let (part, rest) = overlay.clamp(range)
                var (count, next, steps): (Int64, [UInt8]?, Int) = (0, part.start, 0)
                while let start = next, steps <= limits.countSteps {
                    let step = try file.count(KeyRange(start, part.end), overlay, maxKeys: limits.keysPerCountStep)
                    (count, next, steps) = (count + step.count, step.next, steps + 1)
                }
                return .count(count, next: next ?? rest)
            }
        } catch {
            switch error {
            case .storage(let error): throw error
            case .compacted: return nil
            case .tooLarge, .unindexed: throw .failed("a chunk of a long read is not covered by its overlay")
            }
        }
    }
}

/// A history query of unsynced watchers, as far as its changes are flushed.
package struct DetachedHistory: Sendable {
    let request: BufferedMVCCTable.HistoryRequest

    package func run(on file: RevisionReader) throws(StorageError) -> HistoryChunk { try file.changes(request) }
}
