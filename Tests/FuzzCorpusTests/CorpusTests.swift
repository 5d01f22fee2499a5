import Foundation
import FuzzTargets
import TestSupport
import Testing

/// Replays the inputs of `tools/fuzz` without the sanitizer. A regression crashes the process; `fuzzer replay` then
/// names the input.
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

    @Test("No random mutation of a seed crashes the process", arguments: FuzzTarget.all)
    func targetSurvivesMutatedSeeds(target: FuzzTarget) throws {
        let seeds = try target.seeds().filter { !$0.isEmpty }
        var random = SeededGenerator(seed: 1)
        for _ in 0..<Soak.count(12, soak: 2000) {
            var input = random.pick(seeds)
            for _ in 0...random.below(3) {
                let offset = random.below(input.count)
                input.replaceSubrange(offset...offset, with: random.bytes(random.pick([1, 1, 1, 8])))
            }
            _ = try target.run(input)
        }
    }

    /// Random mutations would hardly ever produce these.
    @Test(
        "No route crashes the process for an extreme number in its request",
        arguments: [
            "0." + String(repeating: "0", count: 130) + "1e148", "\(Int64.max)", "\(Int64.min)", "\(UInt64.max)",
        ])
    func routesSurviveExtremeNumbers(number: String) throws {
        let target = try #require(FuzzTarget.all.first { $0.name == "routes" })
        for seed in try target.seeds() {
            let text = String(decoding: seed.dropFirst(), as: UTF8.self)
            for match in text.matches(of: /[:=](\d+)/) {
                let changed = text[..<match.1.startIndex] + number + text[match.1.endIndex...]
                _ = try target.run([seed[0]] + Array(changed.utf8))
            }
        }
    }
}
