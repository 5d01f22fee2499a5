import EtcdProto
import FoundationEssentials
import Glibc
import GoCompat
import HTTPTransport
import OperatorText
import SwiftProtobuf
import Synchronization

/// The `check` commands, which measure the cluster's performance and memory use.
extension V3 {
    enum CheckCommands {
        private static let abbreviations = ["small": "s", "medium": "m", "large": "l", "xLarge": "xl"]
        /// Puts per second and the number of clients, by workload.
        private static let rates = ["s": (150, 50), "m": (1000, 200), "l": (8000, 500), "xl": (15000, 1000)]
        /// The number of keys and of clients, by workload.
        private static let sizes = [
            "s": (10_000, 50), "m": (100_000, 200), "l": (1_000_000, 500), "xl": (3_000_000, 1000),
        ]
        private static let seconds = 60

        @Sendable static func performance(_ invocation: Invocation) async throws {
            let (rate, clients) = try model(invocation, rates)
            let prefix = invocation.flags.string("prefix")
            let client = try await invocation.connect()
            try await requireEmpty(prefix, client)
            let report = Report()
            let start = ContinuousClock.now
            await withTaskGroup(of: Void.self) { group in
                for _ in 0..<clients {
                    group.addTask {
                        while true {
                            // Each client claims the next scheduled send time.
                            let due = start + .seconds(Double(report.issued.add(1)) / Double(rate))
                            guard due - start < .seconds(seconds) else { return }
                            try? await Task.sleep(until: due, clock: .continuous)
                            await put(prefix, keyBytes: 256, valueBytes: 1024, client, report)
                        }
                    }
                }
            }
            let total = start.duration(to: .now)
            try await cleanUp(prefix, client, invocation)
            try evaluate(report, perSecond: Double(rate), total, invocation.console)
        }

        private static func evaluate(_ report: Report, perSecond: Double, _ total: Duration, _ console: Console)
            throws(CommandError)
        {
            let (latencies, errors) = report.result
            let elapsed: Double = total / Duration.seconds(1)
            let throughput = Double(latencies.count) / elapsed
            let mean = latencies.reduce(0, +) / Double(max(latencies.count, 1))
            let deviation = (latencies.reduce(0) { $0 + ($1 - mean) * ($1 - mean) } / Double(max(latencies.count, 1)))
                .squareRoot()
            let slowest = latencies.max() ?? 0
            func text(_ value: Double) -> String { decimal(value, places: 6) }
            if !errors.isEmpty {
                console.line("FAIL: too many errors")
                for (error, count) in errors { console.line("FAIL: ERROR(\(error)) -> \(count)") }
            }
            let verdicts = [
                (
                    throughput / perSecond > 0.9, "PASS: Throughput is \(Int(throughput) + 1) writes/s",
                    "FAIL: Throughput too low: \(Int(throughput) + 1) writes/s"
                ),
                (
                    slowest <= 0.5, "PASS: Slowest request took \(text(slowest))s",
                    "Slowest request took too long: \(text(slowest))s"
                ),
                (deviation <= 0.1, "PASS: Stddev is \(text(deviation))s", "Stddev too high: \(text(deviation))s"),
            ]
            for (passed, pass, fail) in verdicts { console.line(passed ? pass : fail) }
            guard errors.isEmpty, verdicts.allSatisfy(\.0) else {
                console.line("FAIL")
                throw CommandError(text: "", status: 1)
            }
            console.line("PASS")
        }

        @Sendable static func dataScale(_ invocation: Invocation) async throws {
            let (keys, clients) = try model(invocation, sizes)
            let prefix = invocation.flags.string("prefix")
            let console = invocation.console
            let client = try await invocation.connect()
            try await requireEmpty(prefix, client)
            let before = try await residentMemory(client, "before")
            console.line(
                "Start data scale check for work load [\(keys) key-value pairs, 1024 bytes per key-value, \(clients) concurrent clients]."
            )
            let report = Report()
            await withTaskGroup(of: Void.self) { group in
                for _ in 0..<clients {
                    group.addTask {
                        while report.issued.add(1) <= keys {
                            await put(prefix, keyBytes: 512, valueBytes: 512, client, report)
                        }
                    }
                }
            }
            let after = try await residentMemory(client, "after")
            try await cleanUp(prefix, client, invocation)
            let errors = report.result.errors
            guard errors.isEmpty else {
                console.line("FAIL: too many errors")
                for (error, count) in errors { console.line("FAIL: ERROR(\(error)) -> \(count)") }
                throw CommandError(text: "", status: 1)
            }
            console.line(
                "PASS: Approximate system memory used : \(decimal((after - before) / 1_048_576, places: 2)) MB.")
        }

