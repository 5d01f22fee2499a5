import Codec
import Glibc
import MVCC
import NIOCore
import ReplicaCore
import ReplicaRuntime
import StorageFiles
import TestSupport
import Testing
import V2Store

@Suite("Long reads off the apply thread")
struct LongReadTests {
    private let directory: TemporaryDirectory
    private var path: String { directory.file("data") }

    init() throws { directory = try TemporaryDirectory() }

    private func fill(_ host: TestReplica, _ count: Int, _ prefix: String = "/big/k", expiration: Int64? = nil)
        async throws
    {
        let remaining = Shared(count)
        try await host.onLoop {
            for number in 0..<count {
                var command = Command(.set, TreePath("\(prefix)\(number)"))
                command.value = Array("v\(number)".utf8)
                command.expiration = expiration.map { $0 + Int64(number) }
                host.service.propose(command, client: []) { result in
                    if case .applied = result { remaining.change { $0 -= 1 } }
                }
            }
        }
        try await eventually(seconds: 60, "not all were set") { remaining.value == 0 }
    }

    private func text(_ file: ListingFile) -> String {
        var bytes = [UInt8](repeating: 0, count: Int(file.size))
        let count = pread(file.descriptor, &bytes, bytes.count, 0)
        return String(decoding: bytes.prefix(max(0, count)), as: UTF8.self)
    }

    @Test(
        "A large listing is returned in a file and includes all acknowledged writes; a small one is returned in memory")
    func largeListingIsReturnedInFileAndIsCurrent() async throws {
        let host = try await TestReplica(path)
        try await fill(host, 6000)
        try await host.write(.set, "/small/a", "1")
        for recursive in [true, false] {
            let newest = try await host.write(.set, "/big/newest", "\(recursive)")
            let result = await host.read("/big", recursive: recursive, quorum: recursive)
            guard case .listed(let file) = result.outcome else {
                Issue.record("\(result.outcome)")
                return
            }
            #expect(result.index >= newest.index)
            let lines = text(file).split(separator: "\n")
            #expect(lines.count == 6003 && lines.last == "end" && lines.contains("1 /big/newest \(recursive)"))
            #expect(lines[1] == "1 /big/k0 v0" && lines[2] == "1 /big/k1 v1" && lines[3] == "1 /big/k10 v10")
        }
        guard case .found(.directory(_, let small)) = await host.read("/small").outcome else {
            throw TestReplica.Unexpected()
        }
        #expect(small.count == 1)
        // A missing key is reported as such, even next to a large directory.
        guard case .rejected(.keyNotFound("/bog")) = await host.read("/bog", recursive: true).outcome else {
            throw TestReplica.Unexpected()
        }
        #expect(FileOperations.names(in: path + "/member/transfer").isEmpty)
        try await host.stop()
    }

    @Test("Concurrent listings under writes are complete or time out, and a withdrawn one does not complete")
    func concurrentListingsAreCompleteOrTimeOut() async throws {
        let host = try await TestReplica(path)
        try await fill(host, 5000)
        let shouldStop = Shared(false)
        let writer = Task {
            var number = 0
            while !shouldStop.value {
                number += 1
                try await host.write(.set, "/other", "\(number)")
            }
        }
        let responses = Shared<[String]>([])
        try await host.onLoop {
            for number in 0..<200 {
                let token = host.service.read("/big", recursive: true, quorum: false, encoder: TestEncoding()) {
                    result in
                    let text =
                        switch result.outcome {
                        case .listed(let file): "listed \(self.text(file).split(separator: "\n").count)"
                        case .unavailable(let reason): "\(reason)"
                        case .found, .encoded, .rejected: "\(result.outcome)"
                        }
                    responses.change { $0.append(text) }
                }
                if number == 3 { host.service.withdraw(token) }
            }
        }
        try await eventually(seconds: 60) { responses.value.count == 199 }
        shouldStop.change { $0 = true }
        try await writer.value
        let listed = responses.value.count { $0 == "listed 5002" }
        #expect(listed > 0)
        #expect(responses.value.allSatisfy { ["listed 5002", "timedOut"].contains($0) }, "\(Set(responses.value))")
        #expect(responses.value.count == 199, "a withdrawn read does not complete")
        try await host.stop()
    }

    @Test("Stopping completes pending listings without waiting for them")
    func stopCompletesPendingListingsWithoutWaiting() async throws {
        let host = try await TestReplica(path)
        try await fill(host, 5000)
        let responses = Shared(0)
        try await host.onLoop {
            for _ in 0..<20 {
                host.service.read("/big", recursive: true, quorum: false, encoder: TestEncoding()) { _ in
                    responses.change { $0 += 1 }
                }
            }
        }
        try await host.stop()
        #expect(responses.value == 20)
    }

    @Test("A watch from a distant index gets its event or waits, with no gap and no duplicate")
    func watchOfDistantIndexHasNoGapOrDuplicate() async throws {
        let host = try await TestReplica(path) { $0.maxV2Events = 100_000 }
        try await host.write(.set, "/early", "1")
        let early = try await host.status().keysIndex
        try await fill(host, 5000)
        let late = try await host.write(.set, "/late", "1")
        try await fill(host, 3000, "/more/k")

        let first = try await host.watch("/early", since: 1)
        try await eventually { first.events.count == 1 }
        #expect(first.events.map(\.index) == [early])

        let far = try await host.watch("/late", since: 1)
        try await eventually { far.events.count == 1 }
        #expect(far.events.map(\.index) == [late.index])

        // No event is found, so the watch waits. Events that occur during the scan must not be lost.
        let sinks = try await host.onLoop { [5, 6, 7].map { _ in Sink() } }
        for sink in sinks {
            sink.token = try await host.onLoop {
                host.service.watch("/next", recursive: false, isStream: true, since: 2, sink: sink)
            }
        }
        var indexes: [UInt64] = []
        for number in 0..<20 { indexes.append(try await host.write(.set, "/next", "\(number)").index) }
        try await eventually { sinks.allSatisfy { !$0.calls.isEmpty } }
        // The watchers are registered, so further events are delivered directly.
        for number in 20..<25 { indexes.append(try await host.write(.set, "/next", "\(number)").index) }
        for sink in sinks {
            try await eventually { !sink.events.isEmpty }
            let received = sink.events.map(\.index)
            #expect(
                received == Array(indexes.suffix(received.count))
                    || received.count == 1 && indexes.contains(received[0]),
                "\(received)")
        }

