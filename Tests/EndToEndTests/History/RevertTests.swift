import Foundation
import TestSupport
import Testing

@Suite("Reverting v3 keys", .blocking)
struct RevertTests {
    private let original = ["/app/a": "1", "/app/b": "2", "/app/c": "3"]

    /// Writes `original`, then deletes, changes and creates a key. Returns the indexes before and after that.
    private func makeMistake(_ store: RevertFixture) throws -> (to: String, until: String) {
        try store.put(original)
        let to = try store.index()
        try store.delete("/app/a")
        try store.put(["/app/b": "wrong", "/app/d": "wrong"])
        return (to, try store.index())
    }

    private func numbered(_ count: Int, value: String = "v") -> [String: String] {
        Dictionary(uniqueKeysWithValues: (0..<count).map { ("/app/\(10_000 + $0)", "\(value)\($0)") })
    }

    @Test func revertAfterACompactionIsOneTransactionThatWatchersSeeAndThatCanBeReverted() throws {
        let store = try RevertFixture()
        let to = try makeMistake(store).to
        let revision = try #require(try store.v3.put("/apple", "other"))
        try store.ctl("compaction", "\(revision)", "--physical")
        let wrong = try store.values()
        let beforeRevert = try store.index()
        let watch = try Child(
            Program.client,
            ["--endpoints", "127.0.0.1:\(store.server.port)", "watch", "/", "--prefix", "--rev", "\(revision + 1)"],
            environment: ["ETCDCTL_API": "3"], output: store.testDir("watch"))

        let run = try store.revert(["/app/", "--to", to], answering: "y")
        #expect(run.termination == .exit(0), "\(run.text)")
        #expect(
            run.text.contains("1 to restore, 1 to change, 1 to remove") && run.text.contains("(1 transaction)"),
            "\(run.text)")
        #expect(try store.values() == original.merging(["/apple": "other"]) { $1 })
        #expect(try store.v3.range("/").revision == revision + 1)
        #expect(eventually { watch.text == "PUT\n/app/a\n1\nPUT\n/app/b\n2\nDELETE\n/app/d\n\n" }, "\(watch.text)")

