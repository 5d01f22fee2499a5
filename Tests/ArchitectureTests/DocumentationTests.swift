import Foundation
import Testing

@Suite("Documentation")
struct DocumentationTests {
    private static let documents =
        SourceTree.names(in: ".").filter { $0.hasSuffix(".md") }
        + ["docs", "migrations", "Sources", ".github", "Tests", "tools"].flatMap {
            SourceTree.files(in: $0, ending: ".md")
        }

    @Test("Every relative link in a Markdown file leads to a file or directory")
    func relativeLinksResolve() throws {
        #expect(Self.documents.contains("docs/architecture/overview.md"))
        for file in try Self.documents.map(SearchableFile.init) {
            for link in file.relativeLinks {
                #expect(exists(file.directory + link), "\(file.path) links to \(link)")
            }
        }
    }

    @Test("Every link to a section of a Markdown file finds its heading")
    func sectionLinksResolve() throws {
        for file in try Self.documents.map(SearchableFile.init) {
            for (path, section) in file.sectionLinks {
                let target = try SearchableFile(path.isEmpty ? file.path : file.directory + path)
                #expect(target.anchors.contains(section), "\(file.path) links to \(path)#\(section)")
            }
        }
    }

    @Test("Every Markdown file that a source, test or script cites exists")
    func citedDocumentsExist() throws {
        let paths =
            ["Package.swift", "Containerfile"]
            + code(in: ["Sources", "Tests", "tools", "migrations", ".ci", ".github"])
        for file in try paths.map(SearchableFile.init) {
            for cited in file.citedDocuments {
                #expect(exists(cited) || exists(file.directory + cited), "\(file.path) cites \(cited)")
            }
        }
    }

    @Test("Every path of this repository that a document cites exists")
    func citedPathsExist() throws {
        for file in try Self.documents.map(SearchableFile.init) {
            for path in file.citedPaths where !exists(path) { Issue.record("\(file.path) cites \(path)") }
        }
    }

    @Test("Every type, member and test that a document cites exists")
    func citedNamesExist() throws {
        let index = try NameIndex(["Package.swift"] + code(in: ["Sources", "Tests", "tools"]))
        #expect(index.has("LogStore") && index.has("LogStore.write"))
        #expect(!index.has("LogStor") && !index.has("LogStore.maybeCommit"))
        // Names from other projects.
        let foreign = ["RawNode", "NIOHTTP2Handler", "Test.cancel", "TasksMax", "Canceled"]
        for file in try Self.documents.map(SearchableFile.init) {
            for name in Set(file.citedNames).subtracting(foreign) where !index.has(name) && !exists(name) {
                Issue.record("\(file.path) cites \(name)")
            }
        }
    }

    /// A promise is a list item with a bold beginning. `citedNamesExist` looks for the tests.
    @Test("Every promise in docs/promises.md names a test")
    func promisesNameTheirTests() throws {
        let promises = try SourceTree.text("docs/promises.md").matches(of: /\n- \*\*(.+?)\.?\*\*/).map(\.1)
        let sections = try SourceTree.text("docs/promises.md").components(separatedBy: "\n## ")
        let table = try #require(sections.first { $0.hasPrefix("The tests") })
        #expect(!promises.isEmpty && table.matches(of: /\n\| (.+?) \| `\w+Tests\.\w+`/).map(\.1) == promises)
    }

    @Test("The search finds cited names and paths, but not variables or patterns")
    func citationSearchSkipsOtherCode() {
        let text =
            "`Replica`, `Reads.read`. `TMPDIR` `Type=notify` `a`Word`b` tools/run. `tools/x-*` /usr/tools/y\n```\nWord\n```"
        let file = SearchableFile(path: "sample", bytes: Array(text.utf8))
        #expect(file.citedNames == ["Replica", "Reads.read"] && file.citedPaths == ["tools/run"])
    }

    @Test("The search finds relative links and cited files, but not URLs")
    func linkSearchSkipsURLs() {
        let text = "[a](README.md#top) [b](https://example.com/docs/testing.md) [c](#top) [d](tools) hash.md5 *.md"
        let file = SearchableFile(path: "sample", bytes: Array(text.utf8))
        #expect(file.relativeLinks == ["README.md", "tools"])
        #expect(file.sectionLinks.map { $0.path + " " + $0.section } == ["README.md top", " top"])
        #expect(file.citedDocuments == ["README.md"])
    }

    /// All files except documents and archives.
    private func code(in directories: [String]) -> [String] {
        directories.flatMap { SourceTree.files(in: $0, ending: "") }.filter {
            !$0.hasSuffix(".md") && !$0.hasSuffix(".gz")
        }
    }

    private func exists(_ path: String) -> Bool {
        FileManager.default.fileExists(atPath: SourceTree.root.path + "/" + path)
    }
}

/// Looks names up in the code, without its comments.
private struct NameIndex {
    private let files: [SearchableFile]
    /// The files that declare or extend each type.
    private var declarations: [String: [SearchableFile]] = [:]

    init(_ paths: [String]) throws {
        files = try paths.filter { !#filePath.hasSuffix($0) }.map(SearchableFile.init)
        for file in files {
            for type in Set(file.declaredTypes) { declarations[type, default: []].append(file) }
        }
    }

    /// A single name may also be that of a module, a library's type or a setting.
    func has(_ name: String) -> Bool {
        let parts = name.components(separatedBy: ".")
        guard parts.count > 1 else { return declarations[name] != nil || files.contains { $0.uses(name) } }
        return zip(parts, parts.dropFirst()).allSatisfy { type, member in
            declarations[type, default: []].contains { $0.uses(type.hasSuffix("Tests") ? "func " + member : member) }
        }
    }
}

/// A file that is searched with `strstr`, because `Regex` and `String` are too slow for the whole tree in an
/// unoptimized build.
private struct SearchableFile {
    let path: String
    /// Ends with a NUL byte.
    private let bytes: [UInt8]

