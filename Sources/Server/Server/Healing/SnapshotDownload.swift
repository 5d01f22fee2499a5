import ClientAPI
import Glibc
import HTTPTransport
import StorageFiles
import Synchronization

/// One request to a peer's `HealingSnapshotEndpoint`.
final class SnapshotDownload: Sendable {
    /// A response without a snapshot.
    struct Rejection: Error, CustomStringConvertible {
        let status: Int
        let reason: String

        var isBusy: Bool { status == Int(HealingSnapshotEndpoint.busy.code) }
        var isNotLeader: Bool { status == Int(HealingSnapshotEndpoint.notLeader.code) }
        /// The peer is not an etclite member, or does not count this member as one of its cluster.
        var isFinal: Bool { status == 404 || status == 403 }
        var description: String {
            reason.isEmpty ? "status \(status)" : reason
        }
    }

    private let url: String
    private let client: PeerClient
    private let bytesReceived = Atomic<Int>(0)

    private static let probeSeconds = 3
    /// The peer sends nothing while it copies its state.
    private static let maxSilentSeconds = 1800

    init(from url: String, client: PeerClient) {
        self.url = url
        self.client = client
    }

    /// Writes the snapshot, unverified, to a new file.
    func run(as identity: Identity, isLeaderOnly: Bool, to path: String) async throws {
        try await watchingPeer { try await self.download(identity, isLeaderOnly, path) }
    }

    private func watchingPeer(_ body: @escaping @Sendable () async throws -> Void) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await body() }
            group.addTask { try await self.failWhenPeerHangs() }
            defer { group.cancelAll() }
            try await group.next()
        }
    }

    /// Tells the peer that its snapshot has failed the verification.
    func reportCorruption(as identity: Identity) async throws {
        var request = try makeRequest(identity)
        request.headers.append(HealingSnapshotEndpoint.corruptionField, "true")
        try await watchingPeer { [request] in try await self.client.http.withResponse(to: request) { _, _ in } }
    }

    private func makeRequest(_ identity: Identity) throws -> HTTPClientRequest {
        var request = HTTPClientRequest(
            method: "GET", url: try HTTPURL(parsing: url).with(target: HealingSnapshotEndpoint.path),
            deadlines: HTTPClientDeadlines(connect: .seconds(client.timeoutSeconds)))
        request.headers.append(
            HealingSnapshotEndpoint.callerField,
            HealingSnapshotEndpoint.caller(identity.cluster.value, identity.member.value))
        return request
    }

    private func download(_ identity: Identity, _ isLeaderOnly: Bool, _ path: String) async throws {
        var request = try makeRequest(identity)
        if isLeaderOnly { request.headers.append(HealingSnapshotEndpoint.leaderField, "true") }
        try await client.http.withResponse(to: request) { head, body in
            guard head.status == 200, let size = head.headers["Content-Length"].flatMap({ Int($0) }) else {
                var chunks = body.makeAsyncIterator()
                let reason = (try? await chunks.next()) ?? []
                throw Rejection(status: head.status, reason: String(decoding: reason.prefix(300), as: UTF8.self))
            }
            let directory = FileOperations.directoryOf(path)
            if let free = FileOperations.freeBytes(directory), size > free - SpaceBudget.headroomBytes {
                throw StorageError.diskFull("the snapshot needs \(size >> 20) MiB in \(directory)")
            }
            let file = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
            guard file >= 0 else {
                throw StorageError.failed("cannot create \(path): \(FileOperations.errorText(errno))")
            }
            defer { close(file) }
            for try await chunk in body {
                try FileOperations.writeAll(chunk[...], to: file, name: path)
                bytesReceived.add(chunk.count, ordering: .relaxed)
            }
        }
    }

    /// A fixed deadline would be too short for a large store, or too long for a frozen peer.
    private func failWhenPeerHangs() async throws {
        var before = 0
        var silentSeconds = 0
        while silentSeconds < Self.maxSilentSeconds {
            try await Task.sleep(for: .seconds(Self.probeSeconds))
            let now = bytesReceived.load(ordering: .relaxed)
            silentSeconds = now == before ? silentSeconds + Self.probeSeconds : 0
            before = now
            if silentSeconds > 0 { _ = try await client.get("/version", at: url) }
        }
        throw StorageError.failed("it has sent nothing for \(silentSeconds) s")
    }
}
