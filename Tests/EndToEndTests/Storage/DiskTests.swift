import Foundation
import Testing

/// Full and failing disks on a single member.
@Suite("Disk errors", .blocking)
struct DiskTests {
    @Test("A full disk rejects writes but serves reads, and writes resume when space is freed")
    func fullDiskRejectsWritesUntilSpaceIsFreed() throws {
        let testDir = try TestDirectory()
        // The WAL of `log.db` is preallocated to its full size at start-up.
        let disk = try SmallDisk.mount(testDir("disk"), megabytes: 44)
        let ledger = Ledger()
        let server = try Server(disk.path + "/data", flags: SmallDisk.withoutQuota)
        let pid = server.child.pid
        #expect(try server.client().put("/before", "1").isSuccess)
        for round in 1...2 {
            // Large values use up the space already allocated to the files.
            let load = Load(
                on: server.port, ledger,
                .init(writers: 4, keysPerWriter: 400, maxValueBytes: 30_000, toleratesRejections: true, round: round))
            #expect(eventually { ledger.acknowledged > 50 * round })
            #expect(try disk.fill("filler", within: 60) { !ledger.rejections.isEmpty }, "no write was rejected")
            #expect(try eventually { try server.client().put("/full", "1").status == 500 })
            let rejection = try server.client().put("/full", "1").decodeBody()
            #expect(rejection.errorCode == 300)
            #expect(
                rejection.cause
                    == "etcdserver: no space left on the disk of this member; writes are rejected until space is freed")
            #expect(try server.client().get("/before").decodeBody().node?.value == "1")
            #expect(try server.client().get("/before", "quorum=true").decodeBody().node?.value == "1")
            #expect(try server.client().get("/load", "recursive=true").isSuccess)
            #expect(try server.client().request("GET", "/version").status == 200)
            let health = try server.client().request("GET", "/health")
            #expect(
                health.status == 503 && health.text == "{\"health\":\"false\",\"reason\":\"ALARM NOSPACE\"}\n",
                "\(health.text)")
            #expect(try server.client().request("GET", "/health?exclude=NOSPACE").status == 200)
            try load.stop()

