import Foundation
import Testing

@Suite("Arguments and variables of the tools", .blocking)
struct TypedInputTests {
    private let store: RevertFixture

    init() throws { store = try RevertFixture() }

    /// Runs a script in the test's directory. `$A` and `$B` are two Latin-1 letters, and `hex` shows its input.
    private func shell(_ script: String) throws -> String {
        let prelude = #"""
            cd "$DIR"; A=$'\xe4'; B=$'\xf6'
            ctl() { "$CLIENT" "$@"; }; utl() { "$TOOL" "$@"; }; hex() { od -An -v -tx1 | tr -d ' \n'; echo; }

            """#
        let environment = [
            "DIR": store.testDir("."), "CLIENT": Program.client, "TOOL": Program.offlineTool, "LC_ALL": "C",
            "ETCDCTL_ENDPOINTS": "127.0.0.1:\(store.server.port)", "ETCDCTL_COMMAND_TIMEOUT": "60s",
        ]
        return try Run("bash", ["-c", prelude + script], environment: environment).text
    }

    @Test func keysValuesAndProgramsKeepTheirBytes() throws {
        let text = try shell(
            #"""
            ctl put $A $B; ctl put $B $A; ctl del $A; ctl get '' --prefix | hex
            ctl history $A -w json | grep -c '"keyBase64":"5A=="'
            ctl revert $A --to @3 --yes >/dev/null 2>&1; ctl get $A | hex
            ctl snapshot save copy.db >/dev/null; utl get copy.db $B | hex
            ctl set /$A $B >/dev/null; ctl rm /$A --with-value $A >/dev/null 2>&1 || ctl rm /$A --with-value $B >/dev/null && echo removed
            ln -s /bin/sh $B; V=$B ctl lock $A -- ./$B -c 'printf %s "$0$V${ETCD_LOCK_KEY%/*}"' $A | hex
            """#)
        #expect(text == "OK\nOK\n1\nf60ae40a\n2\ne40af60a\ne4\nremoved\ne4f6e4\n")
    }

    @Test func fileOrUserThatIsNotTextIsRejected() throws {
        let lines = [
            "ctl snapshot save $A", "ctl user add $A:p", "ctl history k --into $A", "ETCDCTL_USER=root:$A ctl get k",
            "ctl --username root:$A ls", "utl backup data $A", "utl get $A k",
        ]
        for line in lines {
            #expect(try shell(line + " || echo failed").contains(/not valid UTF-8(?s).*failed/), "\(line)")
        }
        #expect(Files.names(store.testDir(".")).allSatisfy { $0.allSatisfy(\.isASCII) })
    }

    @Test func variablesThatWorkWithEtcdctlWork() throws {
        let text = try shell(
            #"""
            export ETCDCTL_ENDPOINTS="\"$ETCDCTL_ENDPOINTS\"" ETCDCTL_COMMAND_TIMEOUT=60
            ctl set /k v2
            export ETCDCTL_CA_FILE=/nonexistent
            ctl put k v3; utl backup copy.db >/dev/null; utl get copy.db k --v3
            ctl --endpoints https://127.0.0.1:1 get k
            """#)
        #expect(
            text.hasPrefix("v2\nOK\n") && text.hasSuffix("v3\nError: open /nonexistent: no such file or directory\n"),
            "\(text)")
    }

    @Test func pipeGetsAnObjectAsStoredAndASecretOnlyOnRequest() throws {
        let objects = ["/c": "ConfigMap", "/s": "Secret"].mapValues {
            #"{"apiVersion":"v1","kind":"\#($0)","metadata":{"name":"n"},"data":{"k":"dg=="}}"#
        }
        try store.put(objects)
        try store.ctl("snapshot", "save", store.testDir("copy.db"))
        #expect(try shell("utl get copy.db /c") == objects["/c", default: ""] + "\n")
        #expect(try shell("utl get copy.db /s --raw") == objects["/s"])
        #expect(try shell("utl get copy.db /s 2>/dev/null || echo failed") == "failed\n")
        #expect(try shell("utl get copy.db /s --pretty").contains("k: (hidden)"))
    }

    @Test func archiveOptionsOfTheRecoveryToolAreChecked() throws {
        #expect(try shell("utl prune archive --retention 6m").contains("minutes or months"))
        #expect(try shell("utl record --data-dir r --archive-dir s3://b").contains("Use --archive-remote"))
    }
}
