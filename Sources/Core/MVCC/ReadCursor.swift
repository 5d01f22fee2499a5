/// A range or a read-only transaction, read one `ReadPage` at a time, all at the revision of its first step. Each step
/// may use another view, on another thread. See docs/architecture/reads.md.
package final class ReadCursor {
    package let operation: Operation
    /// The address of the client, so that clients can take turns; empty for the member's own reads.
    package let client: [UInt8]
    /// Whether the next step is a client's request, which metrics count, rather than further work for one.
    package private(set) var isNewRequest: Bool
    /// Nil before the first step.
    package private(set) var revisions: ReadableRevisions?
    /// The oldest revision whose rows the read may need.
    package private(set) var oldestRevision: Int64 = 0
    /// Keeps the rows of `oldestRevision` for as long as it exists.
    package var pin: (any Sendable)?
    package var pageLimit = RangeLimit.page

    private var range: RangeCursor?
    private var comparison: (txn: Txn, cursor: CompareCursor)?
    /// The remaining operations of the open transactions, the innermost last.
    private var branches: [ArraySlice<Operation>] = []

    /// Up to this size, the keys at which a read continues count as part of its call.
    private static let smallPositionBytes = 2048

    /// - Precondition: No branch of `operation` contains a put or a deletion.
    package init(_ operation: Operation, client: [UInt8] = [], isNewRequest: Bool = false) {
        self.operation = operation
        self.client = client
        self.isNewRequest = isNewRequest
    }

    package var hasBegun: Bool { revisions != nil }

    /// Gives the read its revision, unless it has one.
    package func begin(at revisions: ReadableRevisions) {
        if hasBegun { return }
        oldestRevision = revisions.current
        self.revisions = revisions
        isNewRequest = false
        operation.visitRanges { _, request in
            guard let request, request.revision > 0, revisions.error(of: request) == nil else { return }
            oldestRevision = min(oldestRevision, request.revision)
        }
    }

    /// Takes the place of a step if the rows of `oldestRevision` are gone. The next step begins at a new revision.
    package func restart() -> ReadPage {
        revisions = nil
        pin = nil
        rewind()
        return ReadPage(pieces: [.restart])
    }

    /// Forgets the position, which is undefined after a step has thrown. The next step is the first one again.
    package func rewind() {
        range = nil
        comparison = nil
        branches = []
    }

    /// - Precondition: The read has begun, and has not ended.
    package func step<View: MVCCView>(_ view: View) throws(View.Failure) -> Result<ReadPage, MVCCError> {
        var page = ReadPage()
        var limit = pageLimit
        var isIdle: Bool { range == nil && comparison == nil && branches.isEmpty }
        if isIdle, let error = start(operation) { return .failure(error) }
        repeat {
            if let result = try range?.advance(view, &limit) {
                if range?.isFinished == true { range = nil }
                page.pieces.append(.range(result, isLast: range == nil))
                page.bytes += result.keyValues.bytes
            } else if let txn = comparison?.txn {
                guard let succeeded = try comparison?.cursor.advance(view, at: revisions?.current) else { break }
                comparison = nil
                branches.append((succeeded ? txn.success : txn.failure)[...])
                page.pieces.append(.beginTxn(succeeded: succeeded))
            } else if let next = branches[branches.count - 1].popFirst() {
                if let error = start(next) { return .failure(error) }
            } else {
                branches.removeLast()
                page.pieces.append(.endTxn)
            }
        } while !isIdle && !limit.isExhausted && !view.shouldYield
        let positionBytes = range?.positionBytes ?? comparison?.cursor.rest?.bytes ?? 0
        page.cursorBytes = (range?.candidateBytes ?? 0) + (positionBytes > Self.smallPositionBytes ? positionBytes : 0)
        page.isLast = isIdle
        if page.isLast { pin = nil }
        return .success(page)
    }

    /// An unreadable revision in a branch that is not taken is no error.
    private func start(_ operation: Operation) -> MVCCError? {
        switch operation {
        case .range(let request):
            if let error = revisions?.error(of: request) { return error }
            range = RangeCursor(request, at: revisions?.current)
        case .txn(let txn): comparison = (txn, CompareCursor(txn))
        // The API layer sends every operation that may write through the log.
        case .put, .delete: preconditionFailure("read-only operation contains a write")
        }
        return nil
    }
}

/// The revisions of an `MVCCStore` at one moment.
package struct ReadableRevisions: Sendable {
    package let current: Int64
    package let compacted: Int64
    package let skipped: Range<Int64>

    package init(current: Int64, compacted: Int64, skipped: Range<Int64> = 0..<0) {
        self.current = current
        self.compacted = compacted
        self.skipped = skipped
    }

    func error(of request: RangeRequest) -> MVCCError? {
        if request.revision <= 0 { return nil }
        if request.revision > current { return .futureRevision }
        return request.revision < compacted || skipped.contains(request.revision) ? .compacted : nil
    }
}

/// The result of one step of a `ReadCursor`. Sizes are those of `KeyValue.bytes`.
package struct ReadPage: Sendable {
    /// A part of the response, in its order.
    package enum Piece: Sendable {
        case beginTxn(succeeded: Bool)
        case endTxn
        /// The next keys of a range. Only its last piece has `count` and `hasMore`.
        case range(RangeResult, isLast: Bool)
        /// All earlier pieces are void.
        case restart
    }

    package fileprivate(set) var pieces: [Piece] = []
    package fileprivate(set) var isLast = false
    package fileprivate(set) var bytes = 0
    /// The memory that the cursor holds for sorting, or for a position at very long keys.
    package fileprivate(set) var cursorBytes = 0
}

/// Joins the pages of a read.
package struct ResultAssembler: Sendable {
    private var transactions: [(succeeded: Bool, results: [OperationResult])] = []
    private var keyValues = KeyValueList()

    package init() {}

    /// - Returns: The result after the last page.
    package mutating func add(_ page: ReadPage) -> OperationResult? {
        for piece in page.pieces {
            guard let result = add(piece) else { continue }
            if transactions.isEmpty { return result }
            transactions[transactions.count - 1].results.append(result)
        }
        return nil
    }

    /// - Returns: The result of the operation that ends with `piece`.
    private mutating func add(_ piece: ReadPage.Piece) -> OperationResult? {
        switch piece {
        case .restart: self = ResultAssembler()
        case .beginTxn(let succeeded): transactions.append((succeeded, []))
        case .endTxn: return transactions.popLast().map { .txn(succeeded: $0.succeeded, $0.results) }
        case .range(let result, isLast: false): keyValues.append(contentsOf: result.keyValues)
        case .range(var result, isLast: true):
            keyValues.append(contentsOf: result.keyValues)
            result.keyValues = keyValues
            keyValues = KeyValueList()
            return .range(result)
        }
        return nil
    }
}
