import Foundation
import Synchronization
import TestSupport
import Testing

/// A server from which the v2 tree can be read.
protocol KeyReader {
    /// Returns all file nodes of the v2 tree below `key`, and the etcd index of the response.
    func files(_ key: String) throws -> (files: [String: KeysResponseBody.Node], index: UInt64)
}

/// Records the writes that clients sent and the responses they received, to verify a server's state after a crash.
///
/// Each key has one writer, which waits for each response. A key must therefore hold the last acknowledged value, or a
/// value that was sent later and never acknowledged.
final class Ledger: Sendable {
    struct WrittenKey: Sendable {
        var value: String?
        var index: UInt64 = 0
        /// Values that were sent later and not acknowledged.
        var unacknowledged: Set<String> = []
    }

    /// The complete state of a ledger, from which another ledger can continue.
    struct Snapshot: Sendable {
        var written: [String: WrittenKey] = [:]
        /// Acknowledged in-order keys: key → value.
        var posted: [String: String] = [:]
        var unacknowledgedPosts: Set<String> = []
        var queues: Set<String> = []
        var indexes: Set<UInt64> = []
        var highestIndex: UInt64 = 0
        var acknowledged = 0
        var lastAcknowledgedAt = 0.0
        var violations: [String] = []
        /// The number of error responses, by code and cause.
        var rejections: [String: Int] = [:]
    }

    private let state: Mutex<Snapshot>

    init(_ start: Snapshot = Snapshot()) { state = Mutex(start) }

    var snapshot: Snapshot { state.withLock { $0 } }

    /// The number of acknowledged writes.
    var acknowledged: Int { state.withLock { $0.acknowledged } }
    /// The time of the last acknowledgement, in `monotonicSeconds`.
    var lastAcknowledgedAt: Double { state.withLock { $0.lastAcknowledgedAt } }
    var rejections: [String: Int] { state.withLock { $0.rejections } }
    var highestIndex: UInt64 { state.withLock { $0.highestIndex } }

    func recordPut(_ key: String, _ value: String) {
        state.withLock { _ = $0.written[key, default: WrittenKey()].unacknowledged.insert(value) }
    }

    func recordPost(_ queue: String, _ value: String) {
        state.withLock {
            $0.unacknowledgedPosts.insert(value)
            $0.queues.insert(queue)
        }
    }

    func recordPutResponse(_ key: String, _ value: String, _ response: HTTPClient.Response) {
        acknowledge(response) { state, node in
            if node.key != key || node.value != value { state.violations.append("PUT \(key) returned \(node)") }
            state.written[key] = WrittenKey(value: value, index: node.modifiedIndex ?? 0)
        }
    }

    func recordPostResponse(_ value: String, _ response: HTTPClient.Response) {
        acknowledge(response) { state, node in
            let key = node.key ?? ""
            if state.posted[key] != nil { state.violations.append("in-order key \(key) was assigned twice") }
            state.posted[key] = value
            state.unacknowledgedPosts.remove(value)
        }
    }

    private func acknowledge(_ response: HTTPClient.Response, _ update: (inout Snapshot, KeysResponseBody.Node) -> Void)
    {
        let body = try? response.decodeBody()
        state.withLock { state in
            guard response.isSuccess, let node = body?.node, let index = node.modifiedIndex else {
                state.rejections["\(body?.errorCode ?? response.status): \(body?.cause ?? "")", default: 0] += 1
                return
            }
            update(&state, node)
            if !state.indexes.insert(index).inserted { state.violations.append("index \(index) was assigned twice") }
            state.highestIndex = max(state.highestIndex, index)
            state.acknowledged += 1
            state.lastAcknowledgedAt = monotonicSeconds
        }
    }

    /// Compares the server's state with the recorded writes. Returns an empty array if they are consistent.
    func violations(on server: some KeyReader) throws -> [String] {
        let (files, index) = try server.files("/load")
        let queues = try state.withLock { $0.queues }.sorted().flatMap { Array(try server.files($0).files) }
        let queued = Dictionary(queues) { first, _ in first }
        return state.withLock { state in
            var violations = state.violations
            if index < state.highestIndex {
                violations.append("the index went back from \(state.highestIndex) to \(index)")
            }
            for (key, written) in state.written.sorted(by: { $0.key < $1.key }) {
                let found = files[key]
                if let value = found?.value, written.unacknowledged.contains(value) {
                    if found?.modifiedIndex ?? 0 <= written.index {
                        violations.append("\(key) has an old index: \(found as Any)")
                    }
                } else if found?.value != written.value {
                    violations.append(
                        "\(key): \(written.value ?? "nothing") was acknowledged, found \(found?.value ?? "nothing")")
                } else if written.value != nil, found?.modifiedIndex != written.index {
                    violations.append(
                        "\(key) was acknowledged at \(written.index), found at \(found?.modifiedIndex ?? 0)")
                }
            }
            for key in files.keys.sorted() where state.written[key] == nil {
                violations.append("\(key) was never written")
            }
            for (key, value) in state.posted where queued[key]?.value != value {
                violations.append("\(key): \(value) was acknowledged, found \(queued[key]?.value ?? "nothing")")
            }
            var values: Set<String> = []
            for (key, node) in queued {
                let value = node.value ?? ""
                if !values.insert(value).inserted { violations.append("\(value) is stored twice, once as \(key)") }
                if state.posted[key] == nil, !state.unacknowledgedPosts.contains(value) {
                    violations.append("\(key) was never posted")
                }
            }
            return violations
        }
    }

