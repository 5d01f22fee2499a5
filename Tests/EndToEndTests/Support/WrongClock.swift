import Foundation

/// A system clock that a test can set, for the processes that get `environment`. Needs clang.
struct WrongClock {
    private let directory: TestDirectory

    /// Offsets `clock_gettime(CLOCK_REALTIME)` by the number of seconds in the file named by `TEST_CLOCK`.
    private static let shim = """
        #define _GNU_SOURCE
        #include <dlfcn.h>
        #include <stdio.h>
        #include <stdlib.h>
        #include <time.h>

        int clock_gettime(clockid_t clock, struct timespec *time) {
            static int (*real)(clockid_t, struct timespec *);
            if (!real) real = (int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, "clock_gettime");
            int result = real(clock, time);
            const char *path = getenv("TEST_CLOCK");
            FILE *file = clock == CLOCK_REALTIME && path ? fopen(path, "r") : NULL;
            if (file) {
                long seconds = 0;
                if (fscanf(file, "%ld", &seconds) == 1) time->tv_sec += seconds;
                fclose(file);
            }
            return result;
        }
        """

    init(seconds: Int = 0) throws {
        directory = try TestDirectory()
        try Files.write(Array(Self.shim.utf8), to: directory("shim.c"))
        let compiled = try Run("clang", ["-shared", "-fPIC", "-o", directory("shim.so"), directory("shim.c"), "-ldl"])
        guard compiled.succeeded else { throw Failure(compiled.text) }
        try set(seconds: seconds)
    }

    var environment: [String: String] { ["LD_PRELOAD": directory("shim.so"), "TEST_CLOCK": directory("clock")] }

    /// Sets the clock's error.
    func set(seconds: Int) throws {
        try Files.write(Array("\(seconds)".utf8), to: directory("next"))
        guard rename(directory("next"), directory("clock")) == 0 else { throw Failure("cannot set the clock") }
    }
}
