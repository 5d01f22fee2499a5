import Foundation

/// Reads the files of this repository.
enum SourceTree {
    static let root = URL(filePath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
        .deletingLastPathComponent()

    /// The names of all modules; each is a directory `Sources/GROUP/MODULE`.
    static let modules = names(in: "Sources").flatMap { names(in: "Sources/" + $0) }

    /// The Swift modules of `Sources/Core`.
    static let coreModules = names(in: "Sources/Core").filter { !files(in: "Sources/Core/" + $0).isEmpty }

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

    static func text(_ path: String) throws -> String {
        try String(contentsOf: root.appending(path: path), encoding: .utf8)
    }

    /// The modules that a file imports, with any attributes or access level.
    static func imports(of path: String) throws -> [String] {
        let pattern =
            /^\s*(?:@\w+(?:\([^)]*\))?\s+)*(?:(?:package|internal|public|private|fileprivate)\s+)?import\s+(?:(?:struct|class|enum|func|protocol|var|let|typealias)\s+)?(\w+)/
        return try lines(of: path, containing: ["import"]).compactMap { line in
            (try? pattern.firstMatch(in: line)).map { String($0.output.1) }
        }
    }

    /// The lines of a file that contain one of the words. It narrows the input of a `Regex`, which is too slow for
    /// whole files.
    private static func lines(of path: String, containing words: [String]) throws -> [String] {
        try text(path).withCString { text in
            var starts: Set<Int> = []
            for word in words {
                var rest = text
                while let match = strstr(rest, word) {
                    var start = UnsafePointer(match) - text
                    while start > 0, text[start - 1] != CChar(UInt8(ascii: "\n")) { start -= 1 }
                    starts.insert(start)
                    rest = UnsafePointer(match) + 1
                }
            }
            return starts.sorted().map { start in
                String(
                    decoding: UnsafeRawBufferPointer(start: text + start, count: Int(strcspn(text + start, "\n"))),
                    as: UTF8.self)
            }
        }
    }

    /// The lines of a file that contain one of the words, without comments and the contents of strings.
    static func code(_ path: String, containing words: [String]) throws -> String {
        let string = /"(?:[^"\\]|\\.)*"/
        return try lines(of: path, containing: words).map { line in
            var code = line.replacing(string, with: "\"\"")
            if let comment = code.range(of: "//") { code = String(code[..<comment.lowerBound]) }
            return code
        }.joined(separator: "\n")
    }
}