        #expect(try store.revert("/app/", "--to", to, "--yes").text.contains("Nothing to write"))
        #expect(try run.text.contains("--to \(beforeRevert) --until \(store.index()) /app/"))
        #expect(try store.revert("/app/", "--to", beforeRevert, "--yes").succeeded)
        #expect(try store.values() == wrong)
    }

    @Test func nothingIsWrittenWithoutConsentOrBeyondTheHistory() throws {
        let store = try RevertFixture()
        let to = try makeMistake(store).to
        let index = try store.index()
        let dryRun = try store.revert("/app/", "--to", to, "--dry-run", "--yes")
        #expect(dryRun.succeeded && dryRun.text.contains(#"restore   /app/a  (none) -> "1""#), "\(dryRun.text)")
        #expect(try store.revert("/app/", "--to", to).termination == .exit(1))
        #expect(try store.revert(["/app/", "--to", to], answering: "n").termination == .exit(1))
        #expect(try store.revert("/app/", "--to", to, "--until", "1", "--yes").termination == .exit(1))
        #expect(try store.revert("/app/", "--yes").text.contains("needs --to"))
        #expect(try store.index() == index)

        // The history has a gap where it was turned off.
        try store.server.stop()
        try store.server.restart(moreFlags: ["--history-retention", "0"])
        try store.ctl("put", "/app/c", "unrecorded")
        try store.server.stop()
        try store.server.restart()
        let beyond = try store.revert("/app/", "--to", to, "--yes")
        #expect(beyond.termination == .exit(1) && beyond.text.contains("beyond the retained history"), "\(beyond.text)")
        #expect(try store.ctl("get", "/app/a").isEmpty)
    }

    @Test func laterChangesAreConflictsUnlessForced() throws {
        let store = try RevertFixture()
        let (to, until) = try makeMistake(store)
        try store.put(["/app/b": "later", "/app/e": "later"])
        let arguments = ["/app/", "--to", to, "--until", until, "--yes"]
        let run = try store.revert(arguments)
        #expect(run.termination == .exit(1) && run.text.contains("conflict  /app/b"), "\(run.text)")
        #expect(try store.values() == original.merging(["/app/b": "later", "/app/e": "later"]) { $1 })

        let forced = try store.revert(arguments + ["--force"])
        #expect(forced.succeeded && forced.text.contains("overwrites the put"), "\(forced.text)")
        #expect(try store.values() == original.merging(["/app/e": "later"]) { $1 })
        // The printed command forces no further than the first run did.
        try store.put(["/app/b": "latest"])
        #expect(try store.resume(from: forced.text).termination == .exit(1))
        #expect(try store.values()["/app/b"] == "latest")
    }

    @Test func deletedOnlyAndExactNarrowTheRevert() throws {
        let store = try RevertFixture()
        let to = try makeMistake(store).to
        #expect(try store.revert("/app/", "--exact", "--to", to, "--yes").text.contains("matches no v3 key"))
        #expect(try store.revert("/app/", "--deleted-only", "--to", to, "--yes").succeeded)
        #expect(try store.values() == original.merging(["/app/b": "wrong", "/app/d": "wrong"]) { $1 })
        #expect(try store.revert("/app/b", "--exact", "--to", to, "--yes").succeeded)
        #expect(try store.values() == original.merging(["/app/d": "wrong"]) { $1 })
    }

    @Test func changeAfterThePreviewIsAConflictEvenWithForce() throws {
        let store = try RevertFixture()
        let run = try store.revert(["/app/", "--to", try makeMistake(store).to, "--force"], answering: "yes") {
            try store.put(["/app/a": "brief", "/app/b": "later"])
            try store.delete("/app/a")
        }
        #expect(run.termination == .exit(1) && run.text.contains("1 removed, 2 conflicts"), "\(run.text)")
        #expect(try store.values() == ["/app/b": "later", "/app/c": "3"])
    }

    @Test func jsonOutputIsOneObject() throws {
        let store = try RevertFixture()
        let (to, until) = try makeMistake(store)
        try store.put(["/app/b": "later"])
        for (flag, status) in [("--dry-run", "planned"), ("--yes", "written")] {
            let text = try store.revert("/app/", "--to", to, "--until", until, flag, "-w", "json").text
            let line = try #require(text.split(separator: "\n").first { $0.hasPrefix("{") }, "\(text)")
            let object = try #require(try JSONSerialization.jsonObject(with: Data(line.utf8)) as? [String: Any])
            let keys = (object["keys"] as? [[String: Any]] ?? []).map {
                "\($0["key"] ?? "") \($0["action"] ?? "") \($0["status"] ?? "")"
            }
            #expect(keys.sorted() == ["/app/a restore \(status)", "/app/b change conflict", "/app/d remove \(status)"])
            #expect((object["counts"] as? [String: Int])?[status] == 2 && object["finished"] as? Bool == true)
        }
    }

    @Test(arguments: [(limit: 2000, transactions: 1), (limit: 128, transactions: 9)])
    func manyKeysTakeAsFewTransactionsAsTheServerAllows(limit: Int, transactions: Int64) throws {
        let store = try RevertFixture(flags: ["--max-txn-ops", "\(limit)"])
        let values = numbered(1100)
        try store.put(values)
        let to = try store.index()
        try store.ctl("del", "/app/", "--prefix")
        let revision = try store.v3.range("/").revision
        let run = try store.revert("/app/", "--to", to, "--yes")
        #expect(run.succeeded, "\(run.text.suffix(1000))")
        #expect(try store.values() == values)
        #expect(try store.v3.range("/").revision == revision + transactions)
    }

    @Test func valuesAreSplitBySizeAndOneThatCannotFitIsNamed() throws {
        let store = try RevertFixture(flags: ["--max-request-bytes", "4096"])
        let values = numbered(12, value: String(repeating: "x", count: 1000))
        try store.put(values, batch: 1)
        try store.ctl("put", "/app/1", String(repeating: "x", count: 4080))
        let to = try store.index()
        try store.ctl("del", "/app/", "--prefix")
        let run = try store.revert("/app/", "--to", to, "--yes")
        #expect(run.termination == .exit(1) && run.text.contains("skip      /app/1  "), "\(run.text)")
        #expect(try store.values() == values)
    }

    @Test(arguments: [false, true])
    func changesDuringTheBatchesSurvive(isKilled: Bool) throws {
        let store = try RevertFixture(flags: ["--max-txn-ops", "3"], isSlow: true)
        var values = numbered(90)
        try store.put(values, batch: 3)
        let to = try store.index()
        try store.ctl("del", "/app/", "--prefix")
        let revert = try store.startRevert(["/app/", "--to", to, "--yes"])
        try #require(try eventually(within: 60) { try !store.values().isEmpty }, "\(revert.text)")
        if isKilled { revert.kill() } else { revert.send(SIGSTOP) }
        try #require(try store.values().count < 80)
        // One key that is back already, one that is not, and one that another client puts back.
        try store.delete("/app/10000")
        try store.put(["/app/10088": "later", "/app/10089": "v89"])
        values["/app/10000"] = nil
        values["/app/10088"] = "later"
        if isKilled {
            let run = try store.resume(from: revert.text)
            #expect(run.termination == .exit(1) && run.text.contains("2 conflicts left alone"), "\(run.text)")
        } else {
            revert.send(SIGCONT)
            #expect(revert.wait(seconds: 60) == .exit(1))
            #expect(revert.text.contains("88 restored, 1 already reverted, 1 conflict"), "\(revert.text)")
        }
        #expect(try store.values() == values)
    }

    @Test func liveLeaseIsReattachedAndAnEndedOneNeedsAFlag() throws {
        let store = try RevertFixture()
        for lease in ["1", "2", "3"] {
            try #require(try store.v3.call("lease/grant", ["ID": lease, "TTL": "3600"]) != nil)
            try #require(try store.v3.put("/app/k\(lease)", "v", lease: lease) != nil)
        }
        let to = try store.index()
        try store.ctl("del", "/app/", "--prefix")
        try store.ctl("lease", "revoke", "2")
        let plain = try store.revert("/app/", "--to", to, "--yes")
        #expect(
            plain.termination == .exit(1) && plain.text.contains("1 skipped as expired, 2 skipped as locks"),
            "\(plain.text)")
        let run = try store.revert(["/app/", "--to", to, "--force"], answering: "y") {
            try store.ctl("lease", "revoke", "3")
        }
        #expect(run.text.contains(/To undo it, run: .* --force-until \d+/), "\(run.text)")
        #expect(run.termination == .exit(0) && run.text.contains("its lease 0000000000000002 is gone"), "\(run.text)")
        #expect(run.text.contains("1 restored, 2 skipped as expired"), "\(run.text)")
        #expect(try store.values() == ["/app/k1": "v"])

        #expect(try store.revert("/app/", "--to", to, "--restore-expired", "--yes").succeeded)
        try store.ctl("lease", "revoke", "1")
        #expect(try store.values() == ["/app/k2": "v", "/app/k3": "v"])
    }

    @Test func previewShowsThePartOfALongValueThatDiffers() throws {
        let store = try RevertFixture()
        let start = String(repeating: "x", count: 5000)
        try store.put(["/text": start + "old", "/json": #"{"a":"\#(start.prefix(80))","limit":1}"#])
        let to = try store.index()
        try store.put(["/text": start + "new", "/json": #"{"a":"\#(start.prefix(80))","limit":2}"#])
        let text = try store.revert("/", "--to", to, "--dry-run").text
        for pattern in [/-.*xnew/, /\+.*xold/, /- +"limit": 2/, /\+ +"limit": 1/] {
            #expect(text.contains(pattern), "\(text)")
        }
    }

    @Test func largeFileIsNoPlanAndIsNotRead() throws {
        let store = try RevertFixture()
        let file = store.testDir("large")
        try #require(try Run("truncate", ["-s", "1T", file]).succeeded)
        #expect(try store.revert("/", "--to", "1", "--plan", file).text.contains("is not a complete plan"))
    }

    @Test func userRevertsOnlyWhatTheyMayReadAndWrite() throws {
        let store = try RevertFixture()
        try store.put(["/app/a": "1", "/shared/a": "2", "/secret/a": "3"])
        let to = try store.index()
        try store.ctl("del", "/", "--prefix")
        for user in ["root", "alice"] {
            try store.ctl("user", "add", "\(user):pw")
            try store.ctl("role", "add", user)
            try store.ctl("user", "grant-role", user, user)
        }
        try store.ctl("role", "grant-permission", "alice", "readwrite", "/app/", "--prefix")
        try store.ctl("role", "grant-permission", "alice", "read", "/shared/", "--prefix")
        try store.ctl("auth", "enable")
        func keys() throws -> String { try store.ctl("--user", "root:pw", "get", "/", "--prefix", "--keys-only") }

        #expect(try !store.revert("/", "--to", to, "--yes").succeeded)
        let denied = try store.revert("/", "--to", to, "--yes", "--user", "alice:pw")
        #expect(denied.termination == .exit(1) && denied.text.contains("permission denied"), "\(denied.text)")
        #expect(denied.text.contains("/shared/a") && !denied.text.contains("/secret") && !denied.text.contains(":pw"))
        #expect(try keys().isEmpty)
        #expect(try store.revert("/app/", "--to", to, "--yes", "--user", "alice:pw").succeeded)
        #expect(try keys() == "/app/a\n\n")
        #expect(try store.ctl("--user", "root:pw", "history", "/app/a").contains("alice"))
    }

    /// The model: a key that differs between `to` and `until` goes back, unless it was written after `until`.
    @Test(arguments: Soak.seeds(1, soak: 40))
    func randomRevertsAgreeWithAModel(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let store = try RevertFixture(flags: ["--max-txn-ops", "3"])
        let keys = (0..<8).map { "/k\($0)" }
        var values: [String: String] = [:]
        var states = [(index: try store.index(), values: values, written: Set<String>())]
        for round in 0..<12 {
            for _ in 0..<6 {
                let key = random.pick(keys)
                let value = random.chance(40) ? nil : "v\(random.below(3))"
                if let value { try store.put([key: value]) } else { try store.delete(key) }
                let written: Set<String> = value == nil && values[key] == nil ? [] : [key]
                values[key] = value
                states.append((try store.index(), values, written))
            }
            let to = random.below(states.count)
            let until = to + random.below(states.count - to)
            let isForced = random.chance(30)
            let isDeletedOnly = random.chance(30)
            var written = Set<String>()
            var hasConflict = false
            for key in keys {
                let target = states[to].values[key]
                let undone = states[until].values[key]
                let current = values[key]
                if target == undone || target == current { continue }
                if isDeletedOnly, target == nil || undone != nil && current != nil { continue }
                if isDeletedOnly && current != nil
                    || !isForced && states[(until + 1)...].contains(where: { $0.written.contains(key) })
                {
                    hasConflict = true
                } else {
                    values[key] = target
                    written.insert(key)
                }
            }
            let flags = (isForced ? ["--force"] : []) + (isDeletedOnly ? ["--deleted-only"] : [])
            let run = try store.revert(
                ["/", "--to", states[to].index, "--until", states[until].index, "--yes"] + flags)
            try #require(run.termination == .exit(hasConflict ? 1 : 0), "round \(round) \(flags): \(run.text)")
            try #require(try store.values() == values, "round \(round) \(flags): \(run.text)")
            states.append((try store.index(), values, written))
        }
    }
}
