import Foundation
import Testing

/// Write errors injected into single files: exceeded quota, read-only file system, and no space for the lock file.
@Suite("Disk quotas", .blocking)
struct FileSystemQuotaTests {
    /// Makes writes to one file fail while a trigger file exists.
    private static let shim = """
        #define _GNU_SOURCE
        #include <dlfcn.h>
        #include <errno.h>
        #include <stdio.h>
        #include <stdlib.h>
        #include <string.h>
        #include <unistd.h>

        static int fails(int fd) {
            char link[64], path[4096];
            const char *name = getenv("TEST_WRITE_FILE"), *trigger = getenv("TEST_WRITE_TRIGGER"), *code = getenv("TEST_WRITE_ERRNO");
            snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
            ssize_t count = readlink(link, path, sizeof path - 1);
            if (!name || !trigger || !code || count < 0 || access(trigger, F_OK) != 0) return 0;
            path[count] = 0;
            size_t length = strlen(name);
            if ((size_t)count < length || strcmp(path + count - length, name) != 0) return 0;
            errno = atoi(code);
            return 1;
        }

        ssize_t pwrite64(int fd, const void *bytes, size_t count, off64_t offset) {
            static ssize_t (*real)(int, const void *, size_t, off64_t);
            if (!real) real = (ssize_t (*)(int, const void *, size_t, off64_t))dlsym(RTLD_NEXT, "pwrite64");
            return fails(fd) ? -1 : real(fd, bytes, count, offset);
        }

        ssize_t pwrite(int fd, const void *bytes, size_t count, off_t offset) { return pwrite64(fd, bytes, count, offset); }
        """

    private func environment(_ file: String, _ code: Int32, in testDir: TestDirectory) throws -> [String: String] {
        try Program.skipUnlessInstalled("clang")
        try Files.write(Array(Self.shim.utf8), to: testDir("shim.c"))
        let compiled = try Run("clang", ["-shared", "-fPIC", "-o", testDir("shim.so"), testDir("shim.c"), "-ldl"])
        try #require(compiled.succeeded, "\(compiled.text)")
        return [
            "LD_PRELOAD": testDir("shim.so"), "TEST_WRITE_FILE": "/member/" + file,
            "TEST_WRITE_TRIGGER": testDir("trigger"),
            "TEST_WRITE_ERRNO": "\(code)",
        ]
    }

    @Test(
        "An exceeded disk quota is treated as a full disk: writes are rejected until space is available",
        arguments: ["log.db-wal", "tree.db-wal"])
    func exceededQuotaIsTreatedAsFullDisk(file: String) throws {
        let testDir = try TestDirectory()
        let environment = try environment(file, EDQUOT, in: testDir)
        let server = try Server(testDir("data"), environment: environment)
        #expect(try server.client().put("/before", "1").isSuccess)
        try Files.write([], to: testDir("trigger"))
        #expect(try eventually { try server.client(timeoutSeconds: 3).put("/full", "1").status == 500 })
        let rejection = try server.client().put("/full", "1").decodeBody()
        #expect(
            rejection.errorCode == 300 && rejection.cause?.contains("no space left on the disk of this member") == true,
            "\(rejection)")
        #expect(try server.client().get("/before").decodeBody().node?.value == "1")
        Files.remove(testDir("trigger"))
        #expect(try eventually { try server.client().put("/room", "1").isSuccess })
        try server.stop()
    }

    @Test("A file system that becomes read-only makes the member exit with the reason")
    func readOnlyFileSystemIsFatal() throws {
        let testDir = try TestDirectory()
        let environment = try environment("log.db-wal", EROFS, in: testDir)
        let server = try Server(testDir("data"), environment: environment)
        #expect(try server.client().put("/before", "1").isSuccess)
        try Files.write([], to: testDir("trigger"))
        _ = try? server.client(timeoutSeconds: 3).put("/lost", "1")
        #expect(server.child.wait(seconds: 20) == .exit(1))
        #expect(server.messages.last?.contains("/member/log.db") == true, "\(server.log.suffix(300))")
        Files.remove(testDir("trigger"))
        try server.restart()
        #expect(try server.client().get("/before").decodeBody().node?.value == "1")
        try server.stop()
    }

    @Test("A start that cannot write the lock file does not make the previous crash look like a clean shutdown")
    func failedLockWritePreservesCrashMarker() throws {
        let testDir = try TestDirectory()
        let environment = try environment("lock", ENOSPC, in: testDir)
        let server = try Server(testDir("data"), environment: environment)
        #expect(try server.client().put("/before", "1").isSuccess)
        server.kill()
        try Files.write([], to: testDir("trigger"))
        try server.respawn(environment: environment)
        #expect(server.child.wait(seconds: 20) == .exit(1))
        #expect(server.messages.last?.contains("no space left") == true, "\(server.log.suffix(300))")
        #expect(try !Files.read(testDir("data/member/lock")).isEmpty)
        Files.remove(testDir("trigger"))
        try server.restart()
        #expect(try server.client().get("/before").decodeBody().node?.value == "1")
        try server.stop()
    }
}
