import Foundation
import Testing

@Suite("Wrong clocks", .blocking, .enabled(if: Program.isInstalled("clang"), "clang is not installed"))
struct WrongClockTests {
    private func time(in seconds: Double = 0) -> String {
        Date(timeIntervalSinceNow: seconds).formatted(Date.ISO8601FormatStyle(includingFractionalSeconds: true))
    }

    /// Whether a node that was given a TTL of 1,000 s shows that, and the matching time of day.
    private func hasRightTTL(_ text: String) -> Bool {
        guard let match = text.firstMatch(of: /"expiration":"([^"]+)","ttl":(\d+)/) else { return false }
        return (time(in: 700)...time(in: 1002)).contains(String(match.1)) && (700...1000).contains(Int(match.2) ?? 0)
    }

    @Test(arguments: [3600, -3600])
    func correctionChangesTheTimeOfDayButNoTTL(error: Int) throws {
        let clock = try WrongClock(seconds: error)
        let store = try RevertFixture(environment: clock.environment)
        try store.v2.put("/old", "v", ["ttl": "1000"])
        try clock.set(seconds: 0)
        try #require(try eventually { try hasRightTTL(store.v2.get("/old").text) })
        #expect(try hasRightTTL(store.v2.put("/new", "v", ["ttl": "1000"]).text))
        store.server.kill()
        try store.server.restart()
        let client = store.server.client()
        try client.put("/brief", "v", ["ttl": "1"])
        #expect(try eventually { try client.get("/brief").status == 404 })
        let deletion = try client.request("DELETE", "/v2/keys/new").index
        #expect(try store.revert("/", "--v2", "--to", "@\(deletion - 1)", "--yes", "--force").succeeded)
        #expect(try hasRightTTL(client.get("/old").text) && hasRightTTL(client.get("/new").text))
        let minute = try #require(try client.get("/old").text.firstMatch(of: /"expiration":"(.{16})/)).1
        try store.server.stop()
        #expect(try Program.etcliteutl("get", store.server.directory, "/old", "--json").text.contains(minute))
    }

    @Test(arguments: [3600, -3600])
    func timeAtWhichTheClockWasWrongIsRejectedByAllCommands(error: Int) throws {
        let clock = try WrongClock(seconds: error)
        let files = try TestDirectory()
        let store = try RevertFixture(flags: ["--archive-dir", files("archive")], environment: clock.environment)
        try store.put(["/k": "good"])
        try store.ctl("get", "/k")
        let moment = time()
        try store.ctl("put", "/k", "bad")
        var runs = [try store.revert("/", "--to", moment, "--yes")]
        try clock.set(seconds: 0)
        #expect(try eventually { try hasRightTTL(store.v2.put("/probe", "v", ["ttl": "1000"]).text) })
        runs.append(try store.revert("/", "--to", moment, "--yes"))
        let undelete = [
            "--endpoints", "127.0.0.1:\(store.server.port)", "--command-timeout", "60s", "kube", "undelete", "--yes",
        ]
        runs.append(try Run(Program.client, undelete + ["--since", moment]))
        runs.append(try Run(Program.client, undelete + ["--since", "@1", "--until", moment]))
        #expect(try store.values() == ["/k": "bad"])
        try store.server.stop()
        runs += [
            try Program.etcliteutl("get", store.server.directory, "/k", "--v3", "--at", moment),
            try Program.etcliteutl("replay", store.server.directory, "--to", moment, "--into", files("replayed")),
            try Program.etcliteutl(
                "restore", "--archive", files("archive"), "--to", moment, "--data-dir", files("restored")),
        ]
        for run in runs { #expect(!run.succeeded && run.text.contains(/ambiguous.*may mean index \d+/), "\(run.text)") }
    }

    @Test func listingsSpanAllThatAnAmbiguousTimeMayMean() throws {
        let clock = try WrongClock(seconds: -3600)
        let store = try RevertFixture(environment: clock.environment)
        try store.put(["/k": "early"])
        let moment = time()
        try store.put(["/k": "late"])
        try clock.set(seconds: 0)
        try #require(try eventually { try hasRightTTL(store.v2.put("/probe", "v", ["ttl": "1000"]).text) })
        let directory = store.server.directory
        let texts = [
            try store.ctl("history", "/k", "--since", moment), try store.ctl("history", "/k", "--until", moment),
            try Program.etcliteutl("history", directory, "/k", "--v3", "--since", moment).text,
            try Program.etcliteutl("log", directory, "--since", moment).text,
            try Program.etcliteutl("log", directory, "--to", moment).text,
        ]
        for text in texts {
            #expect(text.contains("note: that time is ambiguous") && text.contains(/\blate\b/), "\(text)")
        }
    }

    @Test func recorderRecordsStepsOfItsClock() throws {
        let clock = try WrongClock()
        let files = try TestDirectory()
        let store = try RevertFixture()
        let words = [
            "record", "--endpoints", "http://127.0.0.1:\(store.server.port)", "--data-dir", files("recording"),
        ]
        let recorder = try Child(Program.offlineTool, words, environment: clock.environment, output: files("log"))
        try #require(eventually(within: 60) { recorder.text.contains(" after revision ") }, "\(recorder.text)")
        func record(_ value: String) throws {
            try store.put(["/k": value])
            try #require(
                try eventually { try Program.etcliteutl("get", files("recording"), "/k").text == value + "\n" })
        }
        try clock.set(seconds: 7200)
        try record("ahead")
        try clock.set(seconds: 0)
        try record("good")
        let moment = time(in: 0.001)
        try record("bad")
        #expect(try Program.etcliteutl("log", files("recording")).text.ranges(of: " step ").count == 2)
        #expect(try Program.etcliteutl("get", files("recording"), "/k", "--at", moment).text == "good\n")
    }

    @Test func oneRunWithASlowClockEndsNoTTL() throws {
        let clock = try WrongClock(seconds: -7200)
        let store = try RevertFixture()
        try store.v2.put("/old", "v", ["ttl": "1000"])
        try store.server.stop()
        try store.server.restart(environment: clock.environment)
        try store.ctl("put", "/k", "good")
        try store.server.stop()
        try store.server.restart(environment: [:])
        #expect(try store.server.client().get("/old").text.contains(/"ttl":\d{3,4}/))
    }

    @Test func timeBeforeTheFirstEntryOrLongAfterAnArchiveIsRejected() throws {
        let files = try TestDirectory()
        let store = try RevertFixture(flags: ["--archive-dir", files("archive")])
        try store.put(["/k": "v"])
        #expect(try store.revert("/", "--to", "1h ago", "--yes").text.contains("before the first recorded entry"))
        #expect(
            try store.revert("/", "--to", "@1", "--until", time(in: 3600), "--yes").text.contains("is in the future"))
        #expect(try store.values() == ["/k": "v"])
        try store.server.stop()
        for run in [
            try Program.etcliteutl("get", files("archive"), "/k", "--v3", "--at", time(in: 3600)),
            try Program.etcliteutl(
                "restore", "--archive", files("archive"), "--to", time(in: 3600), "--data-dir", files("new")),
        ] { #expect(!run.succeeded && run.text.contains("long after the last entry"), "\(run.text)") }
    }

    @Test func startWithAClockThatIsAheadKeepsTheHistory() throws {
        let clock = try WrongClock(seconds: 30 * 86400)
        // With a state too large for a base snapshot, old segments expire in the archiver's first step.
        let store = try RevertFixture(flags: ["--history-max-bytes", "\(4 << 20)"])
        for key in 0..<12 { try store.put(["/large/\(key)": String(repeating: "x", count: 400_000)]) }
        try store.server.stop()
        try FileManager.default.removeItem(atPath: store.server.directory + "/member/history")
        try store.server.restart()
        try store.ctl("put", "/k", "old value")
        try store.ctl("del", "/k")
        try store.server.stop()
        try store.server.restart(environment: clock.environment)
        try store.server.stop()
        #expect(try Program.etcliteutl("history", store.server.directory, "/k").text.contains("old value"))
    }

    @Test func memberWithAWrongClockIsOutvotedAndItsOffsetIsExported() throws {
        let clock = try WrongClock(seconds: 3600)
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir)
        try cluster["a"].environment = clock.environment
        try cluster.start()
        for member in cluster.members {
            func offsetMinutes() throws -> [Double] {
                let values = try MetricsPage(port: member.port).values
                return values.filter { $0.key.hasPrefix("etclite_clock_offset_seconds") }.map {
                    ($0.value / 60).rounded()
                }
                .sorted()
            }
            try #require(try eventually { try offsetMinutes() == [0, 0, 60] })
            #expect(try hasRightTTL(member.client().put("/k", "v", ["ttl": "1000"]).text))
        }
    }
}
