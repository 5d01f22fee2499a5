import Ctl
import EtcdProto
import FoundationEssentials
import History
import MVCC

/// The v3 keys of a cluster at a revision that is not compacted. Only the v3 API is used, so it may be etcd.
final class RangeListing: KeyListing {
    /// What a request needs. It is a value, so that the next page can be fetched while the caller writes the last.
    private struct Pager: Sendable {
        /// etcd counts the rest of the range for each page, so small pages would take quadratic time.
        private static let pageBytes: Int = 12 << 20
        /// The memory that a key takes besides its bytes.
        private static let overheadBytes: Int = 160

        let connection: InspectClient
        /// Gives up a response that far exceeds `pageBytes`. The API limits a page only by its number of keys.
        let bounded: V3.Client
        let keys: KeySelection
        var revision: Int64
        var limit: Int = 16
        var count: Int64 = 0
        /// The number of keys ahead among which large values have shown up. The limit does not grow until they are read.
        var suspects: Int = 0

        init(_ keys: KeySelection, at revision: Int64, on connection: InspectClient) {
            self.connection = connection
            self.keys = keys
            self.revision = revision
            bounded = connection.v3.accepting(maxMessageBytes: 2 * Self.pageBytes)
        }

        mutating func read(from start: [UInt8]) async throws -> ListingPage {
            var request: Etcdserverpb_RangeRequest = TargetCluster.request(for: keys.resuming(at: start), limit: limit)
            request.revision = revision
            request.serializable = connection.isSerializable
            let response: Etcdserverpb_RangeResponse
            do {
                let client: V3.Client = limit > 1 ? bounded : connection.v3
                response = try await client.call(.range, request, timeout: connection.queryTimeout)
            } catch let error as V3.CallError where limit > 1 && error.mayBeOversize {
                suspects = limit
                limit = max(1, limit / 64)
                return try await read(from: start)
            }
            if revision == 0 { revision = response.header.revision }
            count = max(count, response.count)
            let page: ListingPage = try TargetCluster.page(response, of: keys.resuming(at: start))
            let bytes: Int = page.found.reduce(1) { $0 + $1.key.count + $1.state.value.count + Self.overheadBytes }
            suspects = max(0, suspects - page.found.count)
            limit = max(1, min(suspects > 0 ? limit : 16 * limit, limit * Self.pageBytes / bytes))
            return page
        }
    }

    private var pager: Pager
    private var ahead: (start: [UInt8], task: Task<(ListingPage, Pager), any Error>)?

    var keys: KeySelection { pager.keys }
    var revision: Int64 { pager.revision }
    var estimatedCount: UInt64? { UInt64(clamping: pager.count) }

    /// - Parameter revision: 0 for the present.
    init(_ keys: KeySelection, at revision: Int64, on connection: InspectClient) async throws {
        pager = Pager(keys, at: revision, on: connection)
        // The first response tells the revision, or that it is compacted.
        let first: Task<(ListingPage, Pager), any Error> = fetch(from: keys.range.start)
        pager = try await first.value.1
        ahead = (keys.range.start, first)
    }

    deinit { ahead?.task.cancel() }

    func page(from start: [UInt8]) async throws -> ListingPage {
        if ahead?.start != start { ahead.take()?.task.cancel() }
        let page: ListingPage
        do {
            (page, pager) = try await (ahead.take()?.task ?? fetch(from: start)).value
        } catch V3.CallError.rejected(_, TargetCluster.compactedMessage) {
            throw CommandError(
                v3: "revision \(revision) was compacted while it was being read; try again, or read a backup")
        }
        ahead = page.next.map { ($0, fetch(from: $0)) }
        return page
    }

    private func fetch(from start: [UInt8]) -> Task<(ListingPage, Pager), any Error> {
        Task { [pager] in
            var pager: Pager = pager
            return (try await pager.read(from: start), pager)
        }
    }
}

extension V3.CallError {
    /// Whether a smaller response may help. Code 8 is gRPC's `ResourceExhausted`.
    fileprivate var mayBeOversize: Bool {
        switch self {
        case .invalidResponse, .rejected(8, _): true
        case .rejected, .deadlineExceeded, .unreachable, .connectionLost: false
        }
    }
}
