import Foundation

/// Reads the files of this repository.
enum SourceTree {
    static let root = URL(filePath: #filePath).deletingLastPathComponent().deletingLastPathComponent().deletingLastPathComponent()

    /// The names of all modules; each is a directory `Sources/GROUP/MODULE`.
    static let modules = names(in: "Sources").flatMap { names(in: "Sources/" + $0) }

    static func files(ofModule module: String) -> [String] {
        names(in: "Sources").flatMap { files(in: "Sources/\($0)/\(module)") }
    }

    /// The sorted paths, relative to the root, of all files with this suffix.
    static func files(in directory: String, ending: String = ".swift") -> [String] {
        let path = root.appending(path: directory).path
        return names(in: directory).flatMap { name in
            var isDirectory: ObjCBool = false
            // Follows symbolic links.
            _ = FileManager.default.fileExists(atPath: path + "/" + name, isDirectory: &isDirectory)
            if isDirectory.boolValue { return files(in: directory + "/" + name, ending: ending) }
            return name.hasSuffix(ending) ? [directory + "/" + name] : []
        }
    }

    /// The sorted entries of a directory, except hidden ones.
    static func names(in directory: String) -> [String] {
        let names = (try? FileManager.default.contentsOfDirectory(atPath: root.appending(path: directory).path)) ?? []
        return names.filter { !$0.hasPrefix(".") }.sorted()
    }

    static func text(_ path: String) throws -> String { try String(contentsOf: root.appending(path: path), encoding: .utf8) }

    /// The modules that a file imports, with any attributes or access level.
    static func imports(of path: String) throws -> [String] {
        let pattern =
            /^\s*(?:@\w+(?:\([^)]*\))?\s+)*(?:(?:package|internal|public|private|fileprivate)\s+)?import\s+(?:(?:struct|class|enum|func|protocol|var|let|typealias)\s+)?(\w+)/
        return try text(path).split(separator: "\n").compactMap { line in
            (try? pattern.firstMatch(in: line)).map { String($0.output.1) }
        }
    }

    /// The code of a file, without comments and the contents of strings.
    static func code(_ path: String) throws -> String {
        try text(path).split(separator: "\n", omittingEmptySubsequences: false).map { line in
            var code = String(line).replacing(/"(?:[^"\\]|\\.)*"/, with: "\"\"")
            if let comment = code.range(of: "//") { code = String(code[..<comment.lowerBound]) }
            return code
        }.joined(separator: "\n")
    }
}
