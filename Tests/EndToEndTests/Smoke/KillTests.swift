import Foundation
import TestSupport
import Testing

/// Kills the real binary repeatedly under load, and verifies every acknowledged write after each restart.
@Suite("Kill -9 in a loop under load", .blocking)
struct KillTests {
    /// `ETCLITE_KILL_ROUNDS` raises the number of rounds.
    private static let rounds =
        ProcessInfo.processInfo.environment["ETCLITE_KILL_ROUNDS"].flatMap { Int($0) } ?? Soak.count(4, soak: 8)

    @Test("After each kill, every acknowledged write exists exactly once, at its index")
    func acknowledgedWritesSurviveRepeatedKills() throws {
        let testDir = try TestDirectory()
        let ledger = Ledger()
        var generator = SeededGenerator(seed: UInt64(getpid()))
        let server = try Server(testDir("data"), flags: ["--snapshot-count", "300"])
        for round in 1...KillTests.rounds {
            let load = Load(on: server.port, ledger, .init(round: round))
            usleep(UInt32.random(in: 150_000...700_000, using: &generator))
            server.kill()
            try load.stop()
            // A kill during start-up must not corrupt the directory either.
            if round % 2 == 0 {
                try server.respawn()
                usleep(UInt32.random(in: 0...250_000, using: &generator))
                server.kill()
            }
            if round % 4 == 0 || round == KillTests.rounds {
                let check = try Program.etcliteutl("check", server.directory)
                #expect(check.succeeded, "round \(round): \(check.text)")
            }
            try server.restart()
            let violations = try ledger.violations(on: server)
            #expect(violations.isEmpty, "round \(round): \(violations.prefix(5).joined(separator: "\n"))")
            if !violations.isEmpty { break }
        }
        #expect(ledger.rejections.isEmpty)
        #expect(try server.stop() == .signal(SIGTERM))
        print("kill -9: \(KillTests.rounds) rounds, \(ledger.acknowledged) acknowledged writes checked")
    }
}
