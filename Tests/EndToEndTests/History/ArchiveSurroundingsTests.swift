import Foundation
import Testing

@Suite("The archive on real volumes and in containers", .blocking)
struct ArchiveSurroundingsTests {
    private let testDir: TestDirectory
    private var archiving: [String] { ["--archive-dir", testDir("share"), "--archive-interval", "1s"] }

    init() throws {
        testDir = try TestDirectory()
        try FileManager.default.createDirectory(atPath: testDir("share"), withIntermediateDirectories: true)
    }

    /// A share that cannot sync directories and reports no sizes. `TEST_SHARE` makes it read-only or hang.
    private static let shim = """
        #include <errno.h>
        #include <fcntl.h>
        #include <stdio.h>
        #include <stdlib.h>
        #include <string.h>
        #include <sys/stat.h>
        #include <sys/statvfs.h>
        #include <unistd.h>

        int fsync(int fd) {
            char link[64], path[1024] = "";
            struct stat status;
            snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
            readlink(link, path, sizeof path - 1);
            if (!strstr(path, "/share") || fstat(fd, &status) != 0 || !S_ISDIR(status.st_mode)) return fdatasync(fd);
            errno = EINVAL;
            return -1;
        }

        int statvfs(const char *path, struct statvfs *status) {
            memset(status, 0, sizeof *status);
            return 0;
        }

        int access(const char *path, int mode) {
            const char *fault = getenv("TEST_SHARE");
            if (!*fault || !strstr(path, "/share")) return faccessat(AT_FDCWD, path, mode, 0);
            while (strcmp(fault, "hanging") == 0) pause();
            errno = EROFS;
            return -1;
        }
        """

    private func share(_ fault: String = "") throws -> [String: String] {
        try Files.write(Array(Self.shim.utf8), to: testDir("shim.c"))
        let compiled = try Run("clang", ["-shared", "-fPIC", "-o", testDir("shim.so"), testDir("shim.c")])
        try #require(compiled.succeeded, "\(compiled.text)")
        return ["LD_PRELOAD": testDir("shim.so"), "TEST_SHARE": fault, "ETCLITE_ARCHIVE_HANG_SECONDS": "1"]
    }

    @Test(
        .enabled(if: Program.isInstalled("clang"), "clang is not installed"),
        arguments: ["absent", "read-only", "hanging"])
    func failingArchiveIsReportedAndDoesNotStopTheStart(fault: String) throws {
        let server = try Server(testDir("data"), flags: archiving)
        try server.client().awaitArchived()
        try server.stop()
        rename(testDir("share"), testDir("unmounted"))
        try server.restart(environment: fault == "absent" ? [:] : share(fault))
        try #require(try server.client().put("/key", "meanwhile").isSuccess)
        #expect(
            try eventually(pause: 0.25) {
                try server.client().metric("etclite_archive_failures_total{destination=\"dir\"}") ?? 0 > 1
            })
        try #require(!Files.exists(testDir("share")), "it would be on the wrong disk")
        server.kill()
        rename(testDir("unmounted"), testDir("share"))
        try server.restart()
        try server.client().awaitArchived()
        #expect(try Program.etcliteutl("get", testDir("share"), "/key", "--raw").text == "meanwhile")
    }

    @Test(.enabled(if: Program.isInstalled("clang"), "clang is not installed"))
    func shareWithoutDirectorySyncTakesCopiesButNoMember() throws {
        let environment = try share()
        let server = try Server(testDir("data"), flags: archiving, environment: environment)
        let backup = try Program.etcliteutl(
            "backup", server.directory, testDir("share/today.db"), environment: environment)
        try #require(backup.succeeded, "\(backup.text)")
        try server.client().awaitArchived()
        #expect(try server.client().metric("etclite_history_gaps_total") == 0, "an unknown size is not a full disk")
        let rejected = try Server(spawning: testDir("share/data"), environment: environment)
        #expect(rejected.child.wait(seconds: Server.startSeconds) == .exit(1) && rejected.log.contains("fsync of"))
    }

    @Test func commandGetsAnyPathAsOneWord() throws {
        let command = #"test -f "%p" && test -f '%p' && test -d "$(dirname %p)" && cp %p \#(testDir("share"))/%f"#
        let server = try Server(
            testDir(#"it's a "$dir"; (*)"#), flags: ["--archive-interval", "1s", "--archive-command", command])
        try server.client().awaitArchived("command")
        server.kill()
    }

    @Test(.enabled(if: PIDNamespace.isAvailable, "a PID namespace needs root"))
    func firstProcessWithIgnoredSIGCHLDArchivesAndReapsOrphans() throws {
        let port = try Ports.free()
        let peerPort = try Ports.free()
        let url = "http://127.0.0.1:\(port)"
        let child = try Child(
            "unshare",
            PIDNamespace.flags + [
                "env", "--ignore-signal=CHLD", Program.server, "--data-dir", testDir("data"), "--listen-client-urls",
                url,
                "--advertise-client-urls", url, "--listen-peer-urls", "http://127.0.0.1:\(peerPort)",
                "--archive-interval", "1s",
                "--archive-command", "(sleep 0.1 &)",
            ], output: testDir("log"))
        try #require(eventually { child.text.contains("ready to serve") }, "\(child.text)")
        try HTTPClient(port: port, timeoutSeconds: 60).awaitArchived("command")
        func children(of parent: String) -> [String] {
            Files.names("/proc").filter {
                (try? String(contentsOfFile: "/proc/\($0)/status", encoding: .utf8))?.contains("PPid:\t\(parent)\n")
                    == true
            }
        }
        let server = try #require(children(of: "\(child.pid)").first)
        #expect(eventually { children(of: server).isEmpty })
        child.kill()
    }
}