            Files.remove(disk.path + "/filler")
            #expect(try eventually { try server.client().put("/room", "\(round)").isSuccess }, "writes did not resume")
            #expect(try eventually { try server.client().request("GET", "/health").status == 200 })
            try ledger.expectNoViolations(on: server)
        }
        #expect(
            ledger.rejections.keys.allSatisfy { $0.contains("no space left on the disk of this member") },
            "\(ledger.rejections)")
        #expect(server.child.termination == nil && server.child.pid == pid)
        #expect(eventually { server.log.contains("no space left on the device: writes are rejected") })

        // Shutdown does not wait for free space.
        let load = Load(
            on: server.port, ledger,
            .init(writers: 4, keysPerWriter: 400, maxValueBytes: 30_000, toleratesRejections: true, round: 3))
        #expect(eventually { ledger.acknowledged > 150 })
        #expect(try disk.fill("filler", within: 60) { try server.client().put("/full", "1").status == 500 })
        try load.stop()
        try server.stop()

        // The server starts on a full disk and serves reads, both after a clean shutdown and after a kill.
        try disk.fill("filler")
        try server.restart()
        #expect(try server.client().get("/before").decodeBody().node?.value == "1")
        Files.remove(disk.path + "/filler")
        // Once space is available, the server recreates its ballast file.
        #expect(eventually { Files.size(server.directory + "/member/reserve") > 0 })
        try ledger.expectNoViolations(on: server)
        try disk.fill("filler")
        server.kill()
        try disk.fill("filler")
        try server.restart()
        #expect(try server.client().get("/before").decodeBody().node?.value == "1")
        server.kill()
        Files.remove(disk.path + "/filler")
        try server.restart()
        try ledger.expectNoViolations(on: server)
        try server.stop()
        let check = try Program.etcliteutl("check", server.directory)
        #expect(check.succeeded, "\(check.text)")
    }

    @Test("A full disk aborts a backup in progress and frees its saved pages, and does not make a defragmentation hang")
    func fullDiskEndsBackupAndDefragmentation() throws {
        let testDir = try TestDirectory()
        let disk = try SmallDisk.mount(testDir("disk"), megabytes: 400)
        let server = try Server(
            disk.path + "/data", flags: ["--v2-max-events", "1", "--history-retention", "0"] + SmallDisk.withoutQuota)
        let client = server.client()
        let value = String(repeating: "v", count: 1_000_000)
        let savedPages = { Files.names(server.directory + "/member/transfer") }
        for number in 0..<20 { try #require(try client.putWithoutEcho("/large/\(number)", value).isSuccess) }
        let backup = try Socket(connectingTo: server.port, timeoutSeconds: 60)
        try backup.send(Array("GET /etclite/backup HTTP/1.1\r\nHost: x\r\n\r\n".utf8))
        var received = try backup.receive().count
        try #require(
            try eventually(within: 60) {
                try client.putWithoutEcho("/large/0", value).isSuccess && !savedPages().isEmpty
            })
        var acknowledged = 0
        try disk.whileFull("filler") {
            let isStalled = try eventually(within: 60) {
                if try client.putWithoutEcho("/new/\(acknowledged)", value).isSuccess { acknowledged += 1 }
                return server.log.contains("writes are rejected") && savedPages().isEmpty
            }
            #expect(isStalled, "\(server.log.suffix(1000))")
            _ = try client.request("POST", "/v3/maintenance/defragment", json: "{}")
            while let bytes = try? backup.receive(), !bytes.isEmpty { received += bytes.count }
        }
        #expect(received < 20 * value.count)
        Files.remove(disk.path + "/filler")
        #expect(try eventually { try client.put("/last", "1").isSuccess })
        for number in 0..<acknowledged { #expect(try client.get("/new/\(number)").isSuccess) }
        let run = try Program.etcliteutl("backup", "--endpoints", "http://127.0.0.1:\(server.port)", testDir("backup"))
        #expect(run.succeeded, "\(run.text)")
    }

    @Test("A large listing is served although the flush that it waits for fails on a full disk")
    func listingIsServedWhenItsFlushFails() throws {
        try Program.skipUnlessInstalled("clang", "sqlite3")
        let testDir = try TestDirectory()
        let disk = try FillingDisk(at: "tree.db-wal", in: testDir)
        let server = try Server(testDir("data"), environment: disk.environment)
        func flushedKeys() throws -> String {
            try Program.sqlite3(testDir("data/member/tree.db"), "SELECT key FROM v2_keys WHERE NOT dir").text
        }
        // With nothing left to flush, the disk fills up only after the next write is in the log.
        try #require(server.client().put("/dir/small", "1").isSuccess)
        try #require(eventually { try flushedKeys() == "/dir/small\n" })
        try disk.arm()
        let value = String(repeating: "v", count: 1_500_000)
        try #require(server.client().putWithoutEcho("/dir/large", value).isSuccess)
        let listing = try server.client().get("/dir", "recursive=true")
        try #require(listing.status == 200, "\(listing.text.prefix(300))")
        #expect(try listing.decodeBody().node?.files["/dir/large"]?.value?.utf8.count == value.utf8.count)
        #expect(try disk.isFull && flushedKeys() == "/dir/small\n")
    }

    @Test(
        "A disk that fills up during a checkpoint of log.db loses nothing, and writes resume when space is freed",
        .enabled(if: Program.isInstalled("clang"), "needs clang"), arguments: [false, true])
    func diskFullDuringLogCheckpointLosesNothing(isKilled: Bool) throws {
        let testDir = try TestDirectory()
        let (directory, ledger) = try Sample.short().copy(to: testDir("data"))
        // Only a checkpoint writes to the main database file.
        let disk = try FillingDisk(at: "log.db", after: 1, in: testDir)
        let server = try Server(
            directory, environment: disk.environment.merging(["ETCLITE_LOG_CHECKPOINT_BYTES": "\(4 << 20)"]) { $1 })
        try disk.expectRecovery(of: server, ledger, isKilled: isKilled)
    }

    /// Makes a single fsync of one file fail after a delay of 300 ms, by which time all legitimate acknowledgements
    /// have arrived. A retry of the fsync would succeed.
    private static let shim = """
        #define _GNU_SOURCE
        #include <dlfcn.h>
        #include <errno.h>
        #include <fcntl.h>
        #include <stdio.h>
        #include <stdlib.h>
        #include <string.h>
        #include <unistd.h>

        static int fails(int fd) {
            char link[64], path[4096];
            const char *name = getenv("TEST_EIO_FILE"), *trigger = getenv("TEST_EIO_TRIGGER");
            snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
            ssize_t count = readlink(link, path, sizeof path - 1);
            if (!name || !trigger || count < 0) return 0;
            path[count] = 0;
            size_t length = strlen(name);
            if ((size_t)count < length || strcmp(path + count - length, name) != 0) return 0;
            /* Only the call that removes the trigger file fails. */
            if (unlink(trigger) != 0) return 0;
            usleep(300000);
            const char *code = getenv("TEST_EIO_ERRNO");
            errno = code ? atoi(code) : EIO;
            return 1;
        }

        int fsync(int fd) {
            static int (*real)(int);
            if (!real) real = (int (*)(int))dlsym(RTLD_NEXT, "fsync");
            return fails(fd) ? -1 : real(fd);
        }

        int fdatasync(int fd) {
            static int (*real)(int);
            if (!real) real = (int (*)(int))dlsym(RTLD_NEXT, "fdatasync");
            return fails(fd) ? -1 : real(fd);
        }
        """

    @Test(
        "A failed fsync is never retried: no further write is acknowledged, and the process exits with the reason",
        arguments: [
            ("/log.db-wal", EIO), ("/log.db", EIO), ("/tree.db", EIO), ("/tree.db-wal", EIO), ("/log.db-wal", ENOSPC),
            ("/log.db", ENOSPC),
            ("/tree.db", EDQUOT),
        ])
    func failedFsyncIsFatalAndNeverRetried(file: String, code: Int32) throws {
        try Program.skipUnlessInstalled("clang")
        let testDir = try TestDirectory()
        try Files.write(Array(Self.shim.utf8), to: testDir("shim.c"))
        let compiled = try Run("clang", ["-shared", "-fPIC", "-o", testDir("shim.so"), testDir("shim.c"), "-ldl"])
        try #require(compiled.succeeded, "\(compiled.text)")

        let (directory, ledger) = try Sample.long().copy(to: testDir("data"))
        // A small snapshot count triggers checkpoints of both files.
        let server = try Server(
            directory, flags: ["--snapshot-count", "100"],
            environment: [
                "LD_PRELOAD": testDir("shim.so"), "TEST_EIO_FILE": "/member" + file,
                "TEST_EIO_TRIGGER": testDir("trigger"),
                "TEST_EIO_ERRNO": "\(code)", "ETCLITE_LOG_CHECKPOINT_BYTES": "4000000",
            ].merging(LogRetention.environment) { $1 })
        let load = Load(on: server.port, ledger, .init(writers: 8, maxValueBytes: 4000, round: 500))
        let before = ledger.acknowledged
        #expect(eventually { ledger.acknowledged > before + 100 })
        try Files.write([], to: testDir("trigger"))
        #expect(eventually(within: 30) { !Files.exists(testDir("trigger")) }, "\(file) was never synced")
        let failed = monotonicSeconds
        let termination = server.child.wait(seconds: 20)
        try load.stop()
        #expect(termination == .exit(1))
        let reason = server.messages.last ?? ""
        #expect(
            reason.contains("/member" + file.prefix { $0 != "-" }) && reason.contains("the disk has failed to store"),
            "\(reason)"
        )
        if file == "/log.db-wal" {
            #expect(ledger.lastAcknowledgedAt < failed + 0.25, "a write was acknowledged after the failure")
        }
        try server.restart()
        let violations = try ledger.violations(on: server)
        #expect(violations.isEmpty, "\(violations.prefix(3))")
        server.kill()
        let check = try Program.etcliteutl("check", directory)
        #expect(check.succeeded, "\(check.text)")
    }
}
