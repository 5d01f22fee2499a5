import Foundation
import Testing

@Suite(
    "Crash reports", .blocking,
    .enabled(
        if: ["addr2line", "cc", "swiftc", "systemd-analyze"].allSatisfy(Program.isInstalled)
            && Program.python.has("ctypes"),
        "needs binutils, cc, swiftc, systemd-analyze and Python"))
struct CrashReportTests {
    #if arch(x86_64)
        private let failedCheck = SIGILL
    #else
        private let failedCheck = SIGTRAP
    #endif
    private let testDir: TestDirectory

    init() throws {
        testDir = try TestDirectory()
        chmod(testDir.path, 0o777)
    }

    /// Follows the runbook, which also compares the build IDs.
    private func resolve(_ report: String, symbols: String) throws -> String {
        try Files.write(Array(report.utf8), to: testDir("report"))
        return try Runbook("crash", in: testDir).run("2.", ["REPORT": testDir("report"), "SYMBOLS": symbols])
    }

    private func compileCrashingProgram() throws -> String {
        let script = """
            cd "$0"
            cc -O2 -D_Nonnull= -fPIC -c -I "$1/include" "$1/crash_report.c"
            swiftc -O -gline-tables-only -Xlinker --build-id -I "$1/include" "$2" crash_report.o -o crashing
            """
        let sources = [
            Repository.root + "/Sources/System/CCrashReport", Repository.endToEndTests + "/Clients/crashing.swift",
        ]
        let run = try Run("sh", ["-ec", script, testDir.path] + sources, seconds: 600)
        try #require(run.succeeded, "\(run.text)")
        return testDir("crashing")
    }

    private func runSandboxed(_ command: String...) throws -> Run {
        try Run("prlimit", ["--core=0"] + SandboxTests.sandbox + command)
    }

    @Test func overflowsInOptimizedCodeAreTracedToTheirSource() throws {
        let program = try compileCrashingProgram()
        let arithmetic = try runSandboxed(program, "overflow")
        #expect(arithmetic.termination == .signal(failedCheck))
        let lines = try resolve(arithmetic.text, symbols: program)
        #expect(lines.contains("crashing.swift:7"))

        let stack = try runSandboxed(program, "recurse")
        #expect(stack.termination == .signal(SIGSEGV))
        #expect(try resolve(stack.text, symbols: program).contains("crashing.swift:11"))
    }

    @Test func blockedOutputOrStuckThreadDoesNotKeepTheProcessAlive() throws {
        let program = try compileCrashingProgram()
        #expect(try runSandboxed(program, "block-stderr", "overflow").termination == .signal(failedCheck))
        let stuck = try runSandboxed(program, "stuck-thread", "overflow")
        #expect(stuck.termination == .signal(failedCheck))
        #expect(stuck.text.contains("does not respond"))
    }

    @Test(.enabled(if: PIDNamespace.isAvailable, "needs a PID namespace"))
    func processOneEndsDespiteBlockedOutput() throws {
        let run = try Run("unshare", PIDNamespace.flags + [compileCrashingProgram(), "block-stderr", "overflow"])
        #expect(run.termination == .exit(128 + failedCheck))
    }

    /// `tools/release` runs this on the stripped program, with its symbol file.
    @Test(arguments: zip([SIGABRT, SIGQUIT], ["SIGABRT", "SIGQUIT"]))
    func sandboxedMemberReportsItsThreadsAndEndsByTheSignal(signal: Int32, name: String) throws {
        if Program.isSanitized { try Test.cancel("ThreadSanitizer delays signals") }
        // The user may have no access to the build directory.
        try Files.copy(URL(fileURLWithPath: Program.server).resolvingSymlinksInPath().path, to: testDir("etclite"))
        chmod(testDir("etclite"), 0o755)
        let cluster = try LocalCluster(["a"], in: testDir)
        let member = cluster.members[0]
        member.launcher = SandboxTests.launcher(["prlimit", "--core=0"] + SandboxTests.sandbox + [testDir("etclite")])
        try cluster.start()

        member.child?.send(signal)
        #expect(member.child?.wait(seconds: 60) == .signal(signal))
        #expect(member.log.contains("fatal signal \(name) in etclite "))
        let symbols = ProcessInfo.processInfo.environment["ETCLITE_TEST_SYMBOLS"] ?? Program.server
        let lines = try resolve(member.log, symbols: symbols)
        for file in ["EtcliteServer", "WorkerThread", "SelectableEventLoop"] {
            #expect(lines.contains(file + ".swift:"))
        }
    }
}
