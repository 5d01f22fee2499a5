import Foundation
import Testing

/// Unusual process environments: preloaded libraries, closed descriptors and unwritable output.
@Suite("Process start", .blocking)
struct ProcessStartTests {
    /// Only meaningful with a statically linked Swift runtime, as in the release build (`ETCLITE_BIN`). The shared
    /// runtime of an unoptimized build captures the arguments before a preloaded library runs.
    @Test("Arguments survive a preloaded library that reallocates the environment before main")
    func argumentsSurvivePreloadedLibraryThatMovesEnvironment() throws {
        try Program.skipUnlessInstalled("cc")
        let testDir = try TestDirectory()
        let source = """
            #include <stdlib.h>
            #include <stdio.h>
            __attribute__((constructor)) static void before(void) {
                char name[32];
                for (int i = 0; i < 8; i++) { snprintf(name, sizeof name, "PRELOADED_%d", i); setenv(name, "1", 1); }
            }

            """
        try Files.write(Array(source.utf8), to: testDir("before.c"))
        let compiled = try Run("cc", ["-shared", "-fPIC", "-o", testDir("before.so"), testDir("before.c")])
        try #require(compiled.succeeded, "\(compiled.text)")
        let environment = ["LD_PRELOAD": testDir("before.so")]

        let server = try Run(Program.server, ["--version"], environment: environment, seconds: 20)
        #expect(server.succeeded && server.text.hasPrefix("etcd Version: "), "\(server.text)")
        let client = try Run(Program.client, ["--version"], environment: environment, seconds: 20)
        #expect(client.succeeded && client.text.contains("etcdctl version"), "\(client.text)")
        let tool = try Run(Program.offlineTool, ["status", testDir("none")], environment: environment, seconds: 20)
        #expect(tool.termination != .exit(0) && tool.text.contains(testDir("none")), "\(tool.text)")
        // Arguments that are empty or contain spaces.
        let rejected = try Run(
            Program.server, ["--name", "", "--snapshot-count", "x y"], environment: environment, seconds: 20)
        #expect(rejected.termination == .exit(2) && rejected.text.contains("\"x y\""), "\(rejected.text)")
    }

    @Test("A link of any name to etclitectl starts the client, by path and through PATH")
    func linkToClientStartsClient() throws {
        let testDir = try TestDirectory()
        for (link, target) in [
            ("etclite", Program.server), ("etclitectl", "etclite"), ("e", "etclitectl"), ("s", "etclite"),
        ] {
            try FileManager.default.createSymbolicLink(atPath: testDir(link), withDestinationPath: target)
        }
        #expect(try Run(testDir("e"), ["--version"]).text.contains("etcdctl version"))
        #expect(
            try Run("/bin/sh", ["-c", "e --version"], environment: ["PATH": testDir.path]).text.contains(
                "etcdctl version"))
        #expect(try Run(testDir("s"), ["--version"]).text.hasPrefix("etcd Version: "))
    }

    @Test("Closed standard descriptors are not reused, so log lines never end up in a data file")
    func closedStandardDescriptorsAreNotReused() throws {
        let testDir = try TestDirectory()
        let url = "http://127.0.0.1:\(try Ports.free())"
        let peer = "http://127.0.0.1:\(try Ports.free())"
        let flags = [
            "--data-dir", testDir("data"), "--listen-client-urls", url, "--advertise-client-urls", url,
            "--listen-peer-urls",
            peer,
            "--initial-advertise-peer-urls", peer, "--initial-cluster", "default=\(peer)", "--log-level", "debug",
        ]
        let child = try Child(
            "sh", ["-c", "exec \"$0\" \"$@\" <&- >&- 2>&-", Program.server] + flags, output: testDir("out"))
        let port = try #require(UInt16(url.split(separator: ":").last ?? ""))
        let client = HTTPClient(port: port, timeoutSeconds: 20)
        #expect(eventually(within: Server.startSeconds) { (try? client.put("/a", "1"))?.isSuccess == true })
        #expect(try Files.read(testDir("data/member/lock")) == Array("\(child.pid)\n".utf8))
        for descriptor in 0...2 {
            #expect(
                try FileManager.default.destinationOfSymbolicLink(atPath: "/proc/\(child.pid)/fd/\(descriptor)")
                    == "/dev/null")
        }
        child.send(SIGTERM)
        #expect(child.wait(seconds: 20) == .signal(SIGTERM))
        #expect(try Program.etcliteutl("check", testDir("data")).succeeded)
    }

    @Test("etcliteutl reports a full output device and does not crash")
    func toolReportsFullOutputDevice() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        #expect(try server.client().put("/a", "1").isSuccess)
        let run = try Run("sh", ["-c", "\"$0\" ls \(testDir("data")) > /dev/full", Program.offlineTool])
        #expect(run.termination == .exit(2) && run.text.contains("no space left"), "\(run.termination) \(run.text)")
    }

    @Test("etclitectl reports a full output device, for text and for raw bytes")
    func clientReportsFullOutputDevice() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        for command in ["set /a 1", "put a 1"] {
            let line = "\"$0\" --endpoints http://127.0.0.1:\(server.port) \(command) > /dev/full"
            let run = try Run("sh", ["-c", line, Program.client])
            #expect(run.termination == .exit(1) && run.text.contains("no space left"), "\(run.termination) \(run.text)")
        }
    }

    @Test("A member cannot be added twice under equivalent forms of its URL")
    func equivalentPeerURLIsRejectedAsDuplicate() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        for url in [
            "http://[::ffff:127.0.0.1]:\(server.peerPort)", "http://127.1:\(server.peerPort)",
            "http://127.0.0.1:0\(server.peerPort)",
        ] {
            let response = try server.client().request("POST", "/v2/members", json: "{\"peerURLs\":[\"\(url)\"]}")
            #expect(
                response.status == 409 && response.text.contains("peerURL exists"),
                "\(url): \(response.status) \(response.text)")
        }
    }
}
