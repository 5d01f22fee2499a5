import Ctl
import DequeModule
import FoundationEssentials
import History
import InspectProto
import MVCC
import OperatorText

/// Reads the history of one key store from a live cluster.
///
/// Each member records its own history, and has a gap where it was caught up by a snapshot. The client therefore turns
/// to the other members when the first one lacks a range, and joins their windows.
///
/// Its methods throw `HistoryError` or `CommandError`.
package final class HistoryClient: HistorySource {
    package struct Member: Sendable {
        let endpoint: V3.Endpoint
        package let status: Inspect.Status

        var windows: [RetainedWindow] { status.windows }
    }

    package let traits: SourceTraits = SourceTraits()
    package let space: KeySpace
    /// Its v3 client is logged in if `space` is v3.
    package let connection: InspectClient
    /// The state at `init` or at the last `refresh`. It includes every write that was acknowledged before.
    package private(set) var now = HistoryPosition(index: 0, time: 0, revision: 0, keysIndex: 0)
    /// Whether a selection so far included keys that the user may not read, and whose changes were left out.
    package var isFiltered: Bool { permissionCheck.isFiltered }
    package private(set) var permissionCheck: PermissionCheck = PermissionCheck()
    /// The members that have answered.
    package private(set) var members: [Member] = []
    /// The reasons why other members have not.
    package private(set) var problems: [String] = []
    /// The endpoints that have not been asked yet.
    private var candidates: [V3.Endpoint] = []
    private let console: Console
    /// Whether the next page of changes is the first of a listing that names no start.
    private var skipsHidden: Bool = false
    private var hasNotedHorizon: Bool = false
    /// The nanoseconds by which the cluster's time of day is at most ahead of this host's; 0 unless they certainly
    /// differ.
    private var clockDifference: Int128 = 0
    private var ttlReading = (time: Int64(0), at: ContinuousClock.now)

    private static let maxClockDifference: Int128 = 5_000_000_000
    private static var systemTime: Int128 { Int128(Date().timeIntervalSince1970 * 1e9) }

    package var omitsHidden: Bool { permissionCheck.omitsHidden }
    package var clusterID: UInt64 { members.first?.status.origin.cluster ?? 0 }
    package var ttlNow: Int64 {
        Int64(clamping: Int128(ttlReading.time) + Int128((ContinuousClock.now - ttlReading.at) / .nanoseconds(1)))
    }

    package init(_ connection: InspectClient, space: KeySpace, console: Console) async throws {
        self.connection = connection
        self.space = space
        self.console = console
        try await refresh()
    }

    // MARK: Members and their windows

    /// Advances `now` to the present.
    package func refresh() async throws {
        let sentAt = Self.systemTime
        let (status, endpoint): (Inspect.Status, _) = try await connection.callAny(statusPath)
        let time = Int128(status.origin.time)
        let certainDifference = time - min(max(time, sentAt), Self.systemTime)
        clockDifference = abs(certainDifference) > Self.maxClockDifference ? time - sentAt : 0
        ttlReading = (status.origin.ttlTime, .now)
        members = []
        problems = []
        now = status.current
        candidates = connection.otherEndpoints(than: endpoint, status.origin)
        add(Member(endpoint: endpoint, status: status))
    }

    private var statusPath: String { Inspect.Query.status.path(in: space) }

    /// Asks all remaining members for their windows. Returns false if there were none.
    @discardableResult
    package func askAllMembers(timeout: Duration? = nil) async -> Bool {
        let endpoints = candidates
        candidates = []
        let results: [Result<Inspect.Status, _>] = await connection.callAll(
            statusPath, Inspect.Request(), at: endpoints, timeout: timeout)
        for (endpoint, result) in zip(endpoints, results) {
            switch result {
            case .success(let status): add(Member(endpoint: endpoint, status: status))
            case .failure(let failure): problems.append(failure.message)
            }
        }
        return !endpoints.isEmpty
    }

    private func add(_ member: Member) {
        let name = member.endpoint.text
        let origin = member.status.origin
        guard origin.cluster == members.first?.status.origin.cluster ?? origin.cluster else {
            return problems.append("\(name) belongs to another cluster")
        }
        guard !members.contains(where: { $0.status.origin.member == origin.member }) else { return }
        members.append(member)
        problems += member.status.problems.map { "\(name): \($0)" }
    }

    /// The joined windows of the members that have answered, up to `now`.
    package var windows: [RetainedWindow] {
        var joined: [RetainedWindow] = []
        for var window in members.flatMap(\.windows).sorted(by: { $0.start.index < $1.start.index })
        where window.start.index <= now.index {
            if window.end.index > now.index { window.end = now }
            if let last = joined.last, window.start.index <= last.end.index {
                if window.end.index > last.end.index { joined[joined.count - 1].end = window.end }
            } else {
                joined.append(window)
            }
        }
        return joined
    }

    package func allWindows() async -> [RetainedWindow] {
        await askAllMembers()
        return windows
    }

    /// The error for a range that no member has. Prints why some members could not be asked.
    package func notRetained() -> any Error {
        printProblems()
        guard members.isEmpty || members.contains(where: \.status.isRecording) else {
            return CommandError(
                v3:
                    "the history is turned off; start the members with a --history-retention and --history-max-bytes above 0"
            )
        }
        return HistoryError.notRetained(windows)
    }

    package func requireUsableHistory(hasFoundChanges: Bool) throws {
        guard !windows.isEmpty, members.allSatisfy(\.status.problems.isEmpty) else { throw notRetained() }
    }

    package func note(_ text: String) { console.errorLine("note: " + text) }

    package func listFromEarliest() {
        skipsHidden = true
        guard !hasNotedHorizon, members.contains(where: { $0.status.isConfined == true }) else { return }
        hasNotedHorizon = true
        note("this user may not see the earlier history; a user who has the role root may")
    }

    package func printProblems() {
        for problem in problems { console.errorLine("Warning: " + SafeText.printable(problem)) }
        problems = []
    }

    /// Throws unless the members together have every change after `start` and up to `end`.
    package func require(after start: UInt64, upTo end: UInt64) async throws {
        guard max(start, end) <= now.index else { throw HistoryError.notYet(now) }
        while !windows.contains(where: { $0.contains(start) && $0.contains(end) }) {
            guard await askAllMembers() else { throw notRetained() }
        }
    }

    /// The member whose history reaches furthest from `start`, and the index up to which to ask it.
    private func source(after start: UInt64, upTo end: UInt64) async throws -> (member: Member, end: UInt64) {
        try await require(after: start, upTo: end)
        let reaches = members.map { ($0, min(end, $0.windows.last { $0.contains(start) }?.end.index ?? 0)) }
        guard let best = reaches.max(by: { $0.1 < $1.1 }), best.1 > start else { throw notRetained() }
        return best
    }

    /// Returns nil if the member has failed. It is then no longer used.
    private func call<Response: Decodable>(_ query: Inspect.Query, _ request: Inspect.Request, at member: Member)
        async throws
        -> Response?
    {
        do throws(Inspect.Failure) {
            return try await connection.call(query.path(in: space), request, at: member.endpoint)
        } catch {
            try note(error)
            await askAllMembers()
            members.removeAll { $0.endpoint == member.endpoint }
            guard members.isEmpty else { return nil }
            if let windows = error.windows { throw HistoryError.notRetained(windows) }
            throw CommandError(v3: problems.joined(separator: "\n"))
        }
    }

    /// Throws if no other member would answer either.
    private func note(_ failure: Inspect.Failure) throws(CommandError) {
        guard failure.reason != .denied, failure.reason != .invalid else { throw CommandError(v3: failure.message) }
        problems.append(failure.message)
    }

    // MARK: Queries

    package func position(at moment: Moment) async throws -> HistoryPosition {
        guard case .time(let time) = moment, moment != .latest, clockDifference != 0 else {
            return try await recordedPosition(at: moment)
        }
        // Nothing tells which of the two clocks is right, so the time must mean the same on both.
        let recorded = try? await recordedPosition(at: moment)
        let corrected = try? await recordedPosition(at: .time(Int64(clamping: Int128(time) + clockDifference)))
        guard recorded != corrected else { return try await recordedPosition(at: moment) }
        throw HistoryError.unclearTime(
            UnclearTime(.clocksDiffer, choices: [recorded, corrected].compactMap { $0?.index }.sorted()))
    }

    /// Whether `moment` is a time that neither this host's clock nor the cluster's has reached.
    package func isInFuture(_ moment: Moment) -> Bool {
        guard case .time(let time) = moment, moment != .latest else { return false }
        return Int128(time) > Self.systemTime + max(clockDifference, 0) + Self.maxClockDifference
    }

    private func recordedPosition(at moment: Moment) async throws -> HistoryPosition {
        var asked = 0
        while true {
            if asked == members.count { await askAllMembers() }
            guard asked < members.count else { throw notRetained() }
            let member = members[asked]
            asked += 1
            do throws(Inspect.Failure) {
                let found: HistoryPosition = try await connection.call(
                    Inspect.Query.position.path(in: space), Inspect.Request(moment), at: member.endpoint)
                if found.index <= now.index { return found }
                if case .time = moment { return now }
            } catch {
                if let unclear = error.unclearTime { throw HistoryError.unclearTime(unclear) }
                if error.reason != .notRetained, error.reason != .notYet { try note(error) }
                guard error.reason == .notYet, asked == 1 else { continue }
            }
            throw HistoryError.notYet(now)
        }
    }

    package func visitChanges(
        of keys: KeySelection, matching filter: ChangeFilter, after start: UInt64, upTo end: UInt64, pageSize: Int?,
        _ body: (KeyChange) -> Bool
    ) async throws {
        var request = Inspect.Request(keys)
        request.limit = pageSize
        try await visitChanges(of: keys, matching: filter, after: start, upTo: end, request, body)
    }

    package func lastChanges(
        _ count: Int, of keys: KeySelection, matching filter: ChangeFilter, after start: UInt64, upTo end: UInt64
    )
        async throws -> [KeyChange]
    {
        var request = Inspect.Request(keys)
        request.last = count
        var found: Deque<KeyChange> = []
        try await visitChanges(of: keys, matching: filter, after: start, upTo: end, request) {
            if found.count == count { found.removeFirst() }
            found.append($0)
            return true
        }
        return Array(found)
    }

    private func visitChanges(
        of keys: KeySelection, matching filter: ChangeFilter, after start: UInt64, upTo end: UInt64,
        _ request: Inspect.Request,
        _ body: (KeyChange) -> Bool
    ) async throws {
        try await require(after: start, upTo: end)
        var request = request
        request.setFilter(filter, in: space)
        var after = start
        var skip = 0
        while after < end {
            let (member, upTo) = try await source(after: after, upTo: end)
            while after < upTo {
                request.after = after
                request.skip = skip
                request.upTo = upTo
                request.skipsHidden = skipsHidden
                guard let page: Inspect.Changes = try await call(.changes, request, at: member) else {
                    // Members may order the nodes of a removed directory differently, so no other can continue among them.
                    guard skip == 0 || space == .v3 else { throw CommandError(v3: problems.joined(separator: "\n")) }
                    break
                }
                guard (page.after, page.skip) > (after, skip) else { throw member.endpoint.noProgress }
                skipsHidden = false
                request.last = nil
                try permissionCheck.notePage(of: keys, page.permissions)
                after = page.after
                skip = page.skip
                reportProgress(at: after, after: start, upTo: end)
                guard let changes = page.keyChanges(in: space) else { throw member.endpoint.malformedPage }
                guard changes.filter(filter.includes).allSatisfy(body) else { return }
            }
        }
    }

    package func differences(of keys: KeySelection, after start: UInt64, upTo end: UInt64, pageSize: Int? = nil)
        async throws
        -> DifferencePage
    {
        try await require(after: start, upTo: end)
        var request = Inspect.Request(keys)
        request.limit = pageSize
        var page = DifferencePage()
        var after = start
        while after < end {
            let (member, upTo) = try await source(after: after, upTo: end)
            request.after = after
            request.upTo = upTo
            guard let response: Inspect.Differences = try await call(.differences, request, at: member) else {
                continue
            }
            guard let later = response.page(in: space) else { throw member.endpoint.malformedPage }
            if let next = later.next, next.compareBytes(to: keys.range.start) <= 0 {
                throw member.endpoint.noProgress
            }
            try permissionCheck.notePage(of: keys, response.permissions)
            page = page.followed(by: later)
            after = upTo
        }
        return page
    }

    package func visitDifferences(
        of keys: KeySelection, after start: UInt64, upTo end: UInt64, pageSize: Int?,
        _ body: ([KeyDifference]) async throws -> Bool
    ) async throws {
        try await keys.visitPages { rest in
            let page: DifferencePage = try await differences(of: rest, after: start, upTo: end, pageSize: pageSize)
            return try await body(page.differences) ? page.next : nil
        }
    }

    package func listing(of keys: KeySelection, at index: UInt64) async throws -> any KeyListing {
        let cluster: TargetCluster = TargetCluster(connection)
        let now: HistoryPosition = now
        let past: HistoryPosition = index == now.index ? now : try await position(at: .index(index))
        if let listing = try await cluster.listing(of: keys, unlessCompacted: past.revision) { return listing }
        try await require(after: index, upTo: now.index)
        let present: RangeListing = try await RangeListing(keys, at: now.revision, on: connection)
        let listing: RewoundListing = RewoundListing(keys, at: past, in: self) { _ in
            (try await present.nextPage() ?? ([], nil), now)
        }
        listing.estimatedCount = present.estimatedCount
        return listing
    }

    package func requireUnfiltered(_ keys: KeySelection) async throws {
        guard isFiltered else { return }
        // In v2, the history of every user but root is filtered, for the hidden keys.
        guard space == .v2 else {
            throw CommandError(v3: "you may not read all keys with this prefix; name one that you may read")
        }
        try await V2Nodes(connection, console: console).requirePermission(
            forSubtree: keys.range.start, in: permissionCheck)
    }
}

extension V3.Endpoint {
    var malformedPage: CommandError { CommandError(v3: "\(text) returned a malformed page; use another endpoint") }
    var noProgress: CommandError {
        CommandError(v3: "\(text) returned a page that makes no progress; use another endpoint")
    }
}

extension DifferencePage {
    /// Joins the pages of two adjacent ranges of indexes. The result ends where the shorter page does.
    func followed(by later: DifferencePage) -> DifferencePage {
        let next = [next, later.next].compactMap { $0 }.min { $0.compareBytes(to: $1) < 0 }
        var byKey = Dictionary(differences.map { ($0.key, $0) }) { first, _ in first }
        for difference in later.differences { byKey[difference.key, default: difference].last = difference.last }
        let complete = byKey.values.filter { difference in next.map { difference.key.compareBytes(to: $0) < 0 } ?? true
        }
        return DifferencePage(differences: complete.sorted { $0.key.compareBytes(to: $1.key) < 0 }, next: next)
    }
}
