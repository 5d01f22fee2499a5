import Foundation
import Synchronization
import Testing

@Suite("A v2 load whose write gets no response")
struct V2LoadInterruptionTests {
    private static func absent(at index: Int) -> StubServer.StubResponse {
        let body = #"{"errorCode":100,"message":"Key not found","cause":"/k","index":\#(index)}"#
        return .bytes(
            "HTTP/1.1 404 X\r\nContent-Type: application/json\r\nX-Etcd-Index: \(index)\r\n"
                + "Connection: close\r\nContent-Length: \(body.count)\r\n\r\n\(body)")
    }

    enum Watch: CaseIterable { case idle, event, stalled, lagging }

    private static func answer(_ watch: Watch) -> StubServer.StubResponse {
        func idle(at index: Int) -> StubServer.StubResponse {
            .delayed(
                "HTTP/1.1 200 OK\r\nX-Etcd-Index: \(index)\r\nTransfer-Encoding: chunked\r\n\r\n", rest: "",
                after: .minutes(1))
        }
        switch watch {
        case .idle: return idle(at: 7)
        case .event: return nodeResponse(index: 7)
        case .stalled: return .noResponse
        case .lagging: return idle(at: 5)
        }
    }

    /// In each case the key is absent afterwards, and the index has moved on.
    @Test(arguments: Watch.allCases) func isRepeatedOnlyIfNobodyCanHaveDeletedTheKey(watch: Watch) async throws {
        let file = FileManager.default.temporaryDirectory.appending(path: UUID().uuidString)
        try Data(#"{"key":"/k","value":"v","api":"v2"}"#.utf8).write(to: file)
        defer { try? FileManager.default.removeItem(at: file) }
        let writes = Mutex(0)
        try await StubServer.run { request, _ in
            if request.line.hasPrefix("PUT") {
                let count = writes.withLock { count in
                    count += 1
                    return count
                }
                return count == 1 ? .bytes("") : nodeResponse("create", index: 8)
            }
            if request.line.contains("waitIndex=6") { return Self.answer(watch) }
            guard request.line.hasPrefix("GET /v2/keys") else {
                return .bytes("HTTP/1.1 404 X\r\nConnection: close\r\nContent-Length: 0\r\n\r\n")
            }
            return Self.absent(at: writes.withLock { $0 } == 0 ? 5 : 7)
        } _: { server in
            let outcome = await etcdctl3(["load", file.path, "--yes", "--endpoints", server.url])
            #expect((outcome.status == 0) == (watch == .idle), "\(outcome)")
            #expect(writes.withLock { $0 } == (watch == .idle ? 2 : 1), "\(server.lines)")
        }
    }
}