        let gone = try await host.watch("/none", since: 3)
        try await host.onLoop { host.service.cancel(gone.token) }
        try await host.write(.set, "/none", "1")
        #expect(gone.events.isEmpty)
        try await host.stop()
    }

    @Test("Many keys with the same TTL expire once each, in order and in slices, with other writes in between")
    func massExpiryRunsInSlicesBetweenWrites() async throws {
        let host = try await TestReplica(path) { $0.maxV2Events = 100_000 }
        let stream = try await host.watch("/big", recursive: true, isStream: true)
        let soon = try await host.status().now + 3_000_000_000
        try await fill(host, 4000, expiration: soon)
        try await eventually(seconds: 30) { stream.events.count { $0.action == .expire } >= 1 }
        var between: [UInt64] = []
        while stream.events.count(where: { $0.action == .expire }) < 4000 {
            between.append(try await host.write(.set, "/w", "1").index)
        }
        let expired = stream.events.filter { $0.action == .expire }
        #expect(expired.count == 4000 && Set(expired.map(\.path)).count == 4000)
        #expect(expired.map(\.index) == expired.map(\.index).sorted())
        // All events of one entry have the same time.
        #expect(Set(expired.map(\.time)).count >= 8, "\(Set(expired.map(\.time)).count) slices")
        #expect(expired.allSatisfy { $0.time >= $0.previous?.expiration ?? .max })
        #expect(between.contains { $0 > expired[0].index && $0 < expired[3999].index })
        guard case .found(.directory(_, let rest)) = await host.read("/big").outcome else {
            throw TestReplica.Unexpected()
        }
        #expect(rest.isEmpty)
        try await host.stop()
    }

    @Test("A backup completes under continuous writes")
    func backupCompletesUnderContinuousWrites() async throws {
        let host = try await TestReplica(path)
        let shouldStop = Shared(false)
        let writers = (0..<8).map { writer in
            Task {
                while !shouldStop.value { try await host.write(.set, TreePath("/w\(writer)"), "1") }
            }
        }
        let isMade = Shared(false)
        _ = try await host.onLoop {
            host.service.backup { result in
                if case .success(let copy) = result {
                    copy.done()
                    isMade.change { $0 = true }
                }
            }
        }
        try await eventually(seconds: 30) { isMade.value }
        shouldStop.change { $0 = true }
        for writer in writers { try await writer.value }
        try await host.stop()
    }

    @Test(
        "A transaction of long ranges reads one revision while writes continue, and a withdrawn one does not complete")
    func longTransactionReadsOneRevisionWhileWritesContinue() async throws {
        let host = try await TestReplica(path)
        func key(_ number: Int) -> [UInt8] { Array("k\(100_000 + number)".utf8) }
        for start in stride(from: 0, to: 12_000, by: 1000) {
            let puts = (start..<start + 1000).map {
                MVCC.Operation.put(PutRequest(key: key($0), value: Array("\($0 % 977)".utf8)))
            }
            _ = await host.change(.operation(.txn(Txn(success: puts))))
        }
        var sorted = RangeRequest(KeyRange(Array("k".utf8), .before(Array("l".utf8))))
        sorted.target = .value
        sorted.order = .descending
        sorted.limit = 1
        var all = sorted
        all.target = .modified
        all.order = .ascending
        all.limit = 0
        all.isKeysOnly = true
        let txn = MVCC.Operation.txn(Txn(success: [.range(sorted), .range(all), .range(sorted)]))

        let responses = Shared<[MVCCResult<OperationResult>]>([])
        let link = try await host.loop.submit { try host.service.link(to: host.loop) }.get()
        try await host.onLoop {
            let proxy = ReplicaProxy(link)
            for _ in 0..<3 {
                proxy.readAll(ReadCursor(txn), isSerializable: false, admit: nil) { response in
                    responses.change { $0.append(response) }
                }
            }
            proxy.readAll(ReadCursor(txn), isSerializable: true, admit: nil, onStep: proxy.withdraw) { response in
                responses.change { $0.append(response) }
            }
        }
        var changes = 0
        while responses.value.count < 3 {
            _ = await host.change(
                .operation(.put(PutRequest(key: key(changes % 100), value: Array("zz\(changes)".utf8)))))
            changes += 1
        }
        #expect(changes > 3)
        for response in responses.value {
            guard case .done(.txn(true, let results), let revision) = response, results.count == 3,
                case .range(let first) = results[0],
                case .range(let second) = results[1]
            else { throw TestReplica.Unexpected() }
            #expect(results[2] == results[0] && first.count == 12_000 && first.keyValues.count == 1)
            #expect(second.keyValues.count == 12_000 && Array(second.keyValues).last?.modified == revision)
        }
        try await host.stop()
        #expect(responses.value.count == 3)
    }
}