    init(path: String, bytes: [UInt8]) {
        self.path = path
        self.bytes = bytes + [0]
    }

    init(_ path: String) throws {
        self.init(path: path, bytes: [UInt8](try Data(contentsOf: SourceTree.root.appending(path: path))))
    }

    /// Relative to the root; empty or ending in a slash.
    var directory: String { path.split(separator: "/").dropLast().map { $0 + "/" }.joined() }

    /// The targets of Markdown links, without fragments.
    var relativeLinks: [String] {
        offsets(of: "](").map { offset in
            String(decoding: bytes[(offset + 2)...].prefix { $0 != 0 && !")# \n".utf8.contains($0) }, as: UTF8.self)
        }.filter { !$0.isEmpty && !$0.contains(":") }
    }

    /// The relative links that have a fragment. The path is empty for a section of this file.
    var sectionLinks: [(path: String, section: String)] {
        offsets(of: "](").compactMap { offset in
            let link = String(
                decoding: bytes[(offset + 2)...].prefix { $0 != 0 && !") \n".utf8.contains($0) }, as: UTF8.self)
            let parts = link.split(separator: "#", omittingEmptySubsequences: false)
            return parts.count == 2 && !link.contains(":") ? (String(parts[0]), String(parts[1])) : nil
        }
    }

    /// The fragments that GitHub derives from the headings below the title.
    var anchors: [String] {
        offsets(of: "\n#").map { offset in
            let line = String(
                decoding: bytes[(offset + 1)...].prefix { $0 != 0 && $0 != UInt8(ascii: "\n") }, as: UTF8.self)
            let kept = line.drop { "# ".contains($0) }.lowercased().filter {
                $0.isLetter || $0.isNumber || " -_".contains($0)
            }
            return kept.replacing(" ", with: "-")
        }
    }

    /// The paths with the Markdown extension, except in URLs.
    var citedDocuments: [String] {
        offsets(of: ".md").compactMap { offset in
            var start = offset
            while start > 0, isPartOfPath(bytes[start - 1]) { start -= 1 }
            guard start < offset, !isAlphanumeric(bytes[offset + 3]) else { return nil }
            let cited = String(decoding: bytes[start..<offset + 3], as: UTF8.self)
            return cited.hasPrefix("//") ? nil : cited
        }
    }

    /// The paths that begin with a directory of the repository's root, except patterns.
    var citedPaths: [String] {
        ["Sources/", "Tests/", "tools/", "docs/", "migrations/", ".ci/", ".github/"].flatMap(offsets).compactMap {
            offset in
            let path = bytes[offset...].prefix(while: isPartOfPath)
            guard offset == 0 || !isPartOfPath(bytes[offset - 1]), !"*{".utf8.contains(bytes[path.endIndex]) else {
                return nil
            }
            return String(decoding: path.last == UInt8(ascii: ".") ? path.dropLast() : path, as: UTF8.self)
        }
    }

    /// The code spans of the form `Type` or `Type.member`.
    var citedNames: [String] {
        let ticks = offsets(of: "`")
        let name = /[A-Z]\w*[a-z]\w*(\.\w+)*/
        return stride(from: 1, to: ticks.count, by: 2).compactMap { index in
            let span = String(decoding: bytes[(ticks[index - 1] + 1)..<ticks[index]], as: UTF8.self)
            return span.first?.isUppercase == true && span.wholeMatch(of: name) != nil ? span : nil
        }
    }

    var declaredTypes: [String] {
        ["struct ", "class ", "enum ", "protocol ", "actor ", "extension "].flatMap { keyword in
            offsets(of: keyword).filter { !isInComment($0) }.map {
                String(decoding: bytes[($0 + keyword.utf8.count)...].prefix(while: isAlphanumeric), as: UTF8.self)
            }
        }
    }

    /// Whether the whole name occurs outside a comment.
    func uses(_ name: String) -> Bool {
        offsets(of: name).contains {
            ($0 == 0 || !isAlphanumeric(bytes[$0 - 1])) && !isAlphanumeric(bytes[$0 + name.utf8.count])
                && !isInComment($0)
        }
    }

    private func isInComment(_ offset: Int) -> Bool {
        let start = bytes[..<offset].lastIndex(of: UInt8(ascii: "\n")).map { $0 + 1 } ?? 0
        return bytes[start...].drop { $0 == UInt8(ascii: " ") }.starts(with: "//".utf8)
    }

    private func isPartOfPath(_ byte: UInt8) -> Bool { isAlphanumeric(byte) || "_-+./".utf8.contains(byte) }

    private func offsets(of needle: String) -> [Int] {
        bytes.withUnsafeBytes { buffer in
            guard let start = buffer.baseAddress?.assumingMemoryBound(to: CChar.self) else { return [] }
            var offsets: [Int] = []
            while let match = strstr(start + (offsets.last.map { $0 + 1 } ?? 0), needle) {
                offsets.append(UnsafePointer(match) - start)
            }
            return offsets
        }
    }

    private func isAlphanumeric(_ byte: UInt8) -> Bool { isalnum(Int32(byte)) != 0 }
}
