import Foundation

/// One parser of untrusted bytes, as a function that libFuzzer and the tests can call.
///
/// A finding crashes the process, by a trap in the code under test or by a `precondition` of the target. `tools/fuzz`
/// runs the targets, and `FuzzCorpusTests` replays their seeds and the saved corpus. Changing an input format
/// invalidates that corpus.
package struct FuzzTarget: Sendable, CustomStringConvertible {
    package let name: String
    /// Valid inputs. A test checks that each is accepted, so a target cannot silently stop reaching its parser.
    package let seeds: @Sendable () throws -> [[UInt8]]
    /// Returns whether the input was accepted. Throws only for failures of the harness, such as a full disk.
    package let run: @Sendable ([UInt8]) throws -> Bool

    package var description: String { name }

    package static let all: [FuzzTarget] = [
        .http1, .http2, .protobuf, .transaction, .json, .webSocket, .peerFrames, .peerMessages, .backup, .segment,
        .etcdFiles,
        .etcdImport, .routes, .certificate, .revocationList, .salvage, .kubernetes, .http2Client, .changes,
        .remoteListing,
        .metrics, .dump,
    ]
}

/// Inputs that consist of several records. A separator survives mutations that a length prefix would not.
enum Records {
    private static let separator = Array("\n--\n".utf8)

    static func join(_ records: [[UInt8]]) -> [UInt8] { Array(records.joined(separator: separator)) }

    static func split(_ input: [UInt8]) -> [[UInt8]] {
        input.split(separator: separator, maxSplits: 32, omittingEmptySubsequences: false).map { Array($0) }
    }
}

/// Runs `body` with an empty directory below `TMPDIR`, and removes the directory afterwards.
func withScratchDirectory<Value>(_ body: (String) throws -> Value) throws -> Value {
    let path = FileManager.default.temporaryDirectory.path + "/etclite-fuzz-\(UUID())"
    try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: false)
    let result = Result { try body(path) }
    // A snapshot receiver may still create, rename and remove its file on another thread, and each step can fail one
    // attempt.
    let isRemoved = (0..<3).contains { _ in (try? FileManager.default.removeItem(atPath: path)) != nil }
    if !isRemoved { try FileManager.default.removeItem(atPath: path) }
    return try result.get()
}

func bytes(_ text: String) -> [UInt8] { Array(text.utf8) }

extension FixedWidthInteger {
    var inBigEndian: [UInt8] { withUnsafeBytes(of: bigEndian) { Array($0) } }
    var inLittleEndian: [UInt8] { withUnsafeBytes(of: littleEndian) { Array($0) } }
}
