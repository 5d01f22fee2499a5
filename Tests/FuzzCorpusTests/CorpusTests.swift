import Foundation
import FuzzTargets
import TestSupport
import Testing

/// Replays the inputs of `tools/fuzz` without the sanitizer. A regression crashes the process; `fuzzer replay` then names the
/// input.
@Suite("Fuzz corpus")
struct CorpusTests {
    @Test("Each seed is a valid input", arguments: FuzzTarget.all)
    func targetAcceptsItsSeeds(target: FuzzTarget) throws {
        for (number, seed) in try target.seeds().enumerated() { #expect(try target.run(seed), "seed \(number)") }
    }

    @Test("No input of the saved corpus crashes the process", arguments: FuzzTarget.all)
    func targetSurvivesItsCorpus(target: FuzzTarget) throws {
        let directory = try TemporaryDirectory()
        let archive = URL(fileURLWithPath: #filePath).deletingLastPathComponent().path + "/corpus.tar.gz"
        let arguments = ["-xzf", archive, "-C", directory.path, "./\(target)"]
        let tar = try Process.run(URL(fileURLWithPath: "/bin/tar"), arguments: arguments)
        tar.waitUntilExit()
        try #require(tar.terminationStatus == 0)
        let names = try FileManager.default.contentsOfDirectory(atPath: directory.file(target.name))
        #expect(!names.isEmpty)
        for name in names.sorted() {
            _ = try target.run(Array(try Data(contentsOf: URL(fileURLWithPath: directory.file("\(target)/\(name)")))))
        }
    }
}
