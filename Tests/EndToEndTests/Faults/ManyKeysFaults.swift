import Foundation
import Synchronization
import TestSupport

/// Large listings, mass expiry and large deletions.
extension FaultScenario {
    static let manyKeysFaults: [FaultScenario] = [
        FaultScenario("a listing of many keys, all of which expire together", .clients) { harness, generator in
            let directory = "/many/\(generator.next())"
            // Long enough to create all keys before they expire.
            let lifetimeSeconds = 6 + harness.scale.keys / 600
            let end = monotonicSeconds + Double(lifetimeSeconds)
            let created = Mutex(0)
            let writers = 12
            try FaultHarness.runInThreads(writers) { writer in
                let client = HTTPClient(port: harness.port(writer))
                for number in stride(from: writer, to: harness.scale.keys, by: writers) {
                    let left = Int(end - monotonicSeconds)
                    guard left > 1,
                        let response = try? client.put(
                            "\(directory)/d\(number % 7)/k\(number)", "1", ["ttl": "\(left)"])
                    else { return }
                    if response.isSuccess { created.withLock { $0 += 1 } }
                }
            }
            print("\(created.withLock { $0 }) keys created, \(Int(end - monotonicSeconds)) s before they expire")
            try harness.forEachTargetConcurrently { port in
                let unread = try Socket.sendWithoutReading(
                    port, RawRequest.get("/v2/keys\(directory)?recursive=true&sorted=true"))
                let client = HTTPClient(port: port)
                var count = Int.max
                while count > 0 {
                    guard monotonicSeconds < end + 30 else {
                        throw Failure("\(count) keys remain 30 s after their expiry")
                    }
                    let sorted = Int(monotonicSeconds) % 2 == 0
                    count =
                        try client.get(directory, "recursive=true&sorted=\(sorted)&quorum=\(!sorted)").decodeBody()
                        .node?.files
                        .count ?? 0
                    if count == 0 { count = monotonicSeconds < end - 1 ? Int.max : 0 }
                    usleep(Soak.isEnabled ? 100_000 : 500_000)
                }
                unread.close()
            }
        },
        FaultScenario("a large directory created and removed", .clients) { harness, generator in
            let directory = "/wide/\(generator.next())"
            let writers = 12
            try FaultHarness.runInThreads(writers) { writer in
                let client = HTTPClient(port: harness.port(writer))
                for number in stride(from: writer, to: harness.scale.keys / 2, by: writers) {
                    // Missing keys do not matter to this scenario.
                    guard (try? client.put("\(directory)/k\(number)", "1"))?.isSuccess == true else { return }
                }
            }
            let watch = try Socket.sendWithoutReading(
                harness.port(1), RawRequest.get("/v2/keys\(directory)?wait=true&stream=true&recursive=true"))
            let client = HTTPClient(port: harness.port(2))
            let rejected = try client.put(directory, "1")
            guard rejected.status == 403 else {
                throw Failure("overwriting a directory with a file: \(rejected.status) \(rejected.text)")
            }
            let response = try client.request("DELETE", "/v2/keys\(directory)?recursive=true")
            guard response.status == 200 else {
                throw Failure("DELETE: \(response.status) \(response.text.prefix(200))")
            }
            watch.close()
        },
    ]
}
