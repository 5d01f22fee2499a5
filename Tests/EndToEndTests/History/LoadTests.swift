import Foundation
import Testing

@Suite("load", .blocking)
struct LoadTests {
    private let store: RevertFixture
    private let shell: ShellSession

    init() throws {
        store = try RevertFixture(flags: ["--max-txn-ops", "4", "--max-request-bytes", "4000"])
        shell = ShellSession(in: store.testDir, port: store.server.port)
    }

    private func write(_ values: KeyValuePairs<String, String>, _ more: String = "") throws {
        try shell.write(values.map { #"{"key":"\#($0)","value":"\#($1)"}"# + "\n" }.joined() + more, to: "file")
    }

    @Test func nothingIsDeletedOrOverwrittenUnlessForced() throws {
        try store.put(["/a": "old", "/b": "same", "/bb": "other"], batch: 1)
        try write(["/c": "new", "/a": "new", "/b": "same"], #"{"key":"/lock","value":"me","lease":"7"}"#)
        try shell.expect(
            "etclitectl load file --dry-run", exits: 0,
            saying: "1 to create, 1 already there, 1 conflict, 1 skipped for a lease")
        try shell.expect("etclitectl load file", exits: 1, saying: "Nothing was written")
        #expect(try store.values() == ["/a": "old", "/b": "same", "/bb": "other"])
        try shell.expect("etclitectl load file --yes", exits: 1, saying: "1 conflict left alone")
        #expect(try store.values() == ["/a": "old", "/b": "same", "/bb": "other", "/c": "new"])
        try shell.expect(
            "etclitectl load file --yes --force --without-expiry", exits: 0, saying: "Done: 1 created, 1 changed")
        #expect(try store.values() == ["/a": "new", "/b": "same", "/bb": "other", "/c": "new", "/lock": "me"])
    }

    @Test func keyThatChangesAfterThePreviewIsKeptEvenWithForce() throws {
        try store.put(["/changed": "old", "/deleted": "old", "/plain": "old"], batch: 1)
        try write(["/changed": "new", "/created": "new", "/deleted": "new", "/plain": "new"])
        let run = try store.revert([store.testDir("file"), "--force"], command: "load", answering: "y") {
            try store.put(["/changed": "later", "/created": "later"])
            try store.delete("/deleted")
            try write(["/edited": "unchecked"])
        }
        #expect(run.termination == .exit(1) && run.text.contains("Done: 1 changed, 3 conflicts"), "\(run.text)")
        #expect(try store.values() == ["/changed": "later", "/created": "later", "/plain": "new"])

        try write(["/changed": "new", "/rest": "new"])
        let resume = try #require(run.text.firstMatch(of: /credentials and: (.*)/)).1
        try shell.expect(resume + " --yes", exits: 1, saying: "Done: 1 created, 1 conflict")
    }

    @Test func keyUnderALeaseIsNotTakenForTheLastingOneOfTheFile() throws {
        let lease = try #require(try store.v3.call("lease/grant", ["TTL": 600])?["ID"] as? String)
        _ = try store.v3.put("/a", "1", lease: lease)
        try write(["/a": "1"])
        try shell.expect("etclitectl load file --yes", exits: 1, saying: "1 conflict")
    }

    @Test func badFileWritesNothingAndNamesTheLine() throws {
        let cases = [
            (#"{"key":"/a","value":"again"}"#, "line 3: the key /a is already in line 1"),
            (#"{"key":"/c","value":"cut"#, "line 3: unexpected end"),
            (#"{"key":"/c","value":[0]}"#, "line 3: value must be a string"),
            (#"{"key":"/c","dir":true}"#, "line 3: it is for the v2 API"),
        ]
        for (line, message) in cases {
            try write(["/a": "1", "/b": "2"], line)
            try shell.expect("etclitectl load file --yes", exits: 1, saying: message)
        }
        try write(["/a/b": "1", "/a-b": "1", "a": "2"])
        try shell.expect(
            "etclitectl load file --yes --v2", exits: 1, saying: "line 1: its key lies below that of line 3")
        #expect(try store.values().isEmpty && store.nodes().isEmpty)
        try store.put(["/a": "1"])
        try shell.expect(
            "etclitectl get / --prefix -w json >file; etclitectl load file", exits: 1, saying: "etclitectl dump")
    }

    @Test(arguments: ["", "\u{feff}\r\n\r\n"])
    func emptyFileIsNoSuccess(text: String) throws {
        try write([:], text)
        try shell.expect("etclitectl load - --yes <file", exits: 1, saying: "standard input is empty")
    }

    @Test func prefixesMoveTheKeysAsInMakeMirror() throws {
        try write(["/config/a": "1", "/other": "2"])
        try shell(
            "etclitectl load file --yes --dest-prefix /all; etclitectl load file --yes --prefix /config/ --dest-prefix /test/"
        )
        #expect(try store.values() == ["/all/config/a": "1", "/all/other": "2", "/test/a": "1"])
        try shell.expect("etclitectl load file --prefix /none/", exits: 1, saying: "check --prefix")
    }

    @Test func emptyDestinationMovesNothing() throws {
        try write(["/config/a": "1"])
        try shell("etclitectl load file --yes --prefix /config --dest-prefix ''")
        #expect(try store.values() == ["/config/a": "1"])
    }

    @Test func conflictShowsTheChange() throws {
        let same = String(repeating: "same line\\n", count: 30)
        try store.put(["/a": same.replacing("\\n", with: "\n") + "old end"])
        try write(["/a": same + "new end"])
        try shell.expect("etclitectl load file --dry-run", exits: 0, saying: "new end")
    }

    @Test func valueThatIsEncryptedForItsKeyIsNotMoved() throws {
        try write(["/a/secrets/n/db": "k8s:enc:aesgcm:v1:key1:x"])
        try shell.expect("etclitectl load file --yes --prefix /a/ --dest-prefix /b/", exits: 1, saying: "encrypted")
        try shell("etclitectl load file --yes")
        #expect(try Array(store.values().keys) == ["/a/secrets/n/db"])
    }

    @Test(arguments: ["--v3", "--v2"]) func loadFinishesThroughARestart(api: String) throws {
        let count = api == "--v3" ? 400 : 100
        try shell.write((0..<count).map { #"{"key":"/k\#($0)","value":"v"}"# + "\n" }.joined(), to: "file")
        try store.server.stop()
        try store.server.restart(environment: ["ETCLITE_FAILPOINT": "log.append.before-commit:100ms"])
        let load = try Child(
            Program.client,
            [
                "load", store.testDir("file"), api, "--yes", "--endpoints", "127.0.0.1:\(store.server.port)",
                "--command-timeout=60s",
            ],
            output: store.testDir("load.log"))
        func written() throws -> Int { try shell("etclitectl dump \(api) 2>/dev/null").split(separator: "\n").count }
        try #require(try eventually(within: 60) { try written() > 0 }, "\(load.text)")
        store.server.kill()
        try store.server.restart()
        #expect(load.wait(seconds: 120) == .exit(0), "\(load.text)")
        #expect(try written() == count)
    }

    @Test func valueThatIsTooLargeFailsTheCommandButNotTheOtherKeys() throws {
        try write(["/a": "1", "/b": String(repeating: "x", count: 5000), "/c": "3"])
        try shell.expect("etclitectl load file --yes", exits: 1, saying: "1 key did not fit")
        #expect(try store.values() == ["/a": "1", "/c": "3"])
    }

    @Test func v2NodesKeepTheirKindAndThoseBelowATTLAreSkipped() throws {
        try store.makeDirectory("/kind")
        _ = try store.v2.put("/value", "old")
        try write(
            ["/kind": "file", "/value": "new", "/session/a": "1", "/session-b": "2"],
            #"{"key":"/session","dir":true,"ttl":9}"#)
        try shell.expect(
            "etclitectl load file --v2 --yes --force", exits: 1, saying: "1 created, 1 changed, 1 conflict, 2 skipped")
        #expect(try store.nodes() == ["/kind": "/", "/value": "new", "/session-b": "2"])
    }

    @Test func v2PrefixBelowATTLIsSkippedToo() throws {
        try write(["/locks/sub/a": "1", "/locks-b/c": "2"], #"{"key":"/locks","dir":true,"ttl":9}"#)
        for prefix in ["/locks/sub", "/locks"] {
            try shell.expect(
                "etclitectl load file --v2 --yes --prefix \(prefix) --dest-prefix /", exits: 0, saying: "1 skipped")
        }
        try shell("etclitectl load file --v2 --yes --prefix /locks-b --dest-prefix /")
        #expect(try store.nodes() == ["/c": "2"])
    }
}
