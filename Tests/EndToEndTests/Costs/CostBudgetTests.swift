import EtcdProto
import Foundation
import SwiftProtobuf
import TestSupport
import Testing

/// Compares the work that the server does for a request with `budgets.txt`. Counts, unlike times, are the same on any
/// machine.
@Suite("The cost of a request", .blocking)
struct CostBudgetTests {
    private static let directory = Repository.endToEndTests + "/Costs"
    private static let countNames = ["allocations", "wake-ups", "syncs", "steps"]
    /// Set by `tools/release`. Only an optimized program has the allocations, and the speed that fills batches.
    private static let isOptimized = ProcessInfo.processInfo.environment["ETCLITE_TEST_OPTIMIZED"] != nil

    @Test func noRequestExceedsItsBudget() throws {
        try Program.skipUnlessMemoryIsMeasurable()
        let rows = try String(contentsOfFile: Self.directory + "/budgets.txt", encoding: .utf8).split(separator: "\n")
            .filter { !$0.hasPrefix("#") }.map { $0.split(separator: " ").map(String.init) }
        #expect(Set(rows.map { $0[0] }) == Set(CountedServer.Request.allCases.map(\.rawValue)))
        let server = try CountedServer(source: Self.directory + "/counters.c")
        for row in rows {
            let budgets = row[2...].map {
                $0.hasPrefix("(") && !Self.isOptimized ? nil : $0.trimmingCharacters(in: ["(", ")"])
            }
            guard budgets.contains(where: { $0 != nil }) else { continue }
            let request = try #require(CountedServer.Request(rawValue: row[0]))
            let batch = try #require(Int(row[1]))
            let counts =
                batch == 1 || request == .get
                ? try server.typicalCounts(of: request, inBatchesOf: batch)
                : try server.meanCounts(of: request, inBatchesOf: batch)
            print("cost of", row[0], row[1], zip(Self.countNames, counts).map { "\($0) \(String(format: "%.2f", $1))" })
            #expect(counts[0] > 0 && counts[1] > 0 && counts[3] > 0, "the counters work")
            for case (let column, let text?) in budgets.enumerated() {
                let budget = try #require(Double(text))
                #expect(counts[column] <= budget, "\(Self.countNames[column]) of one \(row[0]) in batches of \(batch)")
            }
        }
    }
}

/// A member with 1,000 stored keys whose work is counted, and a gRPC connection to it.
private final class CountedServer {
    enum Request: String, CaseIterable {
        case put, get, list
        case guardedTxn = "guarded-txn"
        case watchedPut = "watched-put"
    }

    private let testDir: TestDirectory
    private let server: Server
    private let connection: BatchConnection
    private var sent = 0
    private var isWatching = false

    private static let keys = 1000
    private static let value = Data(repeating: 7, count: 128)

    init(source: String) throws {
        testDir = try TestDirectory()
        let compiled = try Run("clang", ["-O1", "-shared", "-fPIC", "-o", testDir("counters.so"), source, "-ldl"])
        guard compiled.succeeded else { throw Failure(compiled.text) }
        try Files.write(Array(repeating: 0, count: 32), to: testDir("counters"))
        // The steps of a scrub would count for whichever request is being measured when it starts.
        server = try Server(
            testDir("data"), flags: ["--scrub-interval", "0"],
            environment: ["LD_PRELOAD": testDir("counters.so"), "COUNTERS_FILE": testDir("counters")])
        connection = try BatchConnection(port: server.port)
        for start in stride(from: 0, to: Self.keys, by: 100) {
            try connection.call("KV/Put", (start..<start + 100).map { Self.put("/stored/\($0)") })
        }
        try waitForFlush()
    }

    /// The first decile. It leaves out the flushes, whatever else is periodic, and the connections of the threads that
    /// the read pool starts after a slow read.
    func typicalCounts(of request: Request, inBatchesOf batch: Int) throws -> [Double] {
        var readings = [try counters()]
        for _ in 0..<200 {
            try send(request, count: batch)
            readings.append(try counters())
        }
        return (0..<4).map { column in
            zip(readings, readings.dropFirst()).map { $1[column] - $0[column] }.sorted()[20] / Double(batch)
        }
    }

    /// The mean, which includes flushing the changes.
    func meanCounts(of request: Request, inBatchesOf batch: Int) throws -> [Double] {
        try waitForFlush()
        let before = try counters()
        for _ in 0..<200 { try send(request, count: batch) }
        try waitForFlush()
        return zip(before, try counters()).map { ($1 - $0) / Double(200 * batch) }
    }

    private func send(_ request: Request, count: Int) throws {
        let numbers = sent..<sent + count
        sent += count
        switch request {
        case .put: try connection.call("KV/Put", numbers.map { Self.put("/new/\($0)") })
        case .get:
            try connection.call(
                "KV/Range", numbers.map { Self.range("/stored/\($0 % Self.keys)") }, minResponseBytes: 128)
        case .list:
            try connection.call(
                "KV/Range", numbers.map { _ in Self.range("/stored/", "/stored0") }, minResponseBytes: 128_000)
        case .guardedTxn: try connection.call("KV/Txn", numbers.map { Self.create("/guarded/\($0)") })
        case .watchedPut:
            if !isWatching { try watch("/watched/", "/watched0") }
            try connection.call("KV/Put", numbers.map { Self.put("/watched/\($0)") }, minResponseBytes: 128)
        }
    }

