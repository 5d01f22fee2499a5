import Foundation

/// Directories of the source tree that the tests read.
enum Repository {
    static let root =
        "/" + URL(fileURLWithPath: #filePath).pathComponents.dropFirst().dropLast(4).joined(separator: "/")
    static let endToEndTests = root + "/Tests/EndToEndTests"
}
