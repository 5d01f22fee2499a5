import Foundation
import Testing

/// A disk that is full from one exact step of a server on, which a `SmallDisk` cannot be. No write to the member's files works then, not
/// even over what they hold, as on a file system that copies on write.
struct FillingDisk {
    /// For the server.
    let environment: [String: String]
    private let armed: String
    private let full: String

    /// - Parameters:
    ///   - file: in the member's folder. The disk is full with a write to it, or when it has got another name.
    ///   - steps: so many of these go well before.
    init(at file: String, after steps: Int = 0, in place: Workplace) throws {
        try Files.write(Array(Self.shim.utf8), to: place("filling.c"))
        let compiled = try Run("clang", ["-shared", "-fPIC", "-o", place("filling.so"), place("filling.c"), "-ldl"])
        guard compiled.isClean else { throw Failure(compiled.text) }
        armed = place("armed")
        full = place("full")
        environment = [
            "LD_PRELOAD": place("filling.so"), "TEST_FULL_FILE": "/member/" + file, "TEST_FULL_STEPS": "\(steps)", "TEST_FULL_ARMED": armed,
            "TEST_FULL_MARK": full,
        ]
    }

    var isFull: Bool { Files.exists(full) }

    /// Steps count from now on.
    func arm() throws { try Files.write([], to: armed) }

    func makeRoom() { Files.remove(full) }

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
    /// Writes until the disk is full and that is told. Then there is room again, for this process or, after `kill -9`, for the next one:
    /// it must go on, with all that was acknowledged.
    func requireSurvival(of server: Server, _ ledger: Ledger, isKilled: Bool, whileFull: () throws -> Void = {}) throws {
        try arm()
        let load = Load(
            on: server.port, ledger, .init(writers: 4, keysOfWriter: 30, valueBytesMax: 60_000, toleratesRefusals: true, round: 1))
        let isTold = eventually(within: 120) { server.log.contains("no space left on the device") || server.child.ended != nil }
        try #require(isTold && isFull && server.child.ended == nil, "\(server.log.suffix(1000))")
        #expect(try server.client().put("/full", "1").status == 500)
        #expect(try server.client().get("/load").isSuccess)
        try whileFull()
        if isKilled { server.kill() }
        makeRoom()
        try load.stop()
        if isKilled { try server.restart() }
        #expect(try eventually(within: 60) { try server.client().put("/room", "1").isSuccess }, "\(server.log.suffix(1000))")
        try ledger.requireNoComplaints(about: server)

        server.kill()
        try server.restart()
        try ledger.requireNoComplaints(about: server)
        #expect(try server.client().get("/room").answer().node?.value == "1")
        try server.stop()
        let check = try Program.etcliteutl("check", server.directory)
        #expect(check.isClean, "\(check.text)")
    }
}
