import Foundation
import StateStore

/// Corrupts the state database of a data directory.
enum Corruption: CaseIterable {
    case flippedBit, missingFile, emptyFile, divergedState

    /// A value that `flipBit` looks for. It fills overflow pages, which only a read of this key touches.
    static let value = String(repeating: "precious", count: 2000)

    /// The member must be stopped.
    func apply(to directory: String) throws {
        let path = directory + "/member/tree.db"
        switch self {
        case .flippedBit:
            guard try Self.flipBit(in: directory) else { throw Failure("\(path) does not hold the value") }
        case .missingFile, .emptyFile:
            for name in Files.names(directory + "/member") where name.hasPrefix("tree.db") {
                Files.remove(directory + "/member/" + name)
            }
            if self == .emptyFile { try Files.write([], to: path) }
        case .divergedState:
            // No check of the member's own files can detect this.
            let store = try StateWriter(path, maxV2Events: 1000)
            var buffer = WriteBuffer()
            buffer.state = store.state
            buffer.state.revisions.current += 1000
            try store.write(buffer)
            try store.close()
        }
    }

    /// Flips a bit in the middle of `value` in the file. Returns false if the file does not have it.
    static func flipBit(in directory: String, file: String = "tree.db") throws -> Bool {
        let path = directory + "/member/" + file
        let bytes = try Data(contentsOf: URL(fileURLWithPath: path))
        guard let range = bytes.range(of: Data(value.utf8.prefix(file == "tree.db" ? 4000 : 900))) else { return false }
        try Files.overwrite(path, at: range.lowerBound + 400, [bytes[range.lowerBound + 400] ^ 1])
        return true
    }
}