    private func watch(_ key: String, _ end: String) throws {
        let request = Etcdserverpb_WatchRequest.with {
            $0.createRequest.key = Data(key.utf8)
            $0.createRequest.rangeEnd = Data(end.utf8)
        }
        try connection.open("Watch/Watch", request)
        isWatching = true
    }

    private func counters() throws -> [Double] {
        try Files.read(testDir("counters")).withUnsafeBytes { bytes in
            (0..<4).map { Double(bytes.loadUnaligned(fromByteOffset: 8 * $0, as: Int64.self)) }
        }
    }

    private func waitForFlush() throws {
        let marker = "/flushed/\(sent)"
        sent += 1
        try connection.call("KV/Put", [Self.put(marker)])
        let query = "SELECT count(*) FROM newest WHERE key = CAST('\(marker)' AS BLOB)"
        guard
            try eventually(
                within: 60, { try Program.sqlite3(testDir("data/member/tree.db"), query).text.hasPrefix("1") })
        else {
            throw Failure("the server did not flush")
        }
    }

    private static func put(_ key: String) -> Etcdserverpb_PutRequest {
        .with {
            $0.value = value
            $0.key = Data(key.utf8)
        }
    }

    private static func range(_ key: String, _ end: String = "") -> Etcdserverpb_RangeRequest {
        .with {
            $0.key = Data(key.utf8)
            $0.rangeEnd = Data(end.utf8)
        }
    }

    /// The transaction with which kube-apiserver writes.
    private static func create(_ key: String) -> Etcdserverpb_TxnRequest {
        .with {
            $0.compare = [
                .with {
                    $0.key = Data(key.utf8)
                    $0.target = .mod
                    $0.modRevision = 0
                }
            ]
            $0.success = [.with { $0.requestPut = put(key) }]
            $0.failure = [.with { $0.requestRange = range(key) }]
        }
    }
}

/// An HTTP/2 connection that sends many calls in one write, with indexed header fields as gRPC's own clients do.
private final class BatchConnection {
    private let socket: RawClient
    private var nextStream: UInt32 = 1
    /// The values in the dynamic table, newest first.
    private var table: [String] = []

    private enum FrameType: UInt8 {
        case data = 0
        case headers = 1
        case reset = 3
        case settings = 4
        case goAway = 7
        case windowUpdate = 8
    }

    init(port: UInt16) throws {
        socket = try RawClient(port: Int(port), seconds: 60)
        socket.send("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        // Windows that no test exhausts.
        socket.send(
            Self.frame(.settings, stream: 0, [0, 4, 0x70, 0, 0, 0])
                + Self.frame(.windowUpdate, stream: 0, [0x70, 0, 0, 0]))
    }

    /// Makes unary calls, and waits for their ends.
    ///
    /// - Parameter minResponseBytes: Waits for this much data for each, on any stream.
    func call(_ method: String, _ requests: [some Message], minResponseBytes: Int = 1) throws {
        socket.send(try requests.flatMap { try frames(method, $0, endsStream: true) })
        try receive(ends: requests.count, bytes: minResponseBytes * requests.count)
    }

    /// Opens a stream, and waits for its first response.
    func open(_ method: String, _ request: some Message) throws {
        socket.send(try frames(method, request, endsStream: false))
        try receive(ends: 0, bytes: 1)
    }

    private func receive(ends: Int, bytes: Int) throws {
        var ends = ends
        var bytes = bytes
        while ends > 0 || bytes > 0 {
            let header = try socket.receive(9)
            let payload = try socket.receive(header[..<3].reduce(0) { $0 << 8 | Int($1) })
            switch FrameType(rawValue: header[3]) {
            case .data: bytes -= payload.count
            case .headers: ends -= Int(header[4] & 1)
            case .reset, .goAway: throw Failure("the server ended a call")
            default: break
            }
        }
    }

    private func frames(_ method: String, _ request: some Message, endsStream: Bool) throws -> [UInt8] {
        defer { nextStream += 2 }
        let message: [UInt8] = try request.serializedBytes()
        return Self.frame(.headers, flags: 4, stream: nextStream, headerBlock("/etcdserverpb." + method))
            + Self.frame(
                .data, flags: endsStream ? 1 : 0, stream: nextStream, [0] + Self.bigEndian(message.count) + message)
    }

    /// RFC 7541: `:method` and `:scheme` are static entries, and the names `:path` and `content-type` have the numbers
    /// 4 and 31.
    private func headerBlock(_ path: String) -> [UInt8] {
        func literal(name: UInt8, _ value: String) -> [UInt8] { [0x40 | name, UInt8(value.utf8.count)] + value.utf8 }
        func indexed(_ value: String, name: UInt8) -> [UInt8] {
            if let position = table.firstIndex(of: value) { return [0x80 | UInt8(62 + position)] }
            table.insert(value, at: 0)
            return literal(name: name, value)
        }
        return [0x83, 0x86] + indexed(path, name: 4) + indexed("application/grpc", name: 31)
    }

    private static func frame(_ type: FrameType, flags: UInt8 = 0, stream: UInt32, _ payload: [UInt8]) -> [UInt8] {
        Array(bigEndian(payload.count).dropFirst()) + [type.rawValue, flags] + bigEndian(Int(stream)) + payload
    }

    private static func bigEndian(_ number: Int) -> [UInt8] {
        withUnsafeBytes(of: UInt32(number).bigEndian) { Array($0) }
    }
}
