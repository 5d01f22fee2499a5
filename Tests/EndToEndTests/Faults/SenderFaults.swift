import Foundation
import TestSupport

/// Clients that send invalid data, send too slowly, send too much, or send nothing.
extension FaultScenario {
    /// The number of idle connections per member. It leaves some of the member's descriptors for other clients.
    private static let idleConnections = 700

    static let senderFaults: [FaultScenario] = [
        FaultScenario("requests sent byte by byte, some never finished", .clients) { harness, _ in
            try harness.forEachTargetConcurrently { port in
                let requests = [
                    RawRequest.put("/drip", "value=" + String(repeating: "x", count: 200)),
                    RawRequest.get("/v2/keys/load"),
                    "PUT /v2/keys/drip HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\nffff\r\n"
                        + String(repeating: "y", count: 999),
                ]
                let sockets = try (0..<30).map { (try Socket(connectingTo: port), Array(requests[$0 % 3].utf8)) }
                for number in 0..<Int(harness.scale.seconds) {
                    for (socket, bytes) in sockets where number < bytes.count { try? socket.send([bytes[number]]) }
                    sleep(1)
                }
            }
        },
        FaultScenario("hundreds of large requests that lack their last byte", .clients) { harness, _ in
            try harness.forEachTargetConcurrently { port in
                let bytes = Array(
                    RawRequest.put("/lacks", "value=" + String(repeating: "x", count: 1_000_000)).utf8.dropLast())
                var sockets = try (0..<400).map { _ in
                    (socket: try Socket(connectingTo: port, timeoutSeconds: 1), rest: bytes[...])
                }
                // Each socket repeatedly sends as much as the server accepts.
                for _ in 0..<8 {
                    for number in sockets.indices {
                        sockets[number].rest = sockets[number].socket.sendNonBlocking(sockets[number].rest)
                    }
                    harness.hold(harness.scale.seconds / 8)
                }
                for (socket, _) in sockets { socket.close() }
            }
        },
        FaultScenario("many idle connections", .clients) { harness, _ in
            try harness.forEachTargetConcurrently { port in
                let starts = [
                    "", "GET /v2/keys/load HTTP/1.1\r\nHo", RawRequest.get("/version"),
                    RawRequest.get("/v2/keys/load?wait=true&recursive=true"),
                ]
                let sockets = try (0..<idleConnections).map {
                    try Socket.sendWithoutReading(port, starts[$0 % starts.count])
                }
                harness.hold()
                for socket in sockets { socket.close() }
            }
        },
        FaultScenario("garbage", .clients) { harness, generator in
            let seed = generator.next()
            try harness.forEachTargetConcurrently { port in
                var generator = SeededGenerator(seed: seed &+ UInt64(port))
                let fragments: [[UInt8]] = [
                    [0x16, 0x03, 0x01, 0x02, 0x00, 0x01, 0x00, 0x01, 0xfc, 0x03, 0x03],
                    Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8),
                    Array("ETCLITE/PEER/1\r\n".utf8),
                    Array("GET / HTTP/1.1\r\n".utf8) + Array(repeating: 0x41, count: 70_000),
                    Array("PUT /v2/keys/g HTTP/1.1\r\nContent-Length: 99999999999\r\n\r\n".utf8),
                    Array("PUT /v2/keys/g HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\nffffffffffffffff\r\n".utf8),
                    Array("\r\n\r\n\r\n".utf8),
                ]
                for number in 0..<300 {
                    let socket = try Socket(connectingTo: port, timeoutSeconds: 1)
                    let bytes = generator.bytes(generator.below(3000))
                    try? socket.send(number % 2 == 0 ? bytes : generator.pick(fragments) + bytes)
                    switch generator.below(3) {
                    case 0: socket.reset()
                    case 1: socket.finishSending()
                    default: socket.close()
                    }
                }
            }
        },
        FaultScenario("paths of thousands of levels", .clients) { harness, _ in
            let deep = String(repeating: "/a", count: 20_000)
            let longName = "/" + String(repeating: "n", count: 60_000)
            let encoded = String(repeating: "/%61", count: 5000)
            try harness.forEachTargetConcurrently { port in
                for path in [deep, longName, encoded] {
                    for method in ["PUT", "POST", "GET", "DELETE"] {
                        let socket = try Socket(connectingTo: port)
                        let form = method == "PUT" || method == "POST" ? "value=1" : ""
                        let more =
                            method == "GET" ? "?wait=false&recursive=true" : method == "DELETE" ? "?recursive=true" : ""
                        try? socket.send(
                            Array(
                                ("\(method) /v2/keys\(path)\(more) HTTP/1.1\r\nHost: x\r\nContent-Type: application/x-www-form-urlencoded\r\n"
                                    + "Content-Length: \(form.utf8.count)\r\n\r\n\(form)").utf8))
                        let status = socket.receiveStatus()
                        if let status, (200..<300).contains(status) {
                            throw Failure("\(method) of a path of \(path.utf8.count) bytes: \(status)")
                        }
                    }
                }
            }
        },
        FaultScenario("clients that exhaust all descriptors", .clients) { harness, _ in
            try harness.forEachTargetConcurrently { port in
                var sockets: [Socket] = []
                // The accept backlog may fill up first, in which case no more connections can be opened.
                while sockets.count < FaultHarness.maxDescriptors + 100,
                    let socket = try? Socket.sendWithoutReading(
                        port, sockets.count % 2 == 0 ? RawRequest.get("/version") : "")
                { sockets.append(socket) }
                harness.hold(harness.scale.seconds / 2)
                for socket in sockets { socket.close() }
            }
        },
        FaultScenario("values of 1 MB at full speed", .clients) { harness, _ in
            let value = String(repeating: "w", count: 1_000_000)
            try harness.forEachTargetConcurrently { port in
                let end = monotonicSeconds + harness.scale.seconds
                let client = HTTPClient(port: port)
                var number = 0
                while monotonicSeconds < end {
                    number += 1
                    let response = try client.putWithoutEcho("/megabytes/\(port)/\(number % 3)", value)
                    // Rejections are acceptable in this scenario.
                    if !response.isSuccess { usleep(100_000) }
                }
            }
        },
    ]
}
