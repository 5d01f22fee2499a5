import Foundation
import Testing

/// docs/metrics.md, the alert rules and the dashboard, against real members, a real Prometheus and a real etcd.
@Suite("Monitoring", .blocking)
struct MonitoringTests {
    private static let files = Repository.root + "/tools/packaging/monitoring"
    /// The rows of docs/metrics.md by metric name. A name that ends in `*` is a prefix.
    private static func table() throws -> [String: (type: String, status: String)] {
        let text = String(decoding: try Files.read(Repository.root + "/docs/metrics.md"), as: UTF8.self)
        var rows: [String: (type: String, status: String)] = [:]
        for line in text.components(separatedBy: "\n") where line.hasPrefix("| `") {
            let cells = line.components(separatedBy: "|").map {
                $0.trimmingCharacters(in: CharacterSet(charactersIn: " `"))
            }
            #expect(rows.updateValue((cells[2], cells[3]), forKey: cells[1]) == nil, "\(cells[1]) is listed twice")
        }
        return rows
    }

    private static func remoteFlags(in testDir: TestDirectory) -> [String] {
        ["--archive-remote=:local:" + testDir("remote"), "--archive-interval=2s"]
    }

    /// Three members with every optional metric, after a little traffic.
    private static func cluster(in testDir: TestDirectory, flags: [String] = []) throws -> LocalCluster {
        let cluster = try LocalCluster(
            ["a", "b", "c"], in: testDir, flags: ["--metrics=extensive", "--auto-tls"] + flags)
        for member in cluster.members {
            try FileManager.default.createDirectory(
                atPath: testDir(member.name + "-archive"), withIntermediateDirectories: true)
            member.flags += [
                "--archive-dir", testDir(member.name + "-archive"),
                "--listen-metrics-urls=https://127.0.0.1:\(try Ports.free())",
            ]
        }
        try cluster.start()
        for port in cluster.ports { try sendTraffic(to: port) }
        return cluster
    }

    private static func sendTraffic(to port: UInt16) throws {
        _ = try V3JSONClient(port: port).put("/k", "v")
        _ = try V3JSONClient(port: port).call("kv/range", ["key": V3JSONClient.base64("/k")])
        _ = try HTTPClient(port: port).put("/k", "v")
        _ = try HTTPClient(port: port).request("GET", "/readyz")
    }

    @Test("docs/metrics.md lists exactly the metrics that a member serves, with their types")
    func tableMatchesServedMetrics() throws {
        let testDir = try TestDirectory()
        let cluster = try Self.cluster(in: testDir, flags: Self.remoteFlags(in: testDir))
        let listed = try Self.table().filter { !["absent", "proxy"].contains($0.value.status) }.mapValues(\.type)
        var served: [String: String] = [:]
        // A busy member omits the number of keys.
        _ = try eventually {
            served = try MetricsPage(port: cluster.ports[0]).types
            return served == listed
        }
        #expect(Set(served.keys).union(listed.keys).filter { served[$0] != listed[$0] }.sorted() == [])
    }

