import Auth
import Codec
import FoundationEssentials
import History
import InspectProto
import NIOCore
import ReplicaRuntime
import V3API

/// An authenticated request for one page of a query. It is parsed, run and encoded on an inspection thread.
struct InspectQuery: Sendable {
    let query: Inspect.Query
    let space: KeySpace
    let body: ByteBuffer
    let isSerializable: Bool
    let user: AuthName?
    let access: AuthStores
    let origin: Inspect.Origin
    var archiver = ArchiverStatus()

    private static let maxItems = 10_000
    private static let maxBytes = 4 << 20
    /// After this time a page ends at the next opportunity, so that other queries get their turn.
    private static let pageNanoseconds: Int64 = 1_000_000_000

    func run(_ files: Inspection) throws(Inspect.Failure) -> ByteBuffer {
        guard !files.isCancelled else { throw Inspect.Failure(.unavailable, "the query was cancelled") }
        let request = try Inspect.Request(parsing: body)
        // The usage is no snapshot anyway, and is needed most when the disk is full.
        guard !files.isStale || isSerializable || query == .usage else {
            throw Inspect.Failure(
                .unavailable,
                "this member cannot write its latest changes, probably because its disk is full; free some space, "
                    + "or query what it has written with --consistency s")
        }
        let visibility = KeyVisibility(request.keys(in: space), to: user, in: access)
        guard query == .status || query == .position || !visibility.isDenied else { throw .denied }
        let response: (any Encodable)?
        do throws(HistoryError) { response = try respond(to: request, visibility, files) } catch {
            throw Inspect.Failure(error)
        }
        if let failure = response as? Inspect.Failure { throw failure }
        guard let response else {
            throw Inspect.Failure(.invalid, "a parameter of the query is missing or out of range")
        }
        return ByteBuffer(bytes: Inspect.encode(response))
    }

    /// Returns nil for an invalid request, and a failure for one that reaches beyond the `HistoryHorizon`.
    private func respond(to request: Inspect.Request, _ visibility: KeyVisibility, _ files: Inspection)
        throws(HistoryError)
        -> (any Encodable)?
    {
        let keys = visibility.keysToScan
        let isVisible = visibility.filter
        var permissions: Inspect.Permissions? = isVisible.map { _ in Inspect.Permissions(visibility.readableRanges) }
        let filter: (([UInt8]) -> Bool)? = isVisible.map { isVisible in
            { key in
                if isVisible(key) { return true }
                if visibility.isHidden(key) { permissions?.omitsHidden = true }
                return false
            }
        }
        let limit = PageLimit(items: min(request.limit ?? .max, Self.maxItems), bytes: Self.maxBytes)
        let deadline = WallClock.monotonic + Self.pageNanoseconds
        let horizon: HistoryHorizon = try HistoryHorizon(for: user, in: space, access, files)
        switch query {
        case .status:
            let (windows, current, problems) = try files.status()
            var status: Inspect.Status = Inspect.Status(
                origin, isRecording: files.isRecording, current: current, windows: try horizon.confine(windows),
                problems: Array(problems.prefix(3)),
                archiver: archiver)
            if status.windows != windows { status.isConfined = true }
            if space == .v3 {
                status.isV3Unused = try files.isV3Unused()
                let first: PageLimit = PageLimit(items: 1, bytes: limit.bytes)
                status.hasV2Keys = try !files.keys(of: KeySelection(subtree: []), where: nil, limit: first).page.keys
                    .isEmpty
            }
            return status
        case .position:
            guard let moment = request.moment else { return nil }
            guard let position = try horizon.position(at: moment) else { return horizon.denial }
            return position
        case .changes:
            guard let after = request.after, let end = request.upTo, after <= end, request.skip ?? 0 >= 0 else {
                return nil
            }
            var start: ChangeCursor = ChangeCursor(after: after, skip: request.skip ?? 0)
            if try !horizon.allows(after) {
                guard request.skipsHidden == true else { return horizon.denial }
                start = ChangeCursor(after: min(end, try horizon.index()))
            }
            if let last = request.last, last > 0, start.skip == 0 {
                start = try files.start(
                    ofLast: last, of: keys, where: filter, matching: request.filter(in: space), after: start.after,
                    upTo: end
                ) {
                    WallClock.monotonic > deadline
                }
            }
            let (changes, next) = try files.changes(
                of: keys, where: filter, matching: request.filter(in: space),
                from: start, upTo: end, limit: limit
            ) { WallClock.monotonic > deadline }
            return Inspect.Changes(
                changes, after: next.after, skip: next.skip, permissions: permissions)
        case .differences:
            guard let after = request.after, let end = request.upTo, after <= end else { return nil }
            guard try horizon.allows(after) else { return horizon.denial }
            let page = try files.differences(of: keys, where: filter, after: after, upTo: end, limit: limit)
            if let directory = visibility.unreadableDirectory {
                let change = try files.differences(of: directory, where: nil, after: after, upTo: end, limit: limit)
                    .differences.first
                if change?.before?.expiration != nil { permissions?.omitsExpiry = true }
            }
            return Inspect.Differences(
                page, permissions: permissions)
        case .keys:
            let (page, position) = try files.keys(of: keys, where: filter, limit: limit)
            if let directory = visibility.unreadableDirectory,
                try files.keys(of: directory, where: nil, limit: limit).page.keys.first?.state?.expiration != nil
            {
                permissions?.omitsExpiry = true
            }
            return Inspect.Keys(
                page.keys, next: page.next, at: position, permissions: permissions)
        case .usage:
            let prefix = keys.subtree ?? Array(request.key ?? Data())
            guard prefix.count <= Self.maxPrefixBytes else { return nil }
            var usage = PrefixUsage(prefix: prefix, depth: request.depth ?? 1)
            var next: [UInt8]? = nil
            var count: Int = 0
            let cursor = request.cursor.map { visibility.withoutHiddenName(Array($0)) }
            // The page ends only at a visible key, because the client receives it as the cursor.
            try files.visitKeySizes(of: keys, after: cursor) { size in
                guard filter?(size.key) ?? true else { return true }
                usage.add(key: size.key, valueBytes: size.valueBytes, oldBytes: size.oldBytes)
                count += 1
                if count >= request.limit ?? .max || WallClock.monotonic > deadline { next = size.key }
                return next == nil
            }
            return Inspect.Usage(usage.report, next: next, permissions: permissions)
        }
    }

    /// Each group of the usage repeats the prefix.
    private static let maxPrefixBytes = 4096
}

extension Inspect.Request {
    /// An empty body has no parameters.
    init(parsing body: ByteBuffer) throws(Inspect.Failure) {
        guard body.readableBytes > 0 else {
            self.init()
            return
        }
        guard !JSONObjects.hasMoreTokens(body, than: Self.maxTokens),
            let request: Self = Inspect.decode(body.readableBytesView)
        else {
            throw Inspect.Failure(.invalid, "the body is not a JSON object with the parameters of a query")
        }
        self = request
    }
}

extension Inspect.Failure {
    static let overloaded = Inspect.Failure(.busy, "too many queries are in progress; try again")
}
