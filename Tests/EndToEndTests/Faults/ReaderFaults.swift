import Foundation
import TestSupport

/// Clients that send requests and then fail to read the responses properly.
extension FaultScenario {
    static let readerFaults: [FaultScenario] = [
        FaultScenario("unread watch streams", .clients) { harness, _ in
            try harness.forEachTargetConcurrently { port in
                let readers = try (0..<4).map { number in
                    let query =
                        number % 2 == 0
                        ? "wait=true&stream=true&recursive=true" : "wait=true&stream=true&recursive=true&waitIndex=1"
                    return try Socket.sendWithoutReading(port, RawRequest.get("/v2/keys/storm?\(query)"))
                }
                let client = HTTPClient(port: port)
                let value = String(repeating: "v", count: 100_000)
                for number in 0..<40 {
                    let response = try client.putWithoutEcho("/storm/\(port)/\(number % 4)", value)
                    guard response.isSuccess else {
                        throw Failure("PUT: \(response.status) \(response.text.prefix(200))")
                    }
                }
                for reader in readers { reader.close() }
            }
        },
        FaultScenario("hundreds of unread watch streams, and a series of large values", .clients) { harness, _ in
            try harness.forEachTargetConcurrently { port in
                let request = RawRequest.get("/v2/keys/flood/\(port)?wait=true&stream=true&recursive=true")
                let readers = try (0..<300).map { _ in try Socket.sendWithoutReading(port, request) }
                let client = HTTPClient(port: port)
                for number in 0..<Soak.count(3, soak: 6) {
                    let value = String(repeating: "\(number)", count: 900_000)
                    let response = try client.putWithoutEcho("/flood/\(port)/a", value)
                    guard response.isSuccess else {
                        throw Failure("PUT: \(response.status) \(response.text.prefix(200))")
                    }
                }
                for reader in readers { reader.close() }
            }
        },
        FaultScenario("curl killed while it streams", .clients) { harness, _ in
            try harness.forEachTargetConcurrently { port in
                for number in 0..<Soak.count(8, soak: 30) {
                    let streams = try (0..<2).map { stream in
                        try Child(
                            "curl", ["-sN", "http://127.0.0.1:\(port)/v2/keys/?wait=true&stream=true&recursive=true"],
                            output: harness.testDir("curl-\(port)-\(stream)"))
                    }
                    usleep(UInt32(20_000 + number * 3000))
                    for stream in streams { stream.kill() }
                }
            }
        },
        FaultScenario("streams that are stalled, reset or half-closed", .clients) { harness, generator in
            let seed = generator.next()
            try harness.forEachTargetConcurrently { port in
                var generator = SeededGenerator(seed: seed &+ UInt64(port))
                let requests = [
                    RawRequest.get("/v2/keys/?wait=true&stream=true&recursive=true"),
                    RawRequest.get("/v2/keys/load?wait=true&recursive=true"),
                    RawRequest.get("/v2/keys/load?recursive=true"), RawRequest.get("/metrics"),
                    RawRequest.get("/v2/keys/load?recursive=true&quorum=true"),
                    RawRequest.put("/rude/\(port)", "value=1"),
                ]
                let end = monotonicSeconds + harness.scale.seconds
                while monotonicSeconds < end {
                    let sockets = try (0..<10).map { _ in try Socket.sendWithoutReading(port, generator.pick(requests))
                    }
                    usleep(UInt32(generator.below(20_000)))
                    for socket in sockets {
                        switch generator.below(4) {
                        case 0: socket.reset()
                        case 1: socket.finishSending()
                        case 2: socket.shutDown()
                        default: _ = try? socket.receive()
                        }
                    }
                    usleep(UInt32(generator.below(20_000)))
                    for socket in sockets { generator.chance(50) ? socket.reset() : socket.close() }
                }
            }
        },
        FaultScenario("2,000 requests for a large value, with no response read", .clients) { harness, _ in
            let large = String(repeating: "v", count: 1_000_000)
            let response = try HTTPClient(port: harness.port(0)).put("/large", large)
            guard response.isSuccess else { throw Failure("PUT: \(response.status) \(response.text.prefix(200))") }
            try harness.forEachTargetConcurrently { port in
                guard try eventually(within: 10, { try HTTPClient(port: port).get("/large", "quorum=true").isSuccess })
                else {
                    throw Failure("the large value is missing")
                }
                let sockets = try ["/v2/keys/large", "/v2/keys/large?quorum=true", "/v2/keys/?recursive=true"].map {
                    try Socket.sendWithoutReading(port, String(repeating: RawRequest.get($0), count: 2000))
                }
                harness.hold()
                for socket in sockets { socket.close() }
            }
        },
        FaultScenario("unread and abandoned backup downloads", .clients) { harness, _ in
            try harness.forEachTargetConcurrently { port in
                let stalled = try (0..<3).map { _ in
                    try Socket.sendWithoutReading(port, RawRequest.get("/etclite/backup"))
                }
                for number in 0..<10 {
                    let socket = try Socket.sendWithoutReading(port, RawRequest.get("/etclite/backup"))
                    usleep(UInt32(number * 10_000))
                    socket.reset()
                }
                harness.hold(harness.scale.seconds / 2)
                for socket in stalled { socket.close() }
            }
        },
    ]
}