    @Test(
        "Every metric of a real etcd is in docs/metrics.md, and ours of the same name has its type, labels and buckets",
        .enabled(if: Program.isInstalled("etcd"), "needs etcd"))
    func metricsHaveEtcdsShape() throws {
        let testDir = try TestDirectory()
        let port = try Ports.free()
        let peer = "http://127.0.0.1:\(try Ports.free())"
        let etcd = try Child(
            "etcd",
            [
                "--data-dir", testDir("etcd"), "--listen-client-urls=http://127.0.0.1:\(port)",
                "--advertise-client-urls=http://127.0.0.1:\(port)", "--listen-peer-urls", peer,
                "--initial-advertise-peer-urls",
                peer, "--initial-cluster", "default=" + peer, "--metrics=extensive",
            ], output: testDir("etcd.log"))
        try #require(eventually(within: 60) { (try? V3JSONClient(port: port).put("/k", "v")) != nil }, "\(etcd.text)")
        let server = try Server(testDir("data"), flags: ["--metrics=extensive"])
        for port in [port, server.port] { try Self.sendTraffic(to: port) }
        let theirs = try MetricsPage(port: port)
        let ours = try MetricsPage(port: server.port)
        let table = try Self.table()
        etcd.kill()
        let prefixes = table.keys.filter { $0.hasSuffix("*") }.map { $0.dropLast() }
        let ourTypes = ours.types
        for (name, type) in theirs.types {
            #expect(table[name] != nil || prefixes.contains(where: name.hasPrefix), "\(name) is not listed")
            #expect(ourTypes[name] ?? type == type, "\(name)")
        }
        let ourShapes = ours.shapes
        for (series, shape) in theirs.shapes { #expect(ourShapes[series] ?? shape == shape, "\(series)") }
    }

    @Test(
        "The alert rules are valid and fire as their unit tests expect",
        .enabled(if: Program.isInstalled("promtool"), "needs promtool"))
    func rulesPassPromtool() throws {
        for arguments in [
            ["check", "rules", Self.files + "/alerts.yml"], ["test", "rules", Self.files + "/alerts-test.yml"],
        ] {
            let run = try Run("promtool", arguments, seconds: 600)
            #expect(run.succeeded, "\(run.text)")
        }
    }

    @Test(
        "Prometheus scrapes a cluster, and every dashboard query and every series of the rules has data",
        .enabled(if: ["prometheus", "promtool"].allSatisfy(Program.isInstalled), "needs prometheus"))
    func prometheusAnswersDashboardAndRules() throws {
        let testDir = try TestDirectory()
        let cluster = try Self.cluster(in: testDir, flags: Self.remoteFlags(in: testDir))
        try Files.write(Array(try MetricsPage(port: cluster.ports[0]).text.utf8), to: testDir("page"))
        let lint = try Run("sh", ["-c", #"promtool check metrics <"$0""#, testDir("page")])
        // Some of etcd's names break the naming conventions, as does the unit of one name that is already released.
        let complaints = lint.text.split(separator: "\n").filter {
            !($0.hasPrefix("etcd_") && $0.contains(" suffix"))
                && !$0.hasPrefix("etclite_tls_days_until_expiry use base unit")
        }
        #expect(complaints == [])

        let recorderAddress = "127.0.0.1:\(try Ports.free())"
        let flags = ["--data-dir", testDir("recording"), "--listen-metrics-urls", "http://" + recorderAddress]
        let recorder = try Child(
            Program.offlineTool, ["record", "--endpoints", "127.0.0.1:\(cluster.ports[0])"] + flags,
            output: testDir("recorder.log"))
        defer { recorder.kill() }
        let configuration = """
            global: {scrape_interval: 2s, evaluation_interval: 2s}
            rule_files: ['\(Self.files)/alerts.yml']
            scrape_configs:
              - {job_name: recorder, static_configs: [{targets: ['\(recorderAddress)']}]}
              - {job_name: etcd, static_configs: [{targets: \(cluster.ports.map { "127.0.0.1:\($0)" })}]}
            """
        try Files.write(Array(configuration.utf8), to: testDir("prometheus.yml"))
        let port = try Ports.free()
        let prometheus = try Child(
            "prometheus",
            [
                "--config.file", testDir("prometheus.yml"), "--storage.tsdb.path", testDir("tsdb"),
                "--web.listen-address=127.0.0.1:\(port)",
            ], output: testDir("prometheus.log"))
        func hasData(_ query: String) -> Bool {
            let response = try? HTTPClient(port: port).request("POST", "/api/v1/query", ["query": query])
            return response?.text.contains(#""value":["#) == true
        }
        var waiting = try Self.dashboardQueries() + Self.ruleSeries() + ["count(up == 1) == 4"]
        #expect(waiting.count > 40)
        _ = eventually(within: 90) {
            waiting = Array(waiting.drop(while: hasData))
            return waiting.isEmpty
        }
        #expect(waiting.filter { !hasData($0) } == [], "\(prometheus.text)")
        let rules = try HTTPClient(port: port).request("GET", "/api/v1/rules").text
        #expect(rules.contains("EtcliteNoLeader") && !rules.contains(#""health":"err""#), "\(rules)")
    }

    private static func dashboardQueries() throws -> [String] {
        struct Dashboard: Decodable {
            struct Target: Decodable { let expr: String }
            struct Panel: Decodable { let targets: [Target] }
            let panels: [Panel]
        }
        let dashboard = try JSONDecoder().decode(Dashboard.self, from: Data(try Files.read(files + "/dashboard.json")))
        return dashboard.panels.flatMap(\.targets).map {
            $0.expr.replacing("$job", with: "etcd").replacing("$__rate_interval", with: "5m")
        }
    }

    /// A rule with a misspelt series would never fire. The reasons are left out, because a healthy cluster has none.
    private static func ruleSeries() throws -> [String] {
        let rules = String(decoding: try Files.read(files + "/alerts.yml"), as: UTF8.self)
        let text = rules.replacing(/\{reason=[^}]*\}/, with: "")
        return Set(text.matches(of: /(?:etcd|etclite|grpc_server|process)_[a-z_]+(?:\{[^}]*\})?/).map { String($0.0) })
            .sorted()
    }
}