    func expectNoViolations(on server: some KeyReader, sourceLocation: SourceLocation = #_sourceLocation) throws {
        let violations = try violations(on: server)
        #expect(violations == [], sourceLocation: sourceLocation)
    }
}

/// A load generator. Its writers run until the server dies or `stop` is called, and record every request and response
/// in a ledger.
final class Load: Sendable {
    struct LoadSettings {
        var writers = 6
        /// The number of the first writer. Concurrent loads must not share writer numbers.
        var firstWriter = 0
        var keysPerWriter = 40
        /// The maximum size of a value's padding.
        var maxValueBytes = 300
        /// Every nth write creates an in-order key; 0 disables them.
        var postEvery = 4
        /// Whether writers continue after an error response.
        var toleratesRejections = false
        /// Whether writers switch to the next server when a connection or request fails. See `Load.init(on:_:_:)`.
        var isPersistent = false
        /// The response timeout of each writer.
        var timeoutSeconds = 20
        /// Distinguishes the values of this load from those of other loads.
        var round = 0
    }

    private let isStopping = Mutex(false)
    private let pauseMicroseconds = Mutex<UInt32>(0)
    private let group = DispatchGroup()

    convenience init(on port: UInt16, _ ledger: Ledger, _ configuration: LoadSettings = LoadSettings()) {
        self.init(on: [port], ledger, configuration)
    }

    /// Starts writers that are spread over the members of one cluster.
    ///
    /// An unacknowledged write may take effect at any later time: it may be in flight to a leader, or in the log of a
    /// future leader. A persistent writer therefore never writes such a key again, because the ledger could not predict
    /// its value.
    init(on ports: [UInt16], _ ledger: Ledger, _ configuration: LoadSettings = LoadSettings()) {
        for writer in configuration.firstWriter..<configuration.firstWriter + configuration.writers {
            group.enter()
            Thread.detachNewThread {
                self.write(ports, ledger, writer, configuration)
                self.group.leave()
            }
        }
    }

    /// Makes the writers pause after each write, for tests that need continuous writes but not many. Has no effect
    /// under soak.
    func throttle(pauseSeconds: Double = 0.15) {
        guard !Soak.isEnabled else { return }
        pauseMicroseconds.withLock { $0 = UInt32(pauseSeconds * 1e6) }
    }

    /// Stops the writers after their current requests.
    func stop() throws {
        isStopping.withLock { $0 = true }
        guard group.wait(timeout: .now() + 60) == .success else { throw Failure("timed out waiting for a writer") }
    }

    private func write(_ ports: [UInt16], _ ledger: Ledger, _ writer: Int, _ configuration: LoadSettings) {
        var client = HTTPClient(port: ports[writer % ports.count], timeoutSeconds: configuration.timeoutSeconds)
        var generator = SeededGenerator(seed: UInt64(configuration.round * 100 + writer))
        var number = 0
        var failures = 0
        while !isStopping.withLock({ $0 }) {
            number += 1
            let padding = String(
                filledWith: "x", count: Int.random(in: 0...configuration.maxValueBytes, using: &generator))
            let value = "w\(writer).r\(configuration.round).n\(number).\(padding)"
            var isDone = false
            do {
                let response: HTTPClient.Response
                if configuration.postEvery > 0, number % configuration.postEvery == 0 {
                    let queue = "/queue/r\(configuration.round)"
                    ledger.recordPost(queue, value)
                    response = try client.request("POST", "/v2/keys" + queue, ["value": value])
                    ledger.recordPostResponse(value, response)
                } else {
                    let keys = failures == 0 ? "w\(writer)" : "w\(writer).\(configuration.round).\(failures)"
                    let key = "/load/\(keys)/k\(Int.random(in: 0..<configuration.keysPerWriter, using: &generator))"
                    ledger.recordPut(key, value)
                    response = try client.put(key, value)
                    ledger.recordPutResponse(key, value, response)
                }
                isDone = response.isSuccess
                if !isDone, !configuration.toleratesRejections, !configuration.isPersistent { return }
            } catch {
                // The server or the connection is gone. The write stays unacknowledged in the ledger.
                guard configuration.isPersistent else { return }
            }
            let pause = pauseMicroseconds.withLock { $0 }
            if pause > 0 { usleep(pause) }
            guard !isDone else { continue }
            usleep(20_000)
            guard configuration.isPersistent else { continue }
            failures += 1
            client = HTTPClient(
                port: ports[(writer + failures) % ports.count], timeoutSeconds: configuration.timeoutSeconds)
        }
    }
}
