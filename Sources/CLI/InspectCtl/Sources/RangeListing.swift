import Ctl
import EtcdProto
import FoundationEssentials
import History
import MVCC

/// The v3 keys of a cluster at a revision that is not compacted. Only the v3 API is used, so it may be etcd.
final class RangeListing: KeyListing {
    /// What a request needs. It is a value, so that the next page can be fetched while the caller writes the last.
    private struct Pager: Sendable {
        private static let pageBytes: Int = 12 << 20
        /// The memory that a key takes besides its bytes.
        private static let overheadBytes: Int = 160

        let connection: InspectClient
        let keys: KeySelection
        var revision: Int64
        var count: Int64 = 0
        /// Nil until the first page has fixed the revision.
        private var canStream: Bool?
        private var limit: Int = 16
        /// etcd counts the rest of the range for each page, which would take quadratic time. So a request covers only the
        /// keys that share this many bytes with its first.
        private var sharedBytes: Int = 0

        init(_ keys: KeySelection, at revision: Int64, on connection: InspectClient) {
            self.connection = connection
            self.keys = keys
            self.revision = revision
        }

        mutating func read(from start: [UInt8]) async throws -> ListingPage {
            do {
                if canStream == true { return try await stream(keys.resuming(at: start)) }
            } catch V3.CallError.rejected(V3.CallError.unimplemented, _) { canStream = false }
            do { return try await range(keys.resuming(at: start)) } catch let error as V3.CallError
                where limit > 1 && error.isOversize
            {
                limit /= 2
                return try await read(from: start)
            }
        }

        private func request(for keys: KeySelection, limit: Int) -> Etcdserverpb_RangeRequest {
            var request: Etcdserverpb_RangeRequest = TargetCluster.request(for: keys, limit: limit)
            request.revision = revision
            request.serializable = connection.isSerializable
            return request
        }

        private static func bytes(of found: [ListedKey]) -> Int {
            found.reduce(0) { $0 + $1.key.count + $1.state.value.count + overheadBytes }
        }

        /// The server sizes the messages by their bytes. A stream ends with its page, so it never waits for a slow reader.
        private func stream(_ rest: KeySelection) async throws -> ListingPage {
            var found: [ListedKey] = []
            var bytes: Int = 0
            do {
                try await connection.v3.stream(
                    .rangeStream, [request(for: rest, limit: 0)], timeout: connection.queryTimeout
                ) {
                    let part: [ListedKey] = try TargetCluster.page($0.rangeResponse, of: rest).found
                    found += part
                    bytes += Self.bytes(of: part)
                    return bytes < Self.pageBytes
                }
                if bytes < Self.pageBytes { return (found, nil) }
            } catch let error as V3.CallError where error.isTransient && !found.isEmpty {}
            return (found, found.last.map { $0.key + [0] })
        }

        private mutating func range(_ rest: KeySelection) async throws -> ListingPage {
            let window: KeyRange = KeySelection(.v3, prefix: Array(rest.range.start.prefix(sharedBytes))).range
            let asked: KeySelection =
                sharedBytes == 0 ? rest : KeySelection(.v3, rest.range.intersection(window) ?? rest.range)
            let response: Etcdserverpb_RangeResponse = try await connection.v3.call(
                .range, request(for: asked, limit: limit), timeout: connection.queryTimeout)
            if revision == 0 { revision = response.header.revision }
            canStream = canStream ?? true
            count = max(count, response.count)
            var page: ListingPage = try TargetCluster.page(response, of: asked)
            if page.next == nil, asked.range.end != rest.range.end {
                page.next = asked.range.rangeEnd
                // An empty window costs little, but one that is too wide has all of its keys counted.
                sharedBytes -= 1
            } else if response.count > 16 * TargetCluster.maxKeysPerRead, let first = page.found.first,
                let last = page.found.last
            {
                sharedBytes = zip(first.key, last.key).prefix { $0 == $1 }.count
            }
            guard !page.found.isEmpty else { return page }
            let fitting: Int = page.found.count * Self.pageBytes / Self.bytes(of: page.found)
            limit = max(1, min(4 * limit, fitting, TargetCluster.maxKeysPerRead))
            return page
        }
    }

    private var pager: Pager
    /// The page that comes next; nil after the last.
    private var ahead: Task<(ListingPage, Pager), any Error>?

    var keys: KeySelection { pager.keys }
    var revision: Int64 { pager.revision }
    var estimatedCount: UInt64? { UInt64(clamping: pager.count) }

    /// - Parameter revision: 0 for the present.
    init(_ keys: KeySelection, at revision: Int64, on connection: InspectClient) async throws {
        pager = Pager(keys, at: revision, on: connection)
        // The first response tells the revision, or that it is compacted.
        ahead = fetch(from: keys.range.start)
        pager = try await ahead?.value.1 ?? pager
    }

    deinit { ahead?.cancel() }

    func nextPage() async throws -> ListingPage? {
        guard let task = ahead.take() else { return nil }
        let page: ListingPage
        do {
            (page, pager) = try await task.value
        } catch V3.CallError.rejected(_, TargetCluster.compactedMessage) {
            throw CommandError(
                v3: "revision \(revision) was compacted while it was being read; try again, or read a backup")
        }
        ahead = page.next.map(fetch)
        return page
    }

    private func fetch(from start: [UInt8]) -> Task<(ListingPage, Pager), any Error> {
        Task { [pager] in
            var pager: Pager = pager
            return (try await pager.read(from: start), pager)
        }
    }
}
