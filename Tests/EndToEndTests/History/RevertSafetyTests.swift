import Foundation
import Testing

@Suite("A revert makes nothing worse", .blocking)
struct RevertSafetyTests {
    private let values = Dictionary(uniqueKeysWithValues: (100..<190).map { ("/app/\($0)", "v\($0)") })

    /// Deletes `values`, and stops their revert after its first write.
    private func pausedRevert() throws -> (RevertFixture, Child) {
        let store = try RevertFixture(flags: ["--max-txn-ops", "3"], isSlow: true)
        try store.put(values, batch: 3)
        let to = try store.index()
        try store.ctl("del", "/app/", "--prefix")
        let revert = try store.startRevert(["/app/", "--to", to, "--yes"])
        try #require(try eventually(within: 60) { try !store.values().isEmpty }, "\(revert.text)")
        revert.send(SIGSTOP)
        try #require(try store.values().count < 80)
        return (store, revert)
    }

    @Test func interruptedRevertFinishesAfterTheHistoryHasLostTheValues() throws {
        let (store, revert) = try pausedRevert()
        revert.kill()
        let modes = try store.plans().map {
            try FileManager.default.attributesOfItem(atPath: $0)[.posixPermissions] as? NSNumber
        }
        #expect(modes.map { $0?.intValue } == [0o600])
        try store.server.stop()
        try FileManager.default.removeItem(atPath: store.server.directory + "/member/history")
        try store.server.restart()
        let run = try store.resume(from: revert.text)
        #expect(run.succeeded, "\(run.text)")
        #expect(
            try store.ctl("get", "/app/", "--prefix", "--print-value-only")
                == values.values.sorted().map { $0 + "\n" }.joined())
        #expect(try store.plans().isEmpty)
    }

    @Test func nothingIsWrittenIfThePlanCannotBeSaved() throws {
        let store = try RevertFixture()
        let to = try store.index()
        try store.put(["/k": "v"])
        let run = try Run(
            Program.client,
            ["revert", "/", "--to", to, "--yes", "--endpoints", "http://127.0.0.1:\(store.server.port)"],
            environment: ["TMPDIR": store.testDir("absent")])
        #expect(!run.succeeded && run.text.contains("set TMPDIR"), "\(run.text)")
        #expect(try store.values() == ["/k": "v"])
    }

    @Test func undoCommandsKeepWhatOthersWroteDuringAndAfterTheRevert() throws {
        let (store, revert) = try pausedRevert()
        try store.put(["/app/during": "v"])
        revert.send(SIGCONT)
        try #require(revert.wait(seconds: 60) == .exit(0), "\(revert.text)")
        try store.put(["/app/after": "v"])
        for match in revert.text.matches(of: /To undo it.* (--to \d+(?: --until \d+)?)/) {
            #expect(try store.revert(["/app/", "--yes"] + match.1.components(separatedBy: " ")).succeeded)
        }
        #expect(try store.values() == ["/app/during": "v", "/app/after": "v"])
    }

    @Test func keysOfLocksChangeOnlyWithForce() throws {
        let store = try RevertFixture()
        func lock(lease: String) throws {
            try #require(try store.v3.call("lease/grant", ["ID": lease, "TTL": "3600"]) != nil)
            try #require(try store.v3.call("lock/lock", ["name": V3JSONClient.base64("/lock"), "lease": lease]) != nil)
        }
        try lock(lease: "10")
        let to = try store.index()
        try store.delete("/lock/a")
        try lock(lease: "11")
        #expect(try store.revert("/", "--to", to, "--yes").text.contains("2 skipped as locks"))
        #expect(try Array(store.values().keys) == ["/lock/b"])
        #expect(try store.revert("/", "--to", to, "--yes", "--force").succeeded)
        #expect(try Array(store.values().keys) == ["/lock/a"])
    }

    @Test(arguments: [true, false])
    func v2NodeDoesNotOutliveADirectoryThatStaysGone(hasExpired: Bool) throws {
        let store = try RevertFixture()
        try #require(try store.v2.request("PUT", "/v2/keys/session?dir=true&ttl=3600").isSuccess)
        try store.v2.put("/session/sub/k", "v")
        let to = try store.index()
        try store.remove("/session/sub/k")
        let until = try store.index()
        if hasExpired {
            _ = try store.v2.request("PUT", "/v2/keys/session?dir=true&prevExist=true&ttl=1")
        } else {
            try store.remove("/session")
        }
        try #require(try eventually { try store.nodes().isEmpty })
        for arguments in [["/", "--until", until], ["/session/sub/k"]] {
            #expect(try store.revert(arguments + ["--v2", "--to", to, "--yes", "--force"]).succeeded)
            #expect(
                try hasExpired ? store.nodes().isEmpty : store.v2.get("/session/sub/k").decodeBody().node?.ttl != nil)
        }
    }
}
