import Codec
import Raft
import RaftLog
import ReplicaRuntime
import SQLite
import StorageFiles
import TestSupport
import Testing
import V2Store

@Suite("Expiration by the leader's clock")
struct ExpiryTests {
    private let directory: TemporaryDirectory
    private var path: String { directory.file("data") }

    init() throws { directory = try TemporaryDirectory() }

    private static let second: Int64 = 1_000_000_000

    @Test("A key expires within a second of its expiration time, and never early")
    func keyExpiresWithinOneSecondAndNeverEarly() async throws {
        let host = try await TestReplica(path)
        let stream = try await host.watch("/", recursive: true, isStream: true)
        var due: [TreePath: Int64] = [:]
        for number in 0..<8 {
            let key = TreePath("/k\(number)")
            let expiration = try await host.status().now + Self.second / 2 + Int64(number) * Self.second / 10
            due[key] = expiration
            try await host.write(.set, key, "v") { $0.expiration = expiration }
        }
        // One key has its TTL extended, and another has it removed.
        let soon = try await host.status().now + Self.second / 2
        try await host.write(.set, "/later", "v") { $0.expiration = soon }
        try await host.write(.update, "/later", "v") { $0.expiration = soon + 3600 * Self.second }
        try await host.write(.set, "/stays", "v") { $0.expiration = soon }
        try await host.write(.update, "/stays", "v")
        let isExpired: @Sendable (Event) -> Bool = { $0.action == .expire }
        try await eventually(seconds: 5) { stream.events.filter(isExpired).count == due.count }
        for event in stream.events.filter(isExpired) {
            let expiration = try #require(due[event.path])
            #expect(event.time >= expiration, "early: \(event)")
            #expect(event.time - expiration < Self.second, "late: \(event)")
            #expect(event.previous?.value == Array("v".utf8))
        }
        #expect(try await host.everything().nodes.map(\.path.text) == ["/later", "/stays"])
        #expect(try await host.onLoop { host.service.storeStatistics.expires } == 8)
        #expect(try await host.onLoop { host.service.cached("/k1", recursive: false) } == nil)
        try await host.stop()
    }

    @Test("Expirations survive a restart: overdue keys expire at once and the others on time")
    func expirationsSurviveRestart() async throws {
        let first = try await TestReplica(path)
        let now = try await first.status().now
        let soon = now + Self.second / 5
        let later = now + 2 * Self.second
        try await first.write(.set, "/soon", "v") { $0.expiration = soon }
        try await first.write(.set, "/later", "v") { $0.expiration = later }
        try await first.stop()
        try await Task.sleep(for: .milliseconds(300))
        let second = try await TestReplica(path)
        try await eventually(seconds: 2) { try await second.value("/soon") == nil }
        let stream = try await second.watch("/later", since: 1)
        let expired = try await second.watch("/later", isStream: true)
        try await eventually(seconds: 4) { try await second.value("/later") == nil }
        let event = try #require(expired.events.first)
        #expect(event.action == .expire && event.time >= later && event.time - later < Self.second)
        #expect(stream.events.first?.action == .set, "the history survives the restart")
        try await second.stop()
    }

    @Test("The TTL clock starts no earlier than the newest entry, and advances from there")
    func clockStartsNoEarlierThanNewestEntry() async throws {
        #expect(WallClock.systemTime > 1_600_000_000 * Self.second)
        let ahead = WallClock.systemTime + 3600 * Self.second

        // The last entry is an hour in the future, as if the system clock had been set back.
        try await TestReplica(path).stop()
        let log = try LogStore(DataDirectory(path: path).log)
        let index = log.tail.position.index.next
        var command = Command(.set, "/ttl")
        command.expiration = ahead + Self.second / 2
        let payload = CommandCodec.encode(command, time: ahead, client: [], request: 0)
        try log.write(nil, [LogEntry(index: index, term: log.tail.position.term, payload: payload)])
        try log.close()
        let host = try await TestReplica(path)
        #expect(try await host.status().ttlNow >= ahead)
        let stream = try await host.watch("/ttl", isStream: true)
        try await eventually(seconds: 3) { !stream.events.isEmpty }
        let event = try #require(stream.events.first)
        let offset = try await host.status().ttlClockOffset
        #expect(event.time < ahead && event.time + offset >= ahead + Self.second / 2)
        try await host.stop()
    }
}
