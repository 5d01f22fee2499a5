import Foundation
import TestSupport
import Testing

/// A member keeps serving writers while watchers stop reading, disconnect or half-close their connections.
@Suite("Misbehaving watchers", .blocking)
struct WatcherFaultTests {
    private static let seed = UInt64(ProcessInfo.processInfo.environment["ETCLITE_SEED"] ?? "") ?? 20_261_128

    private func watch(_ port: UInt16, _ key: String = "/", isStream: Bool = true) throws -> Socket {
        let socket = try Socket(connectingTo: port)
        let kind = isStream ? "&stream=true" : ""
        try socket.send(Array("GET /v2/keys\(key)?wait=true\(kind)&recursive=true HTTP/1.1\r\nHost: x\r\n\r\n".utf8))
        return socket
    }

    @Test("Only watchers that stop reading are disconnected")
    func onlyStalledWatchersAreDisconnected() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let stalled = try (0..<3).map { _ in try watch(server.port, "/w") }
        let reader = server.client()
        #expect(try reader.watch("/w", "stream=true&recursive=true").status == 200)
        for socket in stalled { _ = try socket.receive() }
        let value = String(repeating: "x", count: 100_000)
        let writer = server.client()
        for number in 0..<80 {
            try #require(try writer.putWithoutEcho("/w/\(number)", value).isSuccess, "\(server.log.suffix(2000))")
            #expect(try reader.nextEvent()?.node?.key == "/w/\(number)")
        }
        let areRemoved = try eventually(within: 20) {
            try writer.request("GET", "/v2/stats/store").text.contains("\"watchers\":1")
        }
        #expect(areRemoved, "the stalled watchers were not removed")
        #expect(server.child.termination == nil)
        #expect(try server.stop() == .signal(SIGTERM))
    }

    @Test(
        "Watchers that connect and disconnect in every way neither lose nor block writes, and do not crash the server")
    func watcherChurnDoesNotAffectWriters() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let ledger = Ledger()
        // Produce single events and bursts, both small and large.
        let load = Load(on: server.port, ledger, .init(writers: 4, maxValueBytes: 4000))
        let stopSignal = NSLock()
        stopSignal.lock()
        let large = DispatchQueue(label: "large")
        let port = server.port
        large.async {
            let client = HTTPClient(port: port)
            let value = String(repeating: "x", count: 100_000)
            while !stopSignal.try() { _ = try? client.putWithoutEcho("/large", value) }
        }
        var generator = SeededGenerator(seed: Self.seed)
        var stalled: [Socket] = []
        var behaviourCounts: [Int: Int] = [:]
        for number in 0..<Soak.count(150, soak: 500) {
            try #require(
                server.child.termination == nil,
                "watcher \(number), behaviours \(behaviourCounts): \(server.log.suffix(2000))")
            let isStream = !Int.random(in: 0..<4, using: &generator).isMultiple(of: 4)
            let socket = try watch(server.port, number.isMultiple(of: 3) ? "/load" : "/", isStream: isStream)
            if Bool.random(using: &generator) { _ = try? socket.receive() }
            usleep(UInt32.random(in: 0...6000, using: &generator))
            let behaviour = Int.random(in: 0..<5, using: &generator)
            behaviourCounts[behaviour, default: 0] += 1
            switch behaviour {
            case 0: socket.close()
            case 1: socket.reset()
            case 2:
                socket.finishSending()
                stalled.append(socket)
            case 3: stalled.append(socket)
            default:
                // Pipeline more requests after the watch, which will never get a response, and disconnect.
                try? socket.send(Array("GET /v2/keys/ HTTP/1.1\r\nHost: x\r\n\r\nGET /v2".utf8))
                socket.close()
            }
            if stalled.count > 24 { stalled.remove(at: Int.random(in: 0..<stalled.count, using: &generator)).reset() }
        }
        try load.stop()
        stopSignal.unlock()
        large.sync {}
        for socket in stalled { socket.close() }
        let client = server.client()
        #expect(try client.put("/load/after", "1").isSuccess)
        let areRemoved = try eventually(within: 20) {
            _ = try client.put("/load/after", "2")
            return try client.request("GET", "/v2/stats/store").text.contains("\"watchers\":0")
        }
        #expect(areRemoved)
        try #require(client.request("DELETE", "/v2/keys/load/after").isSuccess)
        try ledger.expectNoViolations(on: server)
        #expect(try server.stop() == .signal(SIGTERM))
        #expect(try Program.etcliteutl("check", server.directory).succeeded)
    }
}
