import Foundation
import Testing

@Suite("No command succeeds over keys that it has not looked at", .blocking)
struct CompleteResultTests {
    private let store: RevertFixture
    private let shell: ShellSession

    init() throws {
        store = try RevertFixture(flags: ["--bcrypt-cost=4"])
        shell = ShellSession(in: store.testDir, port: store.server.port)
    }

    @Test func keysOfTheOtherAPIFailACommandThatNamesNone() throws {
        try store.put(["/app/new": "1"])
        _ = try store.v2.put("/app/old", "1")
        let index = try store.index()
        try shell("etcliteutl backup data old.db")
        _ = try store.v2.put("/app/old", "2")
        try shell.expect("etclitectl revert /app/ --to \(index) --yes", exits: 0, saying: "matching v2 keys are left")
        for line in [
            "etclitectl dump /app/", "etcliteutl dump data /app/",
        ] {
            try shell.expect(line, exits: 1, saying: "--v2 or --v3")
        }
        for line in [
            "etclitectl diff /app/ --from \(index)", "etclitectl diff /app/ --source old.db",
            "etcliteutl diff old.db data /app/",
        ] {
            try shell.expect(line + " --exit-code", exits: 2, saying: "--v2 or --v3")
            try shell.expect(line + " --exit-code --v3", exits: 0, saying: "No differences")
            try shell.expect(line + " --exit-code --v2", exits: 1, saying: "/app/old")
        }
    }

    @Test func v2KeysCountOnlyIfTheyExistedSinceThePointInTime() throws {
        _ = try store.v2.put("/app/old", "1")
        let early = try store.index()
        try store.remove("/app")
        try store.put(["/app/new": "1"])
        try shell.expect("etclitectl dump /app/ --at @2", exits: 0, saying: "/app/new")
        try shell.expect("etclitectl dump /app/ --at \(early)", exits: 1, saying: "--v2 or --v3")
    }

    @Test func closedV2KeysCountIfThereAreAny() throws {
        try store.put(["/app/new": "1"])
        let enable = "etclitectl auth enable"
        try shell("etclitectl user add root:r; etclitectl user grant-role root root; \(enable)")
        try shell.expect("etclitectl dump --user root:r", exits: 0, saying: "/app/new")
        try shell("etclitectl auth disable --user root:r; ETCDCTL_API=2 etclitectl set /old 1; \(enable)")
        try shell.expect("etclitectl dump --user root:r", exits: 1, saying: "--v2 or --v3")
    }

    @Test func snapshotOfEtcdHasNoAnswerAboutV2() throws {
        try store.put(["/a": "1"])
        try shell("etcliteutl backup data old.db; etcliteutl export old.db etcd.db")
        try shell.expect("etcliteutl diff etcd.db etcd.db --v2 --exit-code", exits: 2, saying: "lacks the v2 keys")
        try shell.expect("etcliteutl dump etcd.db --v2", exits: 1, saying: "lacks the v2 keys")
    }

    @Test func scriptDoesNotGetTheV2ValueOfADeletedV3Key() throws {
        _ = try store.v2.put("/key", "stale")
        let get = "unset ETCDCTL_API; etclitectl get /key 2>/dev/null"
        #expect(try shell(get) == "stale\n")
        try shell("etclitectl put /key new; etclitectl del /key")
        #expect(try shell(get).isEmpty)
        #expect(try !shell.run("etcliteutl get data /key").text.contains("stale"))
    }

    @Test func comparisonFromTheFutureIsAnError() throws {
        try store.put(["/a": "1"])
        try shell.expect("etclitectl diff --from 2200-01-01T00:00:00Z --exit-code", exits: 2, saying: "future")
    }

    @Test func failedDumpFailsTheLoadBehindIt() throws {
        try store.put(["/a": "1"])
        for moment in ["@999", "garbage"] {
            try shell.expect(
                "etclitectl dump --at \(moment) | etclitectl load - --yes", exits: 1,
                saying: "the dump that wrote it has failed")
        }
    }

    @Test func keyThatStaysDeletedForItsLeaseFailsTheRevert() throws {
        let lease = try #require(try store.v3.call("lease/grant", ["TTL": 600])?["ID"] as? String)
        _ = try store.v3.put("/service/a", "1", lease: lease)
        let index = try store.index()
        try store.delete("/service/a")
        let run = try store.revert("/service/", "--to", index, "--yes")
        #expect(run.termination == .exit(1) && run.text.contains("left deleted"), "\(run.text)")
        #expect(try store.revert("/service/", "--to", index, "--yes", "--deleted-only", "--force").succeeded)
        #expect(try store.values() == ["/service/a": "1"])
    }

    @Test func directoryWithAnUnreadableTTLFailsTheDump() throws {
        try shell(
            """
            export ETCDCTL_API=2; etclitectl mkdir /session --ttl 3600; etclitectl set /session/app/a 1
            etclitectl user add root:r; etclitectl user add alice:a; etclitectl role add app
            etclitectl role grant app --path '/session/app*' --read; etclitectl user grant alice --roles app
            etclitectl auth enable; etclitectl -u root:r role remove guest
            """)
        try shell.expect("etclitectl dump --v2 /session/app --user alice:a", exits: 1, saying: "has a TTL")
    }

    @Test func tableSaysHowManyObjectsItLacks() throws {
        try store.put([
            "/registry/pods/a/b": "k8s:enc:aescbc:v1:key1:", "/registry/pods/a/c": "k8s:enc:aescbc:v1:key1:",
        ])
        try shell.expect(
            "etclitectl dump --into keys.db", exits: 0, saying: "2 rows lack the decoded object, which is encrypted")
    }

    @Test func dumpOfEtcdHasEachKeyOnceWhateverTheirPrefixes() throws {
        let etcd = try Etcd(in: store.testDir)
        let keys = ["/a"] + (0..<9000).map { "/a/\($0 % 7)/\($0)" } + ["/a0", "/b/\u{7f}", "/c"]
        try shell.write(keys.sorted().map { #"{"key":"\#($0)","value":""}"# + "\n" }.joined(), to: "file")
        let endpoint = "--endpoints 127.0.0.1:\(etcd.port)"
        let dumped = try shell(
            "unset ETCDCTL_ENDPOINTS; etclitectl load file --yes \(endpoint) >/dev/null 2>&1; etclitectl dump \(endpoint)"
        )
        let found = try dumped.split(separator: "\n").map {
            try (JSONSerialization.jsonObject(with: Data($0.utf8)) as? [String: String])?["key"]
        }
        #expect(found == keys.sorted())
    }
}
