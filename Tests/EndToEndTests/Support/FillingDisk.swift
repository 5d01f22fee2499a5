import Foundation
import Testing

/// Simulates a disk that becomes full at an exact step of the server, which `SmallDisk` cannot do. From then on every
/// write to the member's files fails, including overwrites, as on a copy-on-write file system.
struct FillingDisk {
    /// The environment to start the server with.
    let environment: [String: String]
    private let armedMarker: String
    private let fullMarker: String

    /// - Parameters:
    ///   - file: A file in the `member` directory. Each write to it, or rename of it, is one step.
    ///   - steps: The number of steps that succeed before the disk becomes full.
    init(at file: String, after steps: Int = 0, in testDir: TestDirectory) throws {
        try Files.write(Array(Self.shim.utf8), to: testDir("filling.c"))
        let compiled = try Run(
            "clang", ["-shared", "-fPIC", "-o", testDir("filling.so"), testDir("filling.c"), "-ldl"])
        guard compiled.succeeded else { throw Failure(compiled.text) }
        armedMarker = testDir("armed")
        fullMarker = testDir("full")
        environment = [
            "LD_PRELOAD": testDir("filling.so"), "TEST_FULL_FILE": "/member/" + file, "TEST_FULL_STEPS": "\(steps)",
            "TEST_FULL_ARMED": armedMarker,
            "TEST_FULL_MARK": fullMarker,
        ]
    }

    var isFull: Bool { Files.exists(fullMarker) }

    /// Starts counting steps.
    func arm() throws { try Files.write([], to: armedMarker) }

    func freeSpace() { Files.remove(fullMarker) }

    private static let shim = """
        #define _GNU_SOURCE
        #include <dlfcn.h>
        #include <errno.h>
        #include <fcntl.h>
        #include <stdio.h>
        #include <stdlib.h>
        #include <string.h>
        #include <unistd.h>

        static void step(const char *path) {
            static _Atomic int steps;
            const char *name = strstr(path, "/member/"), *armed = getenv("TEST_FULL_ARMED");
            if (!name || strcmp(name, getenv("TEST_FULL_FILE")) != 0 || access(armed, F_OK) != 0) return;
            if (steps++ == atoi(getenv("TEST_FULL_STEPS"))) renameat(AT_FDCWD, armed, AT_FDCWD, getenv("TEST_FULL_MARK"));
        }

        int rename(const char *from, const char *to) {
            if (renameat(AT_FDCWD, from, AT_FDCWD, to) != 0) return -1;
            step(from);
            return 0;
        }

        ssize_t pwrite64(int fd, const void *bytes, size_t count, off64_t offset) {
            static ssize_t (*real)(int, const void *, size_t, off64_t);
            if (!real) real = dlsym(RTLD_NEXT, "pwrite64");
            char link[64], path[4096] = "";
            snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
            if (readlink(link, path, sizeof path - 1) > 0) step(path);
            if (!strstr(path, "/member/") || access(getenv("TEST_FULL_MARK"), F_OK) != 0) return real(fd, bytes, count, offset);
            errno = ENOSPC;
            return -1;
        }

        ssize_t pwrite(int fd, const void *bytes, size_t count, off_t offset) { return pwrite64(fd, bytes, count, offset); }
        """
}

extension FillingDisk {
    /// Writes until the server logs that the disk is full, then frees the space. The same process, or with `isKilled`
    /// its successor after `kill -9`, must resume with every acknowledged write intact.
    func expectRecovery(of server: Server, _ ledger: Ledger, isKilled: Bool, whileFull: () throws -> Void = {}) throws {
        try arm()
        let load = Load(
            on: server.port, ledger,
            .init(writers: 4, keysPerWriter: 30, maxValueBytes: 60_000, toleratesRejections: true, round: 1))
        let isLogged = eventually(within: 120) {
            server.log.contains("no space left on the device") || server.child.termination != nil
        }
        try #require(isLogged && isFull && server.child.termination == nil, "\(server.log.suffix(1000))")
        #expect(try server.client().put("/full", "1").status == 500)
        #expect(try server.client().get("/load").isSuccess)
        try whileFull()
        if isKilled { server.kill() }
        freeSpace()
        try load.stop()
        if isKilled { try server.restart() }
        #expect(
            try eventually(within: 60) { try server.client().put("/room", "1").isSuccess }, "\(server.log.suffix(1000))"
        )
        try ledger.expectNoViolations(on: server)

        server.kill()
        try server.restart()
        try ledger.expectNoViolations(on: server)
        #expect(try server.client().get("/room").decodeBody().node?.value == "1")
        try server.stop()
        let check = try Program.etcliteutl("check", server.directory)
        #expect(check.succeeded, "\(check.text)")
    }
}