        /// Formats a number with a fixed count of decimal places, as `%f` does.
        private static func decimal(_ value: Double, places: Int) -> String {
            // The largest `Double` has 309 digits before the point.
            var text = [CChar](repeating: 0, count: 320 + places)
            let capacity = text.count
            _ = withVaList([value]) { vsnprintf(&text, capacity, "%.\(places)f", $0) }
            return String(decoding: text.prefix { $0 != 0 }.map { UInt8(truncatingIfNeeded: $0) }, as: UTF8.self)
        }

        private static func model(_ invocation: Invocation, _ models: [String: (Int, Int)]) throws(CommandError) -> (
            Int, Int
        ) {
            let load = invocation.flags.string("load")
            guard let model = models[abbreviations[load] ?? load] else {
                throw CommandError(v3: "unknown load option \(load)", status: CommandError.badFeature)
            }
            return model
        }

        private static func requireEmpty(_ prefix: String, _ client: Client) async throws {
            var request = KeyRange.prefix(ByteText.bytes(prefix)).rangeRequest
            request.limit = 1
            guard try await client.call(.range, request).kvs.isEmpty else {
                throw CommandError(
                    v3: "prefix \(GoFormat.quoted(prefix)) has keys. Delete with etcdctl del --prefix \(prefix) first",
                    status: CommandError.invalidInput)
            }
        }

        private static func put(_ prefix: String, keyBytes: Int, valueBytes: Int, _ client: Client, _ report: Report)
            async
        {
            let name = GoFormat.hex(UInt64.random(in: 0...UInt64.max), width: 16)
            let key = ByteText.bytes(prefix + name) + [UInt8](repeating: 0, count: keyBytes - 16)
            let request = Etcdserverpb_PutRequest.with {
                $0.key = Data(key)
                $0.value = Data(count: valueBytes)
            }
            let start = ContinuousClock.now
            do {
                _ = try await client.call(.put, request, timeout: .seconds(seconds))
                report.add(start.duration(to: .now) / .seconds(1))
            } catch {
                report.add("\(error)")
            }
        }

        private static func cleanUp(_ prefix: String, _ client: Client, _ invocation: Invocation) async throws {
            let timeout = Duration.seconds(30)
            let response = try await client.call(
                .deleteRange, KeyRange.prefix(ByteText.bytes(prefix)).deleteRequest, timeout: timeout)
            if invocation.flags.bool("auto-compact") {
                invocation.console.line("Compacting with revision \(response.header.revision)")
                let request = Etcdserverpb_CompactionRequest.with {
                    $0.revision = response.header.revision
                    $0.physical = true
                }
                _ = try await client.call(.compact, request, timeout: timeout)
                invocation.console.line("Compacted with revision \(response.header.revision)")
            }
            guard invocation.flags.bool("auto-defrag") else { return }
            for endpoint in client.endpoints {
                invocation.console.line("Defragmenting \(GoFormat.quoted(endpoint.text))")
                _ = try await client.at(endpoint).call(.defragment, timeout: timeout)
                invocation.console.line("Defragmented \(GoFormat.quoted(endpoint.text))")
            }
        }

        /// Returns the resident memory of the first endpoint's process, in bytes.
        private static func residentMemory(_ client: Client, _ phase: String) async throws -> Double {
            let name = "process_resident_memory_bytes"
            if let endpoint = client.endpoints.first,
                let response = try? await client.http.response(
                    to: HTTPClientRequest(method: "GET", url: endpoint.url.with(target: "/metrics"))),
                let line = String(decoding: response.body, as: UTF8.self).split(separator: "\n").first(where: {
                    $0.hasPrefix(name)
                }),
                let value = line.split(separator: " ").last.flatMap({ Double($0) })
            {
                return value
            }
            throw CommandError(lines: "FAIL: Could not read \(name) \(phase) the put operations.")
        }

        private final class Report: Sendable {
            private let state = Mutex<(latencies: [Double], errors: [String: Int])>(([], [:]))

            /// The number of requests started so far.
            let issued = SharedCounter()

            /// The latencies in seconds, and the count of each error.
            var result: (latencies: [Double], errors: [String: Int]) { state.withLock { $0 } }

            func add(_ seconds: Double) { state.withLock { $0.latencies.append(seconds) } }
            func add(_ error: String) { state.withLock { $0.errors[error, default: 0] += 1 } }
        }
    }
}
